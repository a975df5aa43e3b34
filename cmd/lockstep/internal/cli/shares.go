package cli

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// sharePrefix begins every key share. It cannot occur inside one, whose alphabet has neither o nor 1.
var sharePrefix = regexp.MustCompile(`(?i)lockstep1`)

// besideShares are comments, and the labels with which init and rekey print shares.
var besideShares = regexp.MustCompile(`(?m)(^|\s)(#[^\r\n]*|SHARE \d+\b)`)

// SplitShares returns the key shares in a text, each once. They may be separated by white space or commas, or by
// nothing, as when files without a final newline were joined. Any other word is returned too, so that a damaged share
// is refused and not skipped.
func SplitShares(text string) (all []string) {
	text = sharePrefix.ReplaceAllString(besideShares.ReplaceAllString(text, " "), " $0")
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool {
		return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) || strings.ContainsRune(`,;"'`, r)
	}) {
		if !slices.Contains(all, word) {
			all = append(all, word)
		}
		if len(all) > mostShares {
			break
		}
	}
	return all
}

// mostShares is more than a set has. It bounds the work for a file that holds something else.
const mostShares = 1024

// HasShare reports whether a text seems to hold a key share.
func HasShare(text string) bool { return likeShare.MatchString(text) }

var likeShare = regexp.MustCompile(`(?i)lockstep1[0-9a-z]{60}`)
