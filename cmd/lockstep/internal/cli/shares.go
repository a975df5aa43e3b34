package cli

import (
	"github.com/lockstep-kms/lockstep/internal/sharetext"
	"github.com/lockstep-kms/lockstep/internal/text"
)

// HasShare reports whether a text appears to contain a key share, in any layout.
func HasShare(text string) bool {
	return sharePattern().MatchString(text) || compactShare().MatchString(sharetext.Compact(text))
}

// HideShares replaces the key shares in a message, which may quote an argument.
func HideShares(message string) string {
	hidden := sharePattern().ReplaceAllString(message, "[key share]")
	if HasShare(hidden) {
		return "an argument contains a key share where none is expected"
	}
	return hidden
}

var (
	sharePattern = text.Pattern(`(?i)lockstep1([0-9a-z]{60,}|[02-9ac-hj-np-z]{40,})`)
	// Without its hyphens, a name such as lockstep-DIGEST can begin like a share, so this asks for more.
	compactShare = text.Pattern(`lockstep1([0-9a-z]{80}|[02-9ac-hj-np-z]{64})`)
)
