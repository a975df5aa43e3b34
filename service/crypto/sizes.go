package crypto

import (
	"cmp"

	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// Settings limit only new plaintexts. An existing ciphertext may have been made under any setting, on any node.

var (
	defaultMaxPlaintext = validate.Named("Plaintext").Max
	maxAWSCiphertext    = validate.Named("Blob").Max
)

// maxPlaintext returns the size limit in bytes of new plaintexts at the request's API.
func maxPlaintext(r *gate.Request) int {
	return cmp.Or(r.Call.MaxPlaintext, r.Call.DefaultPlaintext, defaultMaxPlaintext)
}

// maxCiphertext returns the size limit in bytes of ciphertexts at the request's API.
func maxCiphertext(r *gate.Request) int {
	if r.Call.Door == gate.AWSDoor {
		return maxAWSCiphertext
	}
	return kms.MaxPlaintext + material.Overhead
}

func checkPlaintext(r *gate.Request, size int) error {
	if err := (&validate.Shape{Min: 1, Max: maxPlaintext(r)}).CheckLength("plaintext", size); err != nil {
		return err
	}
	return checkPlaintextLevel(r, size)
}

// checkPlaintextLevel refuses a plaintext that a node of release 5 with the same settings would refuse.
func checkPlaintextLevel(r *gate.Request, size int) error {
	return requireLevelAbove(r, size, min(cmp.Or(r.Call.MaxPlaintext, defaultMaxPlaintext), gate.MaxPlaintextOfLevel5))
}

// checkReEncryptSize checks the plaintext of an existing ciphertext. One that Vault produced can have any size.
func checkReEncryptSize(r *gate.Request, size int) error {
	if size > kms.MaxPlaintext {
		return kms.Errorf(kms.CodeValidation, "The plaintext is longer than %d bytes: decrypt it, and encrypt it "+
			"with a data key.", kms.MaxPlaintext)
	}
	return requireLevelAbove(r, size, gate.MaxPlaintextOfLevel5)
}

// requireLevelAbove returns a validation error, as release 5 does, so that only one item of a batch fails.
func requireLevelAbove(r *gate.Request, size, limit int) error {
	if size <= limit {
		return nil
	}
	if err := r.View.RequireLevel(level.LargePlaintexts); err != nil {
		return kms.Errorf(kms.CodeValidation, "The plaintext is longer than %d bytes. %s", limit,
			kms.AsError(err).Message)
	}
	return nil
}
