package cli

import (
	"github.com/lockstep-kms/lockstep/internal/sharetext"
	"github.com/lockstep-kms/lockstep/internal/text"
)

// HasShare reports whether a text appears to contain a key share.
func HasShare(text string) bool { return sharePattern().MatchString(sharetext.Compact(text)) }

// HideShares replaces the key shares in a message, which may quote an argument.
func HideShares(message string) string {
	return sharePattern().ReplaceAllString(message, "[key share]")
}

var sharePattern = text.Pattern(`(?i)lockstep1([0-9a-z]{60,}|[02-9ac-hj-np-z]{40,})`)
