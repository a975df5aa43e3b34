package validate

import (
	"strings"
	"unicode"

	"golang.org/x/text/unicode/rangetable"
)

// Go's tables of letters and printable characters grow with each version of Unicode. Earlier releases have version 15,
// and could neither read nor delete a record whose name has a later character. So a later version needs a new level.
var assigned = rangetable.Assigned("15.0.0")

func isUnassigned(r rune) bool { return r > unicode.MaxLatin1 && !unicode.Is(assigned, r) }

// IsPrintable reports whether every release regards all characters of a text as printable.
func IsPrintable(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) || isUnassigned(r) })
}
