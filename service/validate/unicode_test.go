package validate

import (
	"testing"
	"unicode"
	"unicode/utf8"
)

// The figures are those of Go 1.26, with which release 8 was built.
func TestCharactersAreThoseOfEarlierReleases(t *testing.T) {
	type census struct{ count, sum int64 }
	for name, c := range map[string]struct {
		accepts func(string) bool
		want    census
	}{
		"printable": {IsPrintable, census{148998, 15750900724}},
		"tag key":   {Named("IdentityTagKey").Pattern.matches, census{137962, 14877468888}},
		"tag value": {Named("IdentityTagValue").Pattern.matches, census{137962, 14877468888}},
	} {
		var got census
		for r := range rune(unicode.MaxRune + 1) {
			if utf8.ValidRune(r) && c.accepts(string(r)) {
				got = census{got.count + 1, got.sum + int64(r)}
			}
		}
		if got != c.want {
			t.Errorf("%s: the accepted characters have %+v, want %+v", name, got, c.want)
		}
	}
}

func TestRangesOfCodePointsIncludeUnassignedOnes(t *testing.T) {
	if !arnPattern.matches("arn:\U0002EBF0") {
		t.Error("the pattern refuses a code point in its range")
	}
}
