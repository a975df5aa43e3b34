package cryptocmd

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/sha3"
	"crypto/sha512"
	"encoding/asn1"
	"fmt"
	"hash"
	"io"
	"os"
	"strings"

	"filippo.io/mldsa"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// This file handles messages that are too large to send to the cluster.

const (
	muBytes             = 64      // size of ML-DSA's message representative, and of its public key hash
	maxMLDSAVerifyBytes = 1 << 30 // the ML-DSA library verifies only a message that is in memory
)

// input is a message that stops reading when the command is interrupted.
type input struct {
	ctx context.Context
	r   io.Reader
}

// Read implements io.Reader.
func (in input) Read(p []byte) (int, error) {
	if err := in.ctx.Err(); err != nil {
		return 0, err
	}
	return in.r.Read(p)
}

// withMessage reads a message that the cluster accepts into *small, and calls use with nil. It passes a larger message
// to use as a stream.
func (a commands) withMessage(ctx context.Context, file string, small *kms.Sensitive, use func(io.Reader) error) error {
	r := a.In
	if file != "" && file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return err
		}
		defer f.Close()
		r = f
	}
	head, err := io.ReadAll(io.LimitReader(r, maxMessageBytes+1))
	if err != nil {
		return err
	}
	if len(head) > maxMessageBytes {
		return use(input{ctx, io.MultiReader(bytes.NewReader(head), r)})
	}
	*small = head
	return use(nil)
}

// errUseDigest is the error for an algorithm for which a digest is a different message.
func errUseDigest(algorithm, flags string) error {
	return fmt.Errorf("%s is limited to messages of %d bytes: for a larger file, pipe 'openssl dgst -sha512 -binary "+
		"FILE' into this command%s, without --in. The signer and the verifier must then use that digest as the message",
		algorithm, maxMessageBytes, flags)
}

// digestOf hashes a message as an RSA or ECDSA algorithm does. Ed25519ph is excluded because, as in AWS KMS, the
// cluster hashes the digest again, so other verifiers would reject the signature for the original message.
func digestOf(algorithm kms.SigningAlgorithm, message io.Reader) ([]byte, error) {
	var h hash.Hash
	switch name := string(algorithm); {
	case algorithm == kms.Ed25519PHSHA512:
		return nil, errUseDigest(name, " with --message-type DIGEST")
	case !strings.HasPrefix(name, "RSASSA_") && !strings.HasPrefix(name, "ECDSA_"):
		return nil, errUseDigest(name, "")
	case strings.HasSuffix(name, "_512"):
		h = sha512.New()
	case strings.HasSuffix(name, "_384"):
		h = sha512.New384()
	default:
		h = sha256.New()
	}
	_, err := io.Copy(h, message)
	return h.Sum(nil), err
}

// mldsaPublicKey fetches the public key and ARN of an ML-DSA key.
func mldsaPublicKey(ctx context.Context, c *client.Client, key string, grantTokens []string) (*mldsa.PublicKey, string,
	error) {
	answer, err := c.GetPublicKey(ctx, &kms.GetPublicKeyRequest{KeyID: key, GrantTokens: grantTokens})
	if err != nil {
		return nil, "", fmt.Errorf("cannot get the public key, which ML-DSA needs for messages over %d bytes: "+
			"%w", maxMessageBytes, err)
	}
	parameters, ok := map[kms.KeySpec]mldsa.Parameters{
		kms.MLDSA44: mldsa.MLDSA44(), kms.MLDSA65: mldsa.MLDSA65(), kms.MLDSA87: mldsa.MLDSA87()}[answer.KeySpec]
	var spki struct {
		Algorithm asn1.RawValue
		Key       asn1.BitString
	}
	if _, err := asn1.Unmarshal(answer.PublicKey, &spki); err != nil || !ok {
		return nil, "", fmt.Errorf("%s is not an ML-DSA key: choose another --algorithm", answer.KeyID)
	}
	public, err := mldsa.NewPublicKey(parameters, spki.Key.Bytes)
	return public, answer.KeyID, err
}

// hashForSigning puts the digest or mu of a message into r. A mu is valid for one key only, whose ARN it returns.
func hashForSigning(ctx context.Context, c *client.Client, r *kms.SignRequest,
	message io.Reader) (_ string, err error) {
	if r.SigningAlgorithm != kms.MLDSASHAKE256 {
		r.MessageType = kms.MessageDigest
		r.Message, err = digestOf(r.SigningAlgorithm, message)
		return "", err
	}
	public, arn, err := mldsaPublicKey(ctx, c, r.KeyID, r.GrantTokens)
	if err != nil {
		return "", err
	}
	// FIPS 204, algorithms 2 and 7. The two zero bytes select pure ML-DSA with an empty context.
	h := sha3.NewSHAKE256()
	h.Write(append(sha3.SumSHAKE256(public.Bytes(), muBytes), 0, 0))
	if _, err := io.Copy(h, message); err != nil {
		return "", err
	}
	r.Message, r.MessageType = make([]byte, muBytes), kms.MessageExternalMu
	_, err = h.Read(r.Message)
	return arn, err
}

// verifyLarge verifies a message by its digest. It verifies ML-DSA locally, because the cluster cannot verify a mu.
func verifyLarge(message io.Reader) cli.Method[kms.VerifyRequest, kms.VerifyAnswer] {
	return func(c *client.Client, ctx context.Context, r *kms.VerifyRequest, opts ...client.Option) (
		_ *kms.VerifyAnswer, err error) {
		if r.SigningAlgorithm != kms.MLDSASHAKE256 {
			r.MessageType = kms.MessageDigest
			if r.Message, err = digestOf(r.SigningAlgorithm, message); err != nil {
				return nil, err
			}
			return c.Verify(ctx, r, opts...)
		}
		if r.DryRun {
			return nil, cli.UsageErrorf("a large ML-DSA message is verified locally, where a dry run is not " +
				"possible: omit --dry-run")
		}
		public, arn, err := mldsaPublicKey(ctx, c, r.KeyID, r.GrantTokens)
		if err != nil {
			return nil, err
		}
		switch whole, err := io.ReadAll(io.LimitReader(message, maxMLDSAVerifyBytes+1)); {
		case err != nil:
			return nil, err
		case len(whole) > maxMLDSAVerifyBytes:
			return nil, fmt.Errorf("ML-DSA verification is limited to 1 GiB: "+
				"use another verifier with the output of 'lockstep key public-key %s'", r.KeyID)
		case mldsa.Verify(public, whole, r.Signature, nil) != nil:
			return nil, kms.Errorf(kms.CodeInvalidSignature, "The signature is not valid for this message and key.")
		}
		return &kms.VerifyAnswer{KeyID: arn, SignatureValid: true, SigningAlgorithm: r.SigningAlgorithm}, nil
	}
}
