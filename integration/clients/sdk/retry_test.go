package sdk

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

// post sends JSON to the REST door of a node and returns the response.
func post(t *testing.T, c *cluster.Cluster, url, body string) map[string]any {
	t.Helper()
	q, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	q.SetBasicAuth(c.AccessKeyID, c.SecretAccessKey)
	q.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(q)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var answer map[string]any
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil && !errors.Is(err, io.EOF) || resp.StatusCode/100 != 2 {
		t.Fatalf("%s answered %d %v: %v", url, resp.StatusCode, answer, err)
	}
	return answer
}

// onCluster returns an option that points a client at another cluster, or at a single node, and uses the SDK's standard
// retryer.
func onCluster(t *testing.T, c *cluster.Cluster, url string) func(*kms.Options) {
	cfg := c.ConfigFor(t, url)
	return func(o *kms.Options) {
		o.BaseEndpoint, o.Credentials, o.Retryer = cfg.BaseEndpoint, cfg.Credentials, retry.NewStandard()
	}
}

// refusesWhileSealed checks that a sealed node returns an error that the SDK retries. The retries fail against that
// node alone, and succeed when requests rotate between nodes.
func refusesWhileSealed(t *testing.T) {
	c := cluster.Start(t, cluster.Options{})
	through, _ := client(t, onCluster(t, c, c.URL))
	k := newKey(t, through)
	post(t, c, c.Nodes[0]+"/v1/sys/seal", "{}")

	sealed, rec := client(t, onCluster(t, c, c.Nodes[0]))
	for operation, in := range map[string]any{
		"Encrypt":     &kms.EncryptInput{KeyId: k.KeyId, Plaintext: []byte("x")},
		"DescribeKey": &kms.DescribeKeyInput{KeyId: k.KeyId},
		"CreateKey":   &kms.CreateKeyInput{},
	} {
		checkException(t, do(t, sealed, operation, in), "DependencyTimeout", anything)
		if tries := rec.attempts(operation); len(tries) != 3 || tries[0].status != http.StatusServiceUnavailable {
			t.Errorf("%s was tried %v", operation, tries)
		}
	}

	through, rec = client(t, onCluster(t, c, c.URL))
	for range 6 {
		call(t, through.Encrypt, &kms.EncryptInput{KeyId: k.KeyId, Plaintext: []byte("x")})
		call(t, through.DescribeKey, &kms.DescribeKeyInput{KeyId: k.KeyId})
		call(t, through.TagResource, &kms.TagResourceInput{KeyId: k.KeyId, Tags: []types.Tag{tag("a", "b")}})
	}
	refusals := 0
	for _, s := range append(append(rec.attempts("Encrypt"), rec.attempts("DescribeKey")...), rec.attempts("TagResource")...) {
		if s.status == http.StatusServiceUnavailable {
			refusals++
		}
	}
	if refusals == 0 {
		t.Error("no request reached the sealed node")
	}
}

// TestNothingIsTriedAgain checks that the SDK does not retry errors that are caused by the request itself.
func TestNothingIsTriedAgain(t *testing.T) {
	c, rec := client(t)
	k := newKey(t, c)
	for operation, in := range map[string]any{
		"DescribeKey":  &kms.DescribeKeyInput{KeyId: aws.String(noKey())},                              // NotFoundException
		"Decrypt":      &kms.DecryptInput{CiphertextBlob: []byte("x")},                                 // InvalidCiphertextException
		"Encrypt":      &kms.EncryptInput{KeyId: k.KeyId, Plaintext: make([]byte, 4097)},               // ValidationException
		"PutKeyPolicy": &kms.PutKeyPolicyInput{KeyId: k.KeyId, Policy: aws.String("{")},                // MalformedPolicyDocumentException
		"Sign":         &kms.SignInput{KeyId: k.KeyId, Message: []byte("x"), SigningAlgorithm: "none"}, // ValidationException
		"Verify":       &kms.VerifyInput{KeyId: k.KeyId, Message: []byte("x"), Signature: []byte("x"), SigningAlgorithm: "ECDSA_SHA_256"},
	} {
		if err := do(t, c, operation, in); err == nil {
			t.Errorf("%s succeeded", operation)
		}
		if tries := rec.verdicts(operation); len(tries) != 1 || tries[0].status != http.StatusBadRequest {
			t.Errorf("%s was tried %v", operation, tries)
		}
	}
}

// lossy is an HTTP client that drops its first successful response.
type lossy struct {
	*recorder
	answers []string // the successful responses, starting with the lost response
}

