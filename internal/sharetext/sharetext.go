// Package sharetext reads key shares as people copy them: wrapped, in groups, in capitals or quoted in a mail.
//
// It never corrects a character, and no error quotes the text. Package seal decides whether a share is valid.
package sharetext

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/internal/text"
)

// A share has Length characters: Prefix, and then characters of the alphabet.
const (
	Prefix   = "lockstep1"
	Length   = 99
	alphabet = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"
)

// isPlain looks nothing up, so that its time reveals little about a valid share.
func isPlain(r rune) bool { return ('a' <= r && r <= 'z') || ('0' <= r && r <= '9') }

func inAlphabet(r rune) bool { return isPlain(r) && r != 'b' && r != 'i' && r != 'o' && r != '1' }

// isLayout reports whether a character may come from a line break, a grouping or a quotation.
func isLayout(r rune) bool {
	return !isPlain(r) && (unicode.IsSpace(r) || unicode.In(r, unicode.Cf, unicode.Pd, unicode.Pi, unicode.Pf) ||
		strings.ContainsRune("\"'`,;>=\\", r))
}

// Compact returns one share in lower case, and without its layout.
func Compact(share string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case isLayout(r):
			return -1
		case r < utf8.RuneSelf:
			return unicode.ToLower(r)
		}
		return r
	}, share)
}

// Flaw says why a compact text cannot be a share. It returns "" if only the checksum can tell.
func Flaw(share string) string {
	length := 0
	for _, r := range share {
		length++
		switch {
		case length <= len(Prefix) && r != rune(Prefix[length-1]):
			return fmt.Sprintf("character %d is wrong", length)
		case length > len(Prefix) && !inAlphabet(r):
			return fmt.Sprintf("character %d is wrong, because only letters and digits other than b, i, o and 1 "+
				"can follow the prefix", length)
		}
	}
	if length != Length {
		return "it has " + text.Count(length, "character")
	}
	return ""
}

// Number returns the number of a valid compact share, which is not secret. It returns 0 for other text.
func Number(share string) int {
	if Flaw(share) != "" {
		return 0
	}
	const at = len(Prefix) + 30 // The number is in bits 152 to 159, and a character has 5 bits.
	return strings.IndexByte(alphabet, share[at])&7<<5 | strings.IndexByte(alphabet, share[at+1])
}

// start matches a prefix, even one that is grouped or has a look-alike character. It cannot match within a share, which
// has neither "o" nor "1".
var start = regexp.MustCompile(`(?i)` + strings.Join(strings.Split(Prefix, ""), `[\s\pZ\p{Pd}]*`) +
	`|[l1i][o0]ckstep1|[l1i]ockstep[li]`)

var (
	// annotations matches comments, and the labels that commands and people put before shares.
	annotations = regexp.MustCompile(`(?m)(^|\s)(#[^\r\n]*|SHARE +#?\d+\b:?)|^[ \t>]*[Ss]hare #? ?\d\d?( of \d+)?\b:?`)
	numbered    = regexp.MustCompile(`^\s*# ?\d\d?\b`)
)

// blankAnnotations replaces each annotation with as many blanks. "#2" is no comment if a share follows it.
func blankAnnotations(text string) string {
	return annotations.ReplaceAllStringFunc(text, func(note string) string {
		end := len(note)
		if at := start.FindStringIndex(note); at != nil && numbered.MatchString(note) {
			end = at[0]
		}
		return strings.Repeat(" ", end) + note[end:]
	})
}

// HasCommentedShare reports whether Split skips part of a share because it is in a comment.
func HasCommentedShare(text string) bool {
	blanked := blankAnnotations(text)
	return slices.ContainsFunc(annotations.FindAllStringIndex(text, -1), func(at []int) bool {
		return strings.TrimSpace(blanked[at[0]:at[1]]) == "" && hasShareText(text[at[0]:at[1]])
	})
}

// shareText matches more characters of the alphabet in a row than a word or a key in mixed case has.
var shareText = regexp.MustCompile(`[` + alphabet + `]{20,}|(?i:` + Prefix + `[` + alphabet + `]{10,})`)

func hasShareText(text string) bool {
	isNotHex := func(run string) bool { return strings.Trim(run, "0123456789abcdef") != "" }
	return slices.ContainsFunc(shareText.FindAllString(text, -1), isNotHex)
}

// maxWords limits the result of Split, in case it is given a large file that holds no shares.
const maxWords = 1024

// Split returns the distinct shares in a text, in compact form. A share ends when it is long enough, or where the next
// begins. Other words are returned too, so that a damaged share is rejected instead of skipped.
func Split(text string) (distinct []string) {
	for _, word := range words(text) {
		if !slices.Contains(distinct, word) {
			distinct = append(distinct, word)
		}
		if len(distinct) > maxWords {
			break
		}
	}
	return distinct
}

func words(text string) (all []string) {
	text = start.ReplaceAllStringFunc(blankAnnotations(text), func(prefix string) string {
		return " " + Compact(prefix)
	})
	for word := range strings.FieldsFuncSeq(text, isSeparator) {
		compact, last := Compact(word), len(all)-1
		switch {
		case compact == "":
		case begins(word):
			all = append(all, compact)
		case last >= 0 && begins(all[last]) && utf8.RuneCountInString(all[last]) < Length:
			all[last] += compact
		default:
			all = append(all, word)
		}
	}
	return all
}

func isSeparator(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`,;"'`, r) }

func begins(text string) bool { return start.MatchString(text) }

// Resembles reports whether a text may be part of a share, even with a few typing errors. A secret access key is
// shorter, and addresses and sentences have more characters that no share has.
func Resembles(text string) bool {
	rest, others := strings.TrimPrefix(Compact(text), Prefix), 0
	for _, r := range rest {
		if !inAlphabet(r) {
			others++
		}
	}
	return (begins(text) || len(rest) > Length/2) && 10*others < len(rest)
}

// MayBeShare reports whether a word is likely meant as a share, however damaged it is.
func MayBeShare(word string) bool {
	return Resembles(word) || hasShareText(word) || (begins(word) && len(word) > len(Prefix))
}

// Cut splits a text after the line that ends its last share, if it has one. If that share is too short, Cut returns it
// separately as begun, with the number of characters that it lacks.
func Cut(text string) (shares, begun, rest string, lacks int) {
	found := start.FindAllStringIndex(blankAnnotations(text), -1)
	if found == nil && !Resembles(text) {
		return text, "", "", 0
	} else if found == nil {
		found = [][]int{{0}}
	}

	last := found[len(found)-1][0]
	end, lacks := last, Length
	for line := range strings.Lines(text[last:]) {
		end += len(line)
		lacks -= utf8.RuneCountInString(Compact(blankAnnotations(line)))
		if lacks <= 0 {
			return text[:end], "", text[end:], 0
		}
	}
	return text[:last], text[last:], "", lacks
}
