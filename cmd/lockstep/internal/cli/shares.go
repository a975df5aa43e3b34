package cli

import "github.com/lockstep-kms/lockstep/internal/text"

// HasShare reports whether a text appears to contain a key share.
func HasShare(text string) bool { return sharePattern().MatchString(text) }

var sharePattern = text.Pattern(`(?i)lockstep1[0-9a-z]{60}`)