// Do implements the SDK's HTTPClient.
func (l *lossy) Do(q *http.Request) (*http.Response, error) {
	resp, err := l.recorder.Do(q)
	if err != nil || resp.StatusCode != http.StatusOK {
		return resp, err
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	if l.answers = append(l.answers, string(body)); len(l.answers) == 1 {
		return nil, &net.OpError{Op: "read", Net: "tcp", Err: syscall.ECONNRESET}
	}
	return resp, nil
}

// TestLostAnswers drops the response to a change, so that the SDK retries it at another node with the same invocation
// id. The change must be applied once, and the retry must get the same response.
func TestLostAnswers(t *testing.T) {
	alias := func(t *testing.T, c *kms.Client, k *types.KeyMetadata) *string { return aws.String(newAlias(t, c, k)) }
	for operation, in := range map[string]func(*testing.T, *kms.Client, *types.KeyMetadata) any{
		"CreateKey": func(*testing.T, *kms.Client, *types.KeyMetadata) any { return &kms.CreateKeyInput{} },
		"CreateAlias": func(_ *testing.T, _ *kms.Client, k *types.KeyMetadata) any {
			return &kms.CreateAliasInput{AliasName: aws.String("alias/" + unique()), TargetKeyId: k.KeyId}
		},
		"CreateGrant": func(t *testing.T, _ *kms.Client, k *types.KeyMetadata) any {
			return &kms.CreateGrantInput{KeyId: k.KeyId, GranteePrincipal: aws.String(root(t)), Operations: []types.GrantOperation{"Decrypt"}}
		},
		"RotateKeyOnDemand": func(_ *testing.T, _ *kms.Client, k *types.KeyMetadata) any {
			return &kms.RotateKeyOnDemandInput{KeyId: k.KeyId}
		},
		"ScheduleKeyDeletion": func(_ *testing.T, _ *kms.Client, k *types.KeyMetadata) any {
			return &kms.ScheduleKeyDeletionInput{KeyId: k.KeyId}
		},
		"DeleteAlias": func(t *testing.T, c *kms.Client, k *types.KeyMetadata) any {
			return &kms.DeleteAliasInput{AliasName: alias(t, c, k)}
		},
		"UpdateAlias": func(t *testing.T, c *kms.Client, k *types.KeyMetadata) any {
			return &kms.UpdateAliasInput{AliasName: alias(t, c, newKey(t, c)), TargetKeyId: k.KeyId}
		},
	} {
		t.Run(operation, func(t *testing.T) {
			t.Parallel()
			steady, rec := client(t)
			k := newKey(t, steady)
			request := in(t, steady, k)
			wire := &lossy{recorder: rec}
			c, _ := client(t, func(o *kms.Options) { o.HTTPClient = wire })
			before := len(rec.verdicts(operation))
			if err := do(t, c, operation, request); err != nil {
				t.Fatal(err)
			}
			tries := rec.verdicts(operation)[before:]
			if len(tries) != 2 || tries[0].invocation != tries[1].invocation || tries[0].status != http.StatusOK {
				t.Fatalf("the call was sent as %v", tries)
			}
			switch operation {
			case "CreateGrant": // Each response has a different grant token.
				equal(t, "grants", len(call(t, steady.ListGrants, &kms.ListGrantsInput{KeyId: k.KeyId}).Grants), 1)
			case "RotateKeyOnDemand":
				equal(t, "rotations", len(call(t, steady.ListKeyRotations, &kms.ListKeyRotationsInput{KeyId: k.KeyId}).Rotations), 1)
				fallthrough
			default:
				equal(t, "the second answer", wire.answers[1], wire.answers[0])
			}
		})
	}
}

// withInvocationID returns an option that makes a client send every request with the same invocation id.
func withInvocationID(id string) func(*kms.Options) {
	return func(o *kms.Options) {
		o.APIOptions = append(o.APIOptions, func(s *middleware.Stack) error {
			return s.Build.Add(middleware.BuildMiddlewareFunc("invocation", func(ctx context.Context, in middleware.BuildInput, next middleware.BuildHandler) (middleware.BuildOutput, middleware.Metadata, error) {
				in.Request.(*smithyhttp.Request).Header.Set("Amz-Sdk-Invocation-Id", id)
				return next.HandleBuild(ctx, in)
			}), middleware.After)
		})
	}
}

// otherRequestOfAnInvocation checks that an invocation id cannot be reused for a different request.
func otherRequestOfAnInvocation(t *testing.T) {
	c, _ := client(t, withInvocationID(noKey()))
	first := newKey(t, c)
	equal(t, "the key of the same request", *newKey(t, c).KeyId, *first.KeyId)
	refused[*types.ConflictException](t, c.CreateKey, &kms.CreateKeyInput{Description: aws.String("another")}, anything)
	other, _ := client(t, withInvocationID(noKey()))
	if k := newKey(t, other); *k.KeyId == *first.KeyId {
		t.Error("another invocation made the same key")
	}
}

// TestThrottling checks that a node throttles a caller who exceeds its concurrency limit, and that the SDK retries.
func TestThrottling(t *testing.T) {
	cl := cluster.Get(t)
	c, _ := client(t)
	k := newKey(t, c)
	one, rec := client(t, onCluster(t, cl, cl.Nodes[0]), func(o *kms.Options) { o.RetryMaxAttempts = 2 })
	in := &kms.GenerateDataKeyPairWithoutPlaintextInput{KeyId: k.KeyId, KeyPairSpec: types.DataKeyPairSpecRsa4096}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	retried := func() bool {
		seen := map[string]bool{}
		return slices.ContainsFunc(rec.attempts("GenerateDataKeyPairWithoutPlaintext"), func(s sent) bool {
			again := seen[s.invocation]
			seen[s.invocation] = true
			return again
		})
	}

	var wg sync.WaitGroup
	for range 20 + 16*max(2, runtime.GOMAXPROCS(0)) { // more than the node queues
		wg.Go(func() {
			_, err := one.GenerateDataKeyPairWithoutPlaintext(ctx, in)
			var throttled interface{ ErrorCode() string }
			if err != nil && ctx.Err() == nil &&
				(!errors.As(err, &throttled) || throttled.ErrorCode() != "ThrottlingException") {
				t.Errorf("got %v", err)
			}
			if retried() {
				cancel() // The queued keys would take long.
			}
		})
	}
	wg.Wait()
	if !retried() {
		t.Error("nothing was throttled and tried again")
	}
}
