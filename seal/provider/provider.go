// Package provider encrypts the keys by which a cluster unseals itself, without people: with a key in a file, in a TPM, in AWS KMS, or in a
// service with the same API.
//
// A provider gets a key that wraps the root key, never the root key itself: without the cluster's seal configuration it opens nothing. The
// package promises that a ciphertext of one cluster is refused for another. No error has a key or a credential in it, nor more of an answer
// than its code and message.
package provider

import (
	"context"
	"errors"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/awsenv"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/seal/tpm"
)

// Provider is where such a key is encrypted and decrypted. It is safe for concurrent use.
type Provider interface {
	// Encrypt encrypts a key for a cluster, and names the provider's key that does, from its scheme on.
	Encrypt(ctx context.Context, cluster string, key []byte) (name string, ciphertext []byte, err error)
	// Decrypt returns what Encrypt was given. The caller wipes it.
	Decrypt(ctx context.Context, cluster, name string, ciphertext []byte) (secret.Bytes, error)
	// Clusters returns the ids of the clusters that have to be up for that, as the nearest one says; none when no cluster has the key.
	Clusters(ctx context.Context) []string
}

// ErrOtherKey says that the provider does not have the key that was named, but another one.
var ErrOtherKey = errors.New("the provider has another key")

// The schemes of addresses and of names of keys.
const (
	SchemeFile = "file:"
	SchemeKMS  = "aws-kms:"
	SchemeTPM  = "tpm:"
	SchemePeer = "peer:"
)

const keySize = 32

// Node is what providers need of the node that they unseal.
type Node struct {
	Name  string
	Env   awsenv.Env             // says how to reach a KMS
	Peers func(tpm.Key) Provider // returns the provider that asks the other nodes
}

// New returns the provider at an address: file:PATH, aws-kms:KEY, tpm:DEVICE or peer:DEVICE.
func New(at string, node Node) (Provider, error) {
	scheme, rest, err := Parse(at)
	switch scheme {
	case SchemeFile:
		return keyFile{rest}, nil
	case SchemeKMS:
		return newKMS(rest, node.Env)
	case SchemeTPM:
		return inTPM{SchemeTPM + node.Name, tpm.At(rest)}, nil
	case SchemePeer:
		return node.Peers(tpm.At(rest)), nil
	}
	return nil, err
}

// Parse splits the address of a provider.
func Parse(at string) (scheme, rest string, err error) {
	for _, scheme := range []string{SchemeFile, SchemeKMS, SchemeTPM, SchemePeer} {
		if rest, ok := strings.CutPrefix(at, scheme); ok && rest != "" {
			return scheme, rest, nil
		}
	}
	return "", "", errors.New("a provider is aws-kms:KEY, tpm:DEVICE, peer:DEVICE or file:PATH, such as aws-kms:alias/lockstep or tpm:/dev/tpmrm0")
}

// Knows reports whether a provider's address and the name of a key are of one scheme.
func Knows(at, name string) bool {
	scheme, _, _ := strings.Cut(at, ":")
	return strings.HasPrefix(name, scheme+":")
}
