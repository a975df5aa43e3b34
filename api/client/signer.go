package client

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
)

// Signer returns a crypto.Signer for an RSA, NIST ECDSA or Ed25519 signing key, for use with packages such as
// crypto/tls and crypto/x509. The caller needs the permissions kms:GetPublicKey and kms:Sign.
//
// The signer is safe for concurrent use. It keeps the key's ARN, so moving an alias does not affect it. The context
// limits only this call. Each signature is a request, which [Config.Timeout] and [Config.Attempts] limit.
//
// Sign returns an error for options that the key cannot honor:
//
//   - RSA keys use SHA-256, SHA-384 or SHA-512. PSS requires [rsa.PSSSaltLengthEqualsHash], or that length.
//   - ECDSA keys use the hash of their curve: SHA-256 for P-256, SHA-384 for P-384 and SHA-512 for P-521.
//   - Ed25519 keys sign messages of 1 to 4,096 bytes, without prehashing or a context. This also limits the size of a
//     certificate or a revocation list.
//
// TLS 1.2 does not tie the hash to the curve. With P-384 and P-521 keys, require TLS 1.3, or set
// SupportedSignatureAlgorithms in the tls.Certificate.
func (c *Client) Signer(ctx context.Context, keyID string) (crypto.Signer, error) {
	key, err := c.GetPublicKey(ctx, &kms.GetPublicKeyRequest{KeyID: keyID})
	if err != nil {
		return nil, err
	}
	public, err := x509.ParsePKIXPublicKey(key.PublicKey)
	if key.KeyUsage == kms.SignVerify && err == nil {
		switch public.(type) {
		case *rsa.PublicKey, *ecdsa.PublicKey, ed25519.PublicKey:
			return &signer{client: c, key: key, public: public}, nil
		}
	}
	return nil, kms.Errorf(kms.CodeInvalidKeyUsage, "A crypto.Signer requires an RSA, NIST ECDSA or Ed25519 key with "+
		"the usage %s, but %s is a key of type %s with the usage %s.", kms.SignVerify, keyID, key.KeySpec, key.KeyUsage)
}

type signer struct {
	client *Client
	key    *kms.GetPublicKeyAnswer
	public crypto.PublicKey
}

// Public implements crypto.Signer.
func (s *signer) Public() crypto.PublicKey { return s.public }

// Sign implements crypto.Signer. The node supplies the randomness.
func (s *signer) Sign(_ io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	algorithm, err := s.algorithm(opts)
	if err != nil {
		return nil, fmt.Errorf("client: signing with %s (%s): %w", s.key.KeyID, s.key.KeySpec, err)
	}
	request := &kms.SignRequest{KeyID: s.key.KeyID, SigningAlgorithm: algorithm, Message: digest,
		MessageType: kms.MessageDigest}
	if algorithm == kms.Ed25519SHA512 {
		request.MessageType = kms.MessageRaw
	}

	answer, err := s.client.Sign(context.Background(), request)
	if err != nil {
		return nil, err
	}
	return answer.Signature, nil
}

var hashNames = map[crypto.Hash]string{crypto.SHA256: "SHA_256", crypto.SHA384: "SHA_384", crypto.SHA512: "SHA_512"}

// algorithm returns the algorithm that signs as a local key would with these options.
func (s *signer) algorithm(opts crypto.SignerOpts) (kms.SigningAlgorithm, error) {
	if opts == nil {
		return "", errors.New("no options are given: pass the hash function, or crypto.Hash(0) for Ed25519")
	}
	hash := opts.HashFunc()
	scheme := "ECDSA_"
	switch s.public.(type) {
	case ed25519.PublicKey:
		// ED25519_PH_SHA_512 hashes the digest again, so it is not what Go means by Ed25519ph.
		if o, ok := opts.(*ed25519.Options); hash != 0 || (ok && o.Context != "") {
			return "", errors.New("prehashing and contexts are not supported: pass the message and crypto.Hash(0)")
		}
		return kms.Ed25519SHA512, nil
	case *rsa.PublicKey:
		scheme = "RSASSA_PKCS1_V1_5_"
	}

	pss, isPSS := opts.(*rsa.PSSOptions)
	if isPSS {
		scheme = "RSASSA_PSS_"
	}
	algorithm := kms.SigningAlgorithm(scheme + hashNames[hash])
	if !slices.Contains(s.key.SigningAlgorithms, algorithm) {
		return "", fmt.Errorf("%s%v is not supported: use one of %v", scheme, hash, s.key.SigningAlgorithms)
	}
	if isPSS && pss.SaltLength != rsa.PSSSaltLengthEqualsHash && pss.SaltLength != hash.Size() {
		return "", errors.New("the salt must be as long as the hash: set SaltLength to rsa.PSSSaltLengthEqualsHash")
	}
	return algorithm, nil
}
