package config

import (
	"cmp"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Limits limits the resources that requests may use.
type Limits struct {
	MaxBodyBytes      int64 `yaml:"max_body_bytes" help:"maximum request body size in bytes"`
	MaxConcurrent     int   `yaml:"max_concurrent" help:"maximum concurrent requests; others wait up to 1 s"`
	MaxConnections    int   `yaml:"max_connections" help:"maximum client connections on all ports; 0 is automatic"`
	MaxKeysPerAccount int   `yaml:"max_keys_per_account" help:"keys per account, across all regions; 0 is automatic"`
	MaxPlaintextBytes int   `yaml:"max_plaintext_bytes" help:"bytes per encryption, 4096 to 524288; 0 is automatic"`

	MaxKeyBytes    int64 `yaml:"max_key_bytes_per_account" help:"key storage in bytes per account; 0 is automatic"`
	MaxSecretBytes int64 `yaml:"max_secret_bytes_per_account" help:"maximum bytes of secrets per account"`

	MaxSecretValueBytes int `yaml:"max_secret_value_bytes" help:"bytes per secret, 32768 to 1048576; 0 is automatic"`

	RequestsPerSecond int `yaml:"requests_per_second" help:"per-identity rate limit on this node; 0 disables it"`
	RequestsBurst     int `yaml:"requests_burst" help:"burst size of the rate limit; 0 means requests_per_second"`
}

// OfAccounts returns the limits that the gate enforces.
func (l Limits) OfAccounts() gate.Limits {
	return gate.Limits{
		MaxKeys:        uint64(l.MaxKeysPerAccount),
		MaxKeyBytes:    l.MaxKeyBytes,
		MaxSecretBytes: l.MaxSecretBytes,
		MaxSecretValue: cmp.Or(l.MaxSecretValueBytes, max(kms.DefaultMaxSecretValue, l.DefaultPayload())),
	}.WithDefaults()
}

// DefaultPayload returns the default size limit of secrets, and of plaintexts at the Vault API. Half of a body leaves
// room for base64, so that a ciphertext fits into the request that decrypts it.
func (l Limits) DefaultPayload() int { return int(min(l.MaxBodyBytes/2, kms.MaxPlaintext)) }
