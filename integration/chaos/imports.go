package chaos

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

// importOdds is the number of schedules, or of owned keys, among which one has imported material. An import needs a new
// RSA key, which takes as long as seconds of a simulated cluster.
const importOdds = 8

// importInto returns a change that imports the same material into a key each time. It keeps its import token for as
// long as the cluster accepts that.
func (r *run) importInto(key string) change {
	var q *kms.ImportKeyMaterialRequest
	return func(ctx context.Context, c *client.Client, o ...client.Option) (err error) {
		if q == nil {
			q, err = wrapMaterial(ctx, c, key, forRead(o))
			if err != nil {
				return err
			}
		}
		_, err = c.ImportKeyMaterial(ctx, q, o...)
		if err == nil {
			r.count("call material-imported")
		} else if code := codeOf(err); code == kms.CodeExpiredImportToken || code == kms.CodeInvalidImportToken {
			q = nil
		}
		return err
	}
}

func wrapMaterial(ctx context.Context, c *client.Client, key string, o []client.Option) (
	*kms.ImportKeyMaterialRequest, error) {
	a, err := c.GetParametersForImport(ctx, &kms.GetParametersForImportRequest{KeyID: key,
		WrappingAlgorithm: kms.WrapRSAESOAEPSHA256, WrappingKeySpec: kms.RSA2048}, o...)
	if err != nil {
		return nil, err
	}
	public, err := x509.ParsePKIXPublicKey(a.PublicKey)
	if err != nil {
		return nil, err
	}
	material := sha256.Sum256([]byte(key))
	wrapped, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, public.(*rsa.PublicKey), material[:], nil)
	if err != nil {
		return nil, err
	}
	return &kms.ImportKeyMaterialRequest{KeyID: key, ImportToken: a.ImportToken, EncryptedKeyMaterial: wrapped,
		ExpirationModel: kms.MaterialDoesNotExpire}, nil
}
