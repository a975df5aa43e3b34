package chaos

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	signer "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// awsRefusals maps AWS exceptions to error codes, for the exceptions that package check must tell apart. Signature
// errors are not listed: a wrong clock can cause them too, so they do not prove that an access key was revoked.
var awsRefusals = map[string]kms.Code{
	"NotFoundException": kms.CodeNotFound, "DisabledException": kms.CodeKeyDisabled,
	"AccessDeniedException": kms.CodeAccessDenied, "InvalidCiphertextException": kms.CodeInvalidCiphertext,
	"KMSInvalidStateException": kms.CodeInvalidState,
	// No changes are made through the AWS door, so this exception never stands for an unknown outcome.
	"KMSInternalException": kms.CodeInternal,
}

// code returns the error code that the REST door would use for the same error. Exceptions that are not in awsRefusals
// become CodeUnavailable.
func (a AWSAnswer) code() kms.Code {
	if strings.Contains(a.Message, "audit record") { // AWS has no exception for a blocked audit trail.
		return kms.CodeAuditBlocked
	}
	return cmp.Or(awsRefusals[a.Error], kms.CodeUnavailable)
}

// callAWS makes one call to the AWS door.
func (r *run) callAWS(ctx context.Context, n *node, who *identity, operation string, request AWSMessage) (AWSMessage, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	c, own := r.world.(AWSClient)
	if !own {
		c = signingClient{r.http}
	}
	begin := r.now()
	a, err := c.CallAWS(ctx, AWSCall{Endpoint: n.api, CAFile: filepath.Join(r.certDir, transport.CACertFile),
		AccessKeyID: who.id, Secret: who.secret, Operation: operation, Request: request})
	if err == nil && a.Error != "" {
		err = kms.Errorf(a.code(), "%s: %s", a.Error, a.Message)
	}
	if r.recordResponse(n, begin, a.RequestID, err); err == nil {
		r.count("call done-at-AWS-door")
	}
	return a.AWSMessage, err
}

// signingClient is a minimal AWSClient, built from net/http and the AWS SDK's signer.
type signingClient struct{ *http.Client }

// CallAWS implements AWSClient.
func (s signingClient) CallAWS(ctx context.Context, c AWSCall) (AWSAnswer, error) {
	body, err := json.Marshal(c.Request)
	if err != nil {
		return AWSAnswer{}, err
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, c.Endpoint+"/", bytes.NewReader(body))
	if err != nil {
		return AWSAnswer{}, err
	}
	q.Header.Set("Content-Type", "application/x-amz-json-1.1")
	q.Header.Set("X-Amz-Target", "TrentService."+c.Operation)
	key := aws.Credentials{AccessKeyID: c.AccessKeyID, SecretAccessKey: c.Secret}
	if err := signer.NewSigner().SignHTTP(ctx, key, q, fmt.Sprintf("%x", sha256.Sum256(body)), "kms", "us-east-1", time.Now()); err != nil {
		return AWSAnswer{}, err
	}
	got, err := s.Do(q)
	if err != nil {
		return AWSAnswer{}, err
	}
	defer got.Body.Close()
	var a struct {
		AWSMessage
		Type    string `json:"__type"`
		Message string
	}
	if body, err = io.ReadAll(got.Body); err == nil {
		err = json.Unmarshal(body, &a)
	}
	if got.StatusCode != http.StatusOK {
		a.Type = cmp.Or(a.Type, got.Status)
	}
	return AWSAnswer{RequestID: got.Header.Get("X-Amzn-Requestid"), Error: a.Type, Message: a.Message, AWSMessage: a.AWSMessage}, err
}
