package chaos

import (
	"context"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

// A signature is kept as a ciphertext that "decrypts" to its message if it verifies. So every rule about ciphertexts
// holds for signatures too.

func (u *users) sign(ctx context.Context, n *node, c ciphertext) (signature []byte, err error) {
	q := &kms.SignRequest{KeyID: c.key, Message: c.plaintext, SigningAlgorithm: kms.ECDSASHA256}
	_, err = u.call(n, func(o ...client.Option) error {
		a, err := u.root.clientFor(n).Sign(ctx, q, o...)
		if err == nil {
			signature = a.Signature
		}
		return err
	})
	return signature, err
}

// verify returns the message of a signature if n finds the signature valid.
func (u *users) verify(ctx context.Context, n *node, c ciphertext) (message []byte, err error) {
	q := &kms.VerifyRequest{KeyID: c.key, Message: c.plaintext, Signature: c.blob, SigningAlgorithm: kms.ECDSASHA256}
	_, err = u.call(n, func(o ...client.Option) error {
		a, err := u.root.clientFor(n).Verify(ctx, q, o...)
		if err == nil && a.SignatureValid {
			message = c.plaintext
			u.count("call signature-verified")
		}
		return err
	})
	return message, err
}
