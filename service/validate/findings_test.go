package validate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestFindings(t *testing.T) {
	const is, length = " failed to satisfy constraint: ", "Member must have length "
	name := &Shape{Min: 2, Max: 3, Pattern: pattern(`[a-zé]+`)}
	hidden := &Shape{Min: 2, Max: 3, Pattern: pattern(`[a-z]+`), Secret: true}
	word := &Shape{Enum: []string{"One", "Two"}}
	for _, tt := range []struct {
		check func(f *Findings)
		want  string // "" for none; findings are separated by "; "
	}{
		{func(f *Findings) { f.CheckText("m", "aé", name); f.CheckText("m", "ééé", name) }, ""},
		{func(f *Findings) { f.CheckText("m", "a", name) },
			"Value 'a' at 'm'" + is + length + "greater than or equal to 2"},
		{func(f *Findings) { f.CheckText("m", "aaaa", name) }, "Value 'aaaa' at 'm'" + is + length +
			"less than or equal to 3"},
		{func(f *Findings) { f.CheckText("m", "A\n", name) },
			"Value 'A?' at 'm'" + is + "Member must satisfy regular expression pattern: [a-zé]+"},
		{func(f *Findings) { f.CheckText("m", "aa\n", name) },
			"Value 'aa?' at 'm'" + is + "Member must satisfy regular expression pattern: [a-zé]+"},
		{func(f *Findings) { f.CheckText("m", "?", hidden) },
			"Value at 'm'" + is + length + "greater than or equal to 2; Value at 'm'" + is +
				"Member must satisfy regular expression pattern: [a-z]+"},
		{func(f *Findings) { f.CheckText("m", strings.Repeat("a", 9000), name) },
			"Value '" + strings.Repeat("a", 8192) + "...' at 'm'" + is + length + "less than or equal to 3"},
		{func(f *Findings) { f.CheckText("m", "Two", word) }, ""},
		{func(f *Findings) { f.CheckText("m", "two", word) },
			"Value 'two' at 'm'" + is + "Member must satisfy enum value set: [One, Two]"},
		{func(f *Findings) { f.CheckText("m", strings.Repeat("a", 300), &Shape{}) }, ""},
		{func(f *Findings) { f.CheckNumber("m", 3, name) }, ""},
		{func(f *Findings) { f.CheckNumber("m", 1, name) },
			"Value '1' at 'm'" + is + "Member must have value greater than or equal to 2"},
		{func(f *Findings) { f.CheckNumber("m", 4, hidden) },
			"Value at 'm'" + is + "Member must have value less than or equal to 3"},
		{func(f *Findings) { f.CheckLength("m", 2, name) }, ""},
		{func(f *Findings) { f.CheckLength("m", 4, name) }, "Value at 'm'" + is + length + "less than or equal to 3"},
		{func(f *Findings) { f.checkElement("m", "aa", name) }, ""},
		{func(f *Findings) { f.checkElement("m", "a", name) }, "Value '[a]' at 'm'" + is +
			"Member must satisfy constraint: [" + length + "less than or equal to 3, " + length +
			"greater than or equal to 2, Member must satisfy regular expression pattern: [a-zé]+]"},
		{func(f *Findings) { f.checkElement("m", "x", word) }, "Value '[x]' at 'm'" + is +
			"Member must satisfy constraint: [Member must satisfy enum value set: [One, Two]]"},
		{func(f *Findings) { f.OmitValues = true; f.CheckText("m", "a", name); f.CheckNumber("m", 1, name) },
			"Value at 'm'" + is + length + "greater than or equal to 2; Value at 'm'" + is +
				"Member must have value greater than or equal to 2"},
		{func(f *Findings) { f.OmitValues = true; f.CheckText("m", "", &Shape{Forbidden: true}) },
			"Value at 'm'" + is + "Member must not be given"},
		{func(f *Findings) { f.AddMissing("m") }, "Value null at 'm'" + is + "Member must not be null"},
	} {
		var f Findings
		tt.check(&f)
		err := f.Err()
		if tt.want == "" {
			if err != nil {
				t.Errorf("found %v", err)
			}
			continue
		}
		want := fmt.Sprintf("%s: %d validation error detected: ", kms.CodeValidation, len(f.all))
		if len(f.all) > 1 {
			want = strings.Replace(want, "error", "errors", 1)
		}
		if err == nil || err.Error() != want+tt.want || len(f.all) != strings.Count(tt.want, is) {
			t.Errorf("%v\nwant %s", err, want+tt.want)
		}
	}
}

func TestFindingsAreBounded(t *testing.T) {
	var f Findings
	for i := range 2 * maxFindings {
		if f.Full() != (i >= maxFindings) {
			t.Errorf("after %d findings full is %v", i, f.Full())
		}
		f.AddMissing("m")
	}
	if !strings.Contains(f.Err().Error(), "20 validation errors detected") {
		t.Error(f.Err())
	}
}

// The AWS models write code points in Java's syntax, with five or six digits beyond the Basic Multilingual Plane.
func TestPatterns(t *testing.T) {
	p := pattern(`[\u0009\u0020-\u007E\uE000-\uFFFD\u10000-\u10FFFF]+`)
	for s, want := range map[string]bool{"a\tz": true, "\U0001F600\U0010FFFF": true, "\uE000": true, "": false, "\n": false, "a\n": false, "\u00e9": false} {
		if got := p.matches(s); got != want {
			t.Errorf("%q matches: %v", s, got)
		}
	}
}

// The length of an opaque value is measured in bytes, so that a token from an unauthenticated caller cannot exceed its
// size limit.
func TestLengthsInBytes(t *testing.T) {
	for _, name := range []string{"Token", "GrantToken", "Filter"} {
		s := Named(name)
		if err := s.CheckText("m", strings.Repeat("é", s.Max/2)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if s.CheckText("m", strings.Repeat("é", s.Max/2+1)) == nil {
			t.Errorf("%s takes more bytes than %d", name, s.Max)
		}
	}
}
