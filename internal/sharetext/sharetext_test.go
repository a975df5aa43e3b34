package sharetext

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	one = Prefix + strings.Repeat("qpzry9x8gf", 9)
	two = Prefix + strings.Repeat("2tvdw0s3jn", 9)
)

func every(n, separator, share string) string {
	return regexp.MustCompile(`.{`+n+`}`).ReplaceAllString(share, "${0}"+separator)
}

func TestSplitJoinsLayouts(t *testing.T) {
	for name, layout := range map[string]func(string) string{
		"one line":    func(s string) string { return s },
		"wrapped":     func(s string) string { return every("72", "\r\n", s) + "\r\n" },
		"hyphenated":  func(s string) string { return every("40", "\u00ad-\n   ", s) },
		"groups":      func(s string) string { return every("4", " ", s) },
		"dashes":      func(s string) string { return every("5", "\u2013", s) },
		"capitals":    func(s string) string { return strings.ToUpper(s) },
		"capitalized": func(s string) string { return "L" + s[1:] },
		"quoted mail": func(s string) string { return "> " + every("60", "=\n> ", s) + "\n>\n" },
		"numbered":    func(s string) string { return "Share #2: " + s + "\n#3 is with Ann\n" },
		"listed":      func(s string) string { return "#2 (Bob) " + s + "\n" },
		"labelled":    func(s string) string { return "Share 2 of 5: " + every("60", "\n", s) + " # in the safe\n" },
	} {
		if got := Split(layout(one) + layout(two) + layout(one)); !slices.Equal(got, []string{one, two}) {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestSplitKeepsDamage(t *testing.T) {
	mistyped := "lockstepl" + one[len(Prefix):]
	got := Split(one[:98] + "\n" + two + "\nword\n" + every("60", "\n", mistyped))
	if want := []string{one[:98], two, "word", mistyped}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFlaw(t *testing.T) {
	for share, want := range map[string]string{
		one:                       "",
		one[:98]:                  "it has 98 characters",
		one[:36] + "1" + one[37:]: "character 37 is wrong",
		one[:98] + "\u212a":       "character 99 is wrong", // the Kelvin sign, whose lower case is k
		"lockstepl" + one[9:]:     "character 9 is wrong",
	} {
		if got, _, _ := strings.Cut(Flaw(Compact(share)), ","); got != want {
			t.Errorf("%s: got %q, want %q", share, got, want)
		}
	}
}

func FuzzSplit(f *testing.F) {
	f.Add(every("60", "\n", one) + two[:50])
	f.Fuzz(func(t *testing.T, text string) {
		for _, word := range Split(text) {
			Number(word)
		}
		if shares, begun, rest, _ := Cut(text); shares+begun+rest != text {
			t.Errorf("got %q, %q and %q", shares, begun, rest)
		}
	})
}

func TestResembles(t *testing.T) {
	body := strings.Repeat("qpzry9x8gf", 9)
	for text, want := range map[string]bool{
		Prefix + body:         true,
		Prefix + body[:20]:    true,
		"1ockstep1" + body:    true,
		Prefix + body + "o.":  true,
		"lockstep-1":          false,
		"lockstep1.8notesfor": false,
		"https://kms1.example.com:8200/ui/cluster/nodes/overview": false,
		"arn:aws:iam::000000000000:user/operations/first-holder1": false,
	} {
		if got := Resembles(text); got != want {
			t.Errorf("%s: got %t, want %t", text, got, want)
		}
	}
}
