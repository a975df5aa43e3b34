package cli

import (
	"fmt"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// SecretRecovery says how to get a destroyed secret or version back.
func SecretRecovery(name string) string {
	return "If it was destroyed by mistake, an operator can recover it from an earlier backup: " +
		"'lockstep operator snapshot merge FILE --secret " + text.ShellWord(name) + "'"
}

// WithSecretRecovery adds SecretRecovery to the error for a missing secret or version. To a reader, a destroyed secret
// looks like one that never existed.
func WithSecretRecovery(err error, name string) error {
	code := kms.CodeOf(err)
	if code == kms.CodeNotFound && !strings.Contains(err.Error(), "secret undelete") ||
		code == kms.CodeInvalidState && strings.Contains(err.Error(), "is destroyed") {
		return fmt.Errorf("%w. %s", err, SecretRecovery(name))
	}
	return err
}
