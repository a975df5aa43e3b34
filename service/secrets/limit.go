package secrets

import (
	"fmt"
	"slices"

	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/retention"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// Every node holds all secrets in memory, so an account's secrets are limited in bytes. The limit stops growth only. An
// account can be above it, after an upgrade, a restore, a merge or a lowered setting, and its secrets must then keep
// working.

// recordOverhead is an upper bound of the bytes that encryption and encoding add to a name or a value.
const recordOverhead = 256

// reserveDivisor gives the reserve above the limit, a quarter of it, which only new versions of stored secrets may use.
const reserveDivisor = 4

// fits reports whether the account stays within its limit if it grows by so many bytes.
func fits(r *gate.Request, growth int64) bool {
	largestWrite := int64(r.Limits().MaxSecretValue + validate.Named("SecretName").Max + 2*recordOverhead)
	return r.View.SecretsFit(r.Scope.Account, r.Limits().MaxSecretBytes-growth, largestWrite)
}

func errAccountFull(r *gate.Request, remedy string) error {
	return limits.SecretBytes.Errorf("The account's secrets use %d bytes, and this write does not fit in the limit "+
		"of %d. %s, or have an operator raise limits.max_secret_bytes_per_account.",
		r.View.SecretBytes(r.Scope.Account), r.Limits().MaxSecretBytes, remedy)
}

const destroyOthers = "Destroy secrets or versions that are no longer needed"

// checkValueFits checks that the account has room for the next version of s, whose ciphertext has the given size.
// destroyed lists the versions that the same write destroys. full reports that the account is at its limit.
func checkValueFits(r *gate.Request, s *kms.Secret, size int, destroyed []int) (full bool, err error) {
	growth := int64(size + len(s.Name) + recordOverhead)
	if fits(r, growth) {
		return false, nil
	}
	return true, checkRewrite(r, s, size, destroyed, fits(r, growth-r.Limits().MaxSecretBytes/reserveDivisor))
}

// checkRewrite decides on a write of an account that is at its limit. A stored secret can get a new version that is no
// larger than its newest. So that these versions are bounded too, one of three things must hold:
//
//   - inReserve: the write fits in the reserve above the limit.
//   - The secret has only one version, so its owner can always write a new value and then destroy the old one.
//   - The write destroys as many bytes as it adds.
func checkRewrite(r *gate.Request, s *kms.Secret, size int, destroyed []int, inReserve bool) error {
	stored := slices.Clone(destroyed) // the versions that had a value before this write
	for _, v := range s.Versions {
		if !v.Destroyed {
			stored = append(stored, v.Version)
		}
	}
	if len(stored) == 0 {
		return errAccountFull(r, destroyOthers)
	}
	newest, err := sizeOf(r, s, slices.Max(stored))
	if err != nil {
		return err
	}
	freed, err := sizeOf(r, s, destroyed...)
	switch {
	case err != nil || size <= freed:
		return err
	case size > newest:
		return errAccountFull(r, destroyOthers)
	case inReserve || len(stored) == 1:
		return nil
	}
	return errAccountFull(r, "Destroy older versions of this secret that are no longer needed")
}

// sizeOf returns the total size of the ciphertexts of the given versions.
func sizeOf(r *gate.Request, s *kms.Secret, versions ...int) (size int, err error) {
	for _, version := range versions {
		ciphertext, err := r.View.SecretValue(s, version)
		if err != nil {
			return 0, err
		}
		size += len(ciphertext)
	}
	return size, nil
}

// checkSettingsFit checks that the account has room for an update of s, if the update creates the secret or makes its
// metadata larger.
func checkSettingsFit(r *gate.Request, s *kms.Secret, metadata map[string]string) error {
	growth := metadataBytes(metadata) - metadataBytes(s.Metadata)
	if !r.View.Has(r.View.IDs().Secret(s.Scope, s.Name)) {
		growth += len(s.Name) + recordOverhead
	}
	if growth > 0 && !fits(r, int64(growth)) {
		return errAccountFull(r, destroyOthers)
	}
	return nil
}

func metadataBytes(metadata map[string]string) (size int) {
	for name, note := range metadata {
		size += len(name) + len(note)
	}
	return size
}

// versionWarnings warns the writer of a secret whose writes will soon be refused.
func versionWarnings(s *kms.Secret, m *kms.Mount) []string {
	for _, u := range limits.OfSecret(s) {
		if u.Limit == limits.SecretVersions && u.Warns() && retention.Of(s.MaxVersions, m) == 0 {
			return []string{fmt.Sprintf("The secret has %d versions, and writes fail once it has %d: %s.",
				u.Used, u.Max, u.Limit.Remedy)}
		}
	}
	return nil
}

// These are the bytes of memory that a request needs for each byte of a stored value.
const (
	readCost  = 8  // the record, the ciphertext, the value, and a response buffer that grows
	ParseCost = 32 // for a patch, the console or AppendSubkeys, which list the value's members
)

// reserveMemory reserves memory for reading a stored value of the given size. Admission covers small values.
func reserveMemory(r *gate.Request, size int) error {
	if r.Call.Capacity == nil || size <= kms.DefaultMaxSecretValue+recordOverhead {
		return nil
	}
	if r.Op.Mutates || r.Call.Door == kms.ConsoleDoor {
		return r.Call.Capacity.Reserve(ParseCost * size)
	}
	return r.Call.Capacity.Reserve(readCost * size)
}
