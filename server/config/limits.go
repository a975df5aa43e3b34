package config

import (
	"github.com/lockstep-kms/lockstep/service/gate"
)

// Limits limits the resources that requests may use.
type Limits struct {
	MaxBodyBytes      int64 `yaml:"max_body_bytes" help:"largest request body"`
	MaxConcurrent     int   `yaml:"max_concurrent" help:"requests served at once; further ones get status 429"`
	MaxKeysPerAccount int   `yaml:"max_keys_per_account" help:"keys an account may hold in all regions together"`
	MaxPlaintextBytes int   `yaml:"max_plaintext_bytes" help:"largest plaintext that the REST and Vault doors encrypt, 4096 (as AWS KMS) to 65536"`

	MaxKeyBytes    int64 `yaml:"max_key_bytes_per_account" help:"bytes of keys an account may store; 0: automatic"`
	MaxSecretBytes int64 `yaml:"max_secret_bytes_per_account" help:"bytes of secrets an account may store"`

	MaxSecretValueBytes int `yaml:"max_secret_value_bytes" help:"largest value of a secret, 32768 to 1048576"`

	RequestsPerSecond int `yaml:"requests_per_second" help:"rate limit per identity on this node; 0 is no limit"`
	RequestsBurst     int `yaml:"requests_burst" help:"burst size of the rate limit; 0 means requests_per_second"`
}

// OfAccounts returns the limits that the gate enforces.
func (l Limits) OfAccounts() gate.Limits {
	return gate.Limits{
		MaxKeys:        uint64(l.MaxKeysPerAccount),
		MaxKeyBytes:    l.MaxKeyBytes,
		MaxSecretBytes: l.MaxSecretBytes,
		MaxSecretValue: l.MaxSecretValueBytes,
	}.WithDefaults()
}
