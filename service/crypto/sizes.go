package crypto

import (
	"cmp"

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
	return (&validate.Shape{Min: 1, Max: maxPlaintext(r)}).CheckLength("plaintext", size)
}

// checkReEncryptSize checks the plaintext of an existing ciphertext. One that Vault produced can have any size.
func checkReEncryptSize(size int) error {
	if size > kms.MaxPlaintext {
		return kms.Errorf(kms.CodeValidation, "The plaintext is longer than %d bytes: decrypt it, and encrypt it "+
			"with a data key.", kms.MaxPlaintext)
	}
	return nil
}
