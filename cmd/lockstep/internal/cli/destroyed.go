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

// WithSecretRecovery adds SecretRecovery to the error for a destroyed secret or a missing version. A secret that the
// cluster does not remember is more likely to be mistyped.
func WithSecretRecovery(err error, name string) error {
	switch kms.ReasonOf(err) {
	case kms.ReasonDestroyed, kms.ReasonNoVersion:
		return fmt.Errorf("%w. %s", err, SecretRecovery(name))
	case kms.ReasonNoSecret:
		mount, _, _ := strings.Cut(name, "/")
		return fmt.Errorf("%w. Check the name with 'lockstep secret list %s'", err, text.ShellWord(mount+"/"))
	}
	return err
}
