package cli

import (
	"strings"

	"github.com/lockstep-kms/lockstep/internal/sharetext"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms/redact"
)

// HasShare reports whether a text appears to contain a key share, in any layout.
func HasShare(text string) bool {
	hasPrefix := strings.Contains(strings.ToLower(text), sharetext.Prefix)
	return (hasPrefix && redact.Tokens(text) != text) || compactShare().MatchString(sharetext.Compact(text))
}

// HideSecrets replaces the secrets in a message, which may quote an argument.
func HideSecrets(message string) string {
	hidden := redact.Text(message)
	if HasShare(hidden) {
		return "an argument contains a key share where none is expected"
	}
	return hidden
}

// Without its hyphens, a name such as lockstep-DIGEST can begin like a share, so this asks for more.
var compactShare = text.Pattern(`lockstep1([0-9a-z]{80}|[02-9ac-hj-np-z]{64})`)
