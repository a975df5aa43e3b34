package awsenv

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/lockstep-kms/lockstep/kms"
)

const callTimeout = 10 * time.Second // timeout of one call

// KMS makes signed calls to AWS KMS or to a compatible service.
type KMS struct {
	Endpoint    string
	Credentials aws.CredentialsProvider

	region           string
	maxResponseBytes int64
	env              Env
	sharedClient     *http.Client // shared client; if nil, each request creates its own
}

// KMS returns a client for a region. Responses must be shorter than maxAnswer bytes. KMS does not open a connection.
func (env Env) KMS(region string, maxAnswer int64) (*KMS, error) {
	k := &KMS{Endpoint: env.Endpoint("KMS"), region: region, maxResponseBytes: maxAnswer, env: env}
	k.Credentials = env.Credentials()
	if k.Endpoint == "" {
		k.Endpoint = "https://kms." + region + ".amazonaws.com"
		if strings.HasPrefix(region, "cn-") {
			k.Endpoint += ".cn"
		}
	}
	if err := checkEndpoint("KMS", k.Endpoint); err != nil {
		return nil, err
	}
	return k, nil
}

// KeepConnections makes k reuse its connections, which suits a large number of calls. By default, each call opens a new
// connection and reads AWS_CA_BUNDLE again, so that a node can start before that file exists.
func (k *KMS) KeepConnections() (err error) {
	k.sharedClient, err = k.client(true)
	return err
}

func (k *KMS) client(keepAlive bool) (*http.Client, error) {
	if k.sharedClient != nil {
		return k.sharedClient, nil
	}
	client, err := k.env.Client()
	if err != nil {
		return nil, err
	}
	transport := client.GetTransport()
	transport.DisableKeepAlives = !keepAlive
	return &http.Client{Transport: transport, Timeout: callTimeout, CheckRedirect: noRedirect}, nil
}

// Do sends a request unchanged, without signing it.
func (k *KMS) Do(q *http.Request) (*http.Response, error) {
	c, err := k.client(false)
	if err != nil {
		return nil, err
	}
	return c.Do(q)
}

// Call makes one request and leaves retries to the caller. If the service responds with an error, the returned error
// wraps a *ServiceError.
func (k *KMS) Call(ctx context.Context, operation string, request, answer any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	defer clear(body)
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, strings.TrimSuffix(k.Endpoint, "/")+"/", bytes.NewReader(body))
	if err != nil {
		return err
	}
	q.Header.Set("Content-Type", "application/x-amz-json-1.1")
	q.Header.Set("X-Amz-Target", "TrentService."+operation)
	credentials, err := k.Credentials.Retrieve(ctx)
	if err != nil {
		return err
	}
	hash := sha256.Sum256(body)
	if err := v4.NewSigner().SignHTTP(ctx, credentials, q, hex.EncodeToString(hash[:]), "kms", k.region, time.Now()); err != nil {
		return err
	}
	if err := k.exchange(q, answer); err != nil {
		return fmt.Errorf("%s at %s: %w", operation, k.Endpoint, err)
	}
	return nil
}

func (k *KMS) exchange(q *http.Request, answer any) error {
	got, err := k.Do(q)
	if u, ok := errors.AsType[*url.Error](err); ok {
		return u.Err // Drop the URL, because Call adds it.
	} else if err != nil {
		return err
	}
	defer got.Body.Close()
	// Allocate enough for any response that holds a plaintext. A buffer that had to grow would leave a copy of the
	// plaintext in memory that is not wiped.
	raw := bytes.NewBuffer(make([]byte, 0, 16<<10))
	n, err := raw.ReadFrom(io.LimitReader(got.Body, k.maxResponseBytes))
	defer clear(raw.Bytes())
	switch {
	case err != nil:
		return err
	case n == k.maxResponseBytes:
		return errors.New("the response is too long")
	case got.StatusCode != http.StatusOK:
		return parseServiceError(got, raw.Bytes())
	case json.Unmarshal(raw.Bytes(), answer) != nil:
		return errors.New("the response is not a valid AWS KMS response")
	}
	return nil
}

// ServiceError is an error response from the service.
type ServiceError struct {
	Status int
	Type   string // such as "AccessDeniedException"; empty if the response has no type
	text   string
}

// Error returns the service's error message.
func (r *ServiceError) Error() string { return r.text }

func parseServiceError(got *http.Response, body []byte) *ServiceError {
	var said struct {
		Type    string `json:"__type"`
		Message string `json:"message"`
	}
	if json.Unmarshal(body, &said) != nil || said.Type == "" {
		return &ServiceError{Status: got.StatusCode, text: kms.Printable(got.Status)}
	}
	name := kms.Printable(said.Type[strings.LastIndexByte(said.Type, '#')+1:])
	return &ServiceError{Status: got.StatusCode, Type: name,
		text: strings.TrimSuffix(name+": "+kms.Printable(said.Message), ": ")}
}
