package kubecmd

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	kmsv2 "k8s.io/kms/apis/v2"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// maxCiphertextBytes is the largest ciphertext, in bytes, that the API server accepts.
const maxCiphertextBytes = 1024

// encryptionContext is sent with every encryption and decryption. It prevents a user of the plugin's socket from
// decrypting data that other clients encrypted under the same key. It must not change, because the objects that
// Kubernetes has stored could not be decrypted any more.
var encryptionContext = map[string]string{"lockstep:purpose": "kubernetes"}

// finalRefusalCodes holds the gRPC code for each class of error that is not retried on another node. All other errors
// become Unavailable.
var finalRefusalCodes = map[kms.Class]codes.Code{
	kms.ClassInvalid:         codes.InvalidArgument,
	kms.ClassTooLarge:        codes.InvalidArgument,
	kms.ClassUnauthenticated: codes.Unauthenticated,
	kms.ClassDenied:          codes.PermissionDenied,
	kms.ClassNotFound:        codes.NotFound,
	kms.ClassState:           codes.FailedPrecondition,
}

// plugin implements the three calls of KMS v2.
type plugin struct {
	kmsv2.UnimplementedKeyManagementServiceServer

	key       string
	nodes     *cluster
	log       *slog.Logger
	addAdvice func(error) error

	state           keyState
	lastLoggedKeyID atomic.Value // the key_id last logged as ready; "" after a failure
}

// Status checks that the key works, and returns the current key_id. It reports a failure as a gRPC error, not in the
// response's Healthz field. Given an unhealthy Healthz and a valid key_id, the API server would keep writing
// indefinitely.
func (p *plugin) Status(ctx context.Context, _ *kmsv2.StatusRequest) (*kmsv2.StatusResponse, error) {
	_, err := callCluster(ctx, p.nodes, p.key, "Status", func(ctx context.Context, c *client.Client) (struct{}, error) {
		_, err := roundTrip(ctx, c, p.key, []byte("status"), p.state.advance)
		return struct{}{}, err
	})
	if err != nil {
		p.lastLoggedKeyID.Store("")
		return nil, p.logAndConvertError("Status", err)
	}
	keyID, _ := p.state.current()
	if p.lastLoggedKeyID.Swap(keyID) != keyID {
		p.log.Info("ready", "key_id", keyID)
	}
	return &kmsv2.StatusResponse{Version: "v2", Healthz: "ok", KeyId: keyID}, nil
}

// Encrypt encrypts the seed from which the API server derives its data keys. The response carries the key_id that the
// last Status call reported, because the API server discards a response with any other key_id.
//
// If the key was rotated since that Status call, the ciphertext uses newer material than the key_id names. The next
// Status call then reports a new key_id, and the API server replaces its seed. The ciphertext never uses older
// material than the key_id names.
func (p *plugin) Encrypt(ctx context.Context, r *kmsv2.EncryptRequest) (*kmsv2.EncryptResponse, error) {
	if keyID, _ := p.state.current(); keyID == "" {
		if _, err := p.Status(ctx, nil); err != nil {
			return nil, err
		}
	}
	keyID, known := p.state.current()
	call := callLabel("Encrypt", r.Uid)
	ciphertext, err := callCluster(ctx, p.nodes, known.arn, call,
		func(ctx context.Context, c *client.Client) ([]byte, error) {
			return roundTrip(ctx, c, known.arn, r.Plaintext, func(seen materialObservation) error {
				if seen.isOlderThan(known) {
					return errStaleNode
				}
				return nil
			})
		})
	clear(r.Plaintext)
	if err != nil {
		return nil, p.logAndConvertError(call, err)
	}
	if len(ciphertext) > maxCiphertextBytes {
		return nil, status.Errorf(codes.InvalidArgument,
			"the plaintext is too long: Kubernetes accepts ciphertexts of up to %d bytes", maxCiphertextBytes)
	}
	return &kmsv2.EncryptResponse{Ciphertext: ciphertext, KeyId: keyID}, nil
}

// Decrypt uses the key that is named in the request's key_id. Objects therefore stay readable after --key is changed,
// or its alias is moved to another key.
func (p *plugin) Decrypt(ctx context.Context, r *kmsv2.DecryptRequest) (*kmsv2.DecryptResponse, error) {
	arn, _, found := strings.Cut(r.KeyId, idSeparator)
	if ref, err := kms.ParseKeyRef(arn); !found || err != nil || ref.ID == "" {
		return nil, status.Error(codes.InvalidArgument, "the key_id was not created by this plugin: only the plugin "+
			"that wrote the object can read it")
	}
	call := callLabel("Decrypt", r.Uid)
	answer, err := callCluster(ctx, p.nodes, arn, call,
		func(ctx context.Context, c *client.Client) (*kms.DecryptAnswer, error) {
			return c.Decrypt(ctx, &kms.DecryptRequest{KeyID: arn, CiphertextBlob: r.Ciphertext,
				EncryptionContext: encryptionContext})
		})
	if err != nil {
		return nil, p.logAndConvertError(call, err)
	}
	return &kmsv2.DecryptResponse{Plaintext: answer.Plaintext}, nil
}

// roundTrip encrypts the plaintext and then decrypts the result. It decrypts for two reasons. First, the response to
// Decrypt names the key material that was used. Second, a missing kms:Decrypt permission shows up early. The API server
// caches what it has decrypted, and would notice the missing permission only after its next restart.
// If accept rejects the material, the next call goes to another node.
func roundTrip(ctx context.Context, c *client.Client, key string, plaintext []byte,
	accept func(materialObservation) error) ([]byte, error) {
	var meta client.Meta
	encrypted, err := c.Encrypt(ctx, &kms.EncryptRequest{KeyID: key, Plaintext: plaintext,
		EncryptionContext: encryptionContext}, client.WithMeta(&meta))
	if err != nil {
		return nil, err
	}
	decrypted, err := c.Decrypt(ctx, &kms.DecryptRequest{KeyID: encrypted.KeyID,
		CiphertextBlob: encrypted.CiphertextBlob, EncryptionContext: encryptionContext})
	if err != nil {
		return nil, err
	}
	clear(decrypted.Plaintext)
	at, err := parsePosition(meta.Index)
	if err == nil {
		err = accept(materialObservation{encrypted.KeyID, decrypted.KeyMaterialID, at})
	}
	if err != nil {
		c.Avoid(meta.Addr)
		return nil, fmt.Errorf("%s: %w", meta.Addr, err)
	}
	return encrypted.CiphertextBlob, nil
}

var safeUIDPattern = text.Pattern(`^[\w-]{1,64}$`)

// callLabel returns a call's name for the log and the audit trail. It includes the uid under which the API server logs
// the call.
func callLabel(method, uid string) string {
	if safeUIDPattern().MatchString(uid) {
		return method + " " + uid
	}
	return method
}

// logAndConvertError logs err and returns it as a gRPC error.
func (p *plugin) logAndConvertError(call string, err error) error {
	code, message := codes.Unavailable, cli.OneLine(p.addAdvice(err))
	if isFinalRefusal(err) {
		code = finalRefusalCodes[kms.CodeOf(err).Class()]
	}
	p.log.Error("a call failed", "call", call, "error", message)
	return status.Error(code, message)
}
