// Package provider encrypts the keys with which a cluster unseals itself automatically. The provider's own key can be
// in a file, a TPM, AWS KMS or a service with the same API, or behind a program, such as one that asks an HSM.
//
// A provider sees only a key that wraps the root key, never the root key itself, so it can decrypt nothing without the
// cluster's seal configuration. A ciphertext made for one cluster is rejected for any other cluster. Errors never
// contain a key or a credential, and quote only the code and message of a response, or the end of a program's messages.
package provider

import (
	"context"
	"errors"
	"path/filepath"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/awsenv"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/seal/tpm"
)

// Provider encrypts and decrypts a cluster's wrapping key, which in turn encrypts the root key for auto-unseal. It is
// safe for concurrent use.
type Provider interface {
	// Encrypt encrypts a key for a cluster. It also returns the name of the provider key that it used, which starts
	// with the scheme.
	Encrypt(ctx context.Context, cluster string, key []byte) (name string, ciphertext []byte, err error)
	// Decrypt returns the key that was passed to Encrypt. The caller must wipe it.
	Decrypt(ctx context.Context, cluster, name string, ciphertext []byte) (secret.Bytes, error)
	// Clusters returns the IDs of the Lockstep clusters that must be up for Decrypt to work. One of them holds the
	// provider's key. That cluster needs the others to unseal itself. Clusters returns nil if the provider's key is not
	// in a Lockstep cluster.
	Clusters(ctx context.Context) []string
}

// ErrOtherKey means that a ciphertext was made with a different key than the provider has.
var ErrOtherKey = errors.New("the provider's key is not the one that encrypted the data")

// The schemes of provider addresses and key names.
const (
	SchemeFile = "file:"
	SchemeKMS  = "aws-kms:"
	SchemeTPM  = "tpm:"
	SchemePeer = "peer:"
	SchemeExec = "exec:"
)

const keySize = 32

// Node describes the node that a provider unseals.
type Node struct {
	Name  string
	Env   awsenv.Env             // says how to reach a KMS
	Peers func(tpm.Key) Provider // returns the peer: provider, which asks other nodes to unseal this node

	DataDir    string   // where the exec: provider notes that its program must not run again
	ProgramEnv []string // variables for that program, as NAME=VALUE
}

// New returns the provider for an address: file:PATH, aws-kms:KEY, tpm:DEVICE, peer:DEVICE or exec:PROGRAM.
func New(at string, node Node) (Provider, error) {
	scheme, rest, err := Parse(at)
	switch scheme {
	case SchemeFile:
		return newKeyFile(rest), nil
	case SchemeKMS:
		return newKMS(rest, node.Env)
	case SchemeTPM:
		return tpmProvider{SchemeTPM + node.Name, tpm.At(rest)}, nil
	case SchemeExec:
		return newProgram(rest, node)
	case SchemePeer:
		return node.Peers(tpm.At(rest)), nil
	}
	return nil, err
}

// Parse splits a provider address into its scheme and the remainder.
func Parse(at string) (scheme, rest string, err error) {
	if path, ok := strings.CutPrefix(at, SchemeExec); ok && !filepath.IsAbs(path) {
		return "", "", errors.New("exec: needs an absolute path, such as exec:/usr/libexec/lockstep/unseal-pkcs11")
	}
	for _, scheme := range []string{SchemeFile, SchemeKMS, SchemeTPM, SchemePeer, SchemeExec} {
		if rest, ok := strings.CutPrefix(at, scheme); ok && rest != "" {
			return scheme, rest, nil
		}
	}
	return "", "", errors.New("the provider must be aws-kms:KEY, tpm:DEVICE, peer:DEVICE, exec:PROGRAM or file:PATH, " +
		"such as aws-kms:alias/lockstep or tpm:/dev/tpmrm0")
}

// SameScheme reports whether a provider address and a key name have the same scheme.
func SameScheme(at, name string) bool {
	scheme, _, _ := strings.Cut(at, ":")
	return strings.HasPrefix(name, scheme+":")
}
