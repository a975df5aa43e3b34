package vaultrules

import (
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// routeWords has the segments after the mount of all routes that run an operation on the secret or key in their path.
// Access reviews assume any path for an operation that is not listed.
var routeWords = map[string][]string{
	kms.OpGetSecret.Action:   {"data", "subkeys"},
	kms.OpPutSecret.Action:   {"data"},
	kms.OpEncrypt.Action:     {"encrypt"},
	kms.OpDecrypt.Action:     {"decrypt"},
	kms.OpReEncrypt.Action:   {"rewrap"},
	"kms:ReEncryptFrom":      {"rewrap"},
	kms.OpSign.Action:        {"sign"},
	kms.OpVerify.Action:      {"verify"},
	kms.OpGenerateMac.Action: {"hmac"},
	kms.OpVerifyMac.Action:   {"verify"},
}

// SecretPaths returns the prefixes of vault:Path for an operation on the secrets whose names begin with name. It
// returns nil if they are not known.
func SecretPaths(op *kms.Operation, name string) (paths []string) {
	for _, word := range routeWords[op.Action] {
		paths = append(paths, name) // in KV version 1, or in a mount further inside
		for i, c := range name {
			if c == '/' {
				paths = append(paths, name[:i+1]+word+name[i:])
			}
		}
	}
	return paths
}

// KeyPaths is like SecretPaths, for the key that has the aliases.
func KeyPaths(op *kms.Operation, aliases []string) []string {
	if routeWords[op.Action] == nil {
		return nil
	}
	paths := []string{}
	for _, alias := range aliases {
		mount, name := kms.SplitMountedAlias(alias)
		for _, word := range routeWords[op.Action] {
			paths = append(paths, strings.Join([]string{mount, word, name}, "/"))
		}
	}
	return paths
}
