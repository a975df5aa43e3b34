package text_test

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/text"
)

func TestShown(t *testing.T) {
	for raw, want := range map[string]string{
		"":                           "",
		"a\tb\r\nc\n":                "a\tb\r\nc\n",
		"Schlüssel für Müller, 鍵　の表": "Schlüssel für Müller, 鍵　の表",
		"می\u200cخواهم 👩\u200d👩\u200d👧 🏴\U000e0067\U000e007f": "می\u200cخواهم 👩\u200d👩\u200d👧 🏴\U000e0067\U000e007f",
		"\x1b]0;title\a":        `\u001b]0;title\u0007`,
		"\u009b31mred\x7f":      `\u009b31mred\u007f`,
		"user\u202enimda":       `user\u202enimda`,
		"a\u200bb\ufeffc\u00ad": `a\u200bb\ufeffc\u00ad`,
		"Deny\rAllow":           "Deny\nAllow",
		"one\u2028two":          `one\u2028two`,
		"\xff\x9b31m":           "��31m",
	} {
		if got := string(text.EscapeInvisible([]byte(raw))); got != want {
			t.Errorf("%q is shown as %q, not as %q", raw, got, want)
		}
	}
}

// FuzzShown checks that escaping JSON for display does not change its meaning.
func FuzzShown(f *testing.F) {
	f.Add("\u202e\x1b[2J\n\r\t\"\\")
	f.Fuzz(func(t *testing.T, s string) {
		document, err := json.Marshal(map[string]string{"text": s})
		if err != nil {
			t.Fatal(err)
		}
		var want, got map[string]string
		if err := json.Unmarshal(document, &want); err != nil {
			t.Fatal(err)
		}
		shown := text.EscapeInvisible(document)
		if err := json.Unmarshal(shown, &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%s became %s: %v", document, shown, err)
		}
		for _, r := range string(text.EscapeInvisible([]byte(s))) {
			if r != '\t' && r != '\n' && r != '\r' && text.IsInvisible(r) {
				t.Fatalf("%q is shown with %q", s, r)
			}
		}
	})
}
