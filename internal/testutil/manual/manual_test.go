package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// recorder collects the errors of a check that is expected to fail.
type recorder struct {
	testing.TB
	errors string
}

func (r *recorder) Errorf(format string, args ...any) { r.errors += fmt.Sprintf(format, args...) }

func TestCheck(t *testing.T) {
	const (
		begin = "<!-- begin generated: a -->\n"
		other = "<!-- begin generated: b -->\nkept\n" + endMarker
		stale = "before\n" + begin + "old\n" + endMarker + other
		fresh = "before\n" + begin + "\nnew\n\n" + endMarker + other
	)
	tests := map[string]struct{ page, update, wantPage, wantError string }{
		"fresh":           {fresh, "", fresh, ""},
		"stale":           {stale, "", stale, "=1 go test -run TestGeneratedPage ./internal/testutil/manual"},
		"updated":         {stale, "1", fresh, ""},
		"missing region":  {other, "1", other, "0 times"},
		"repeated region": {stale + stale, "1", stale + stale, "2 times"},
		"no end":          {begin, "1", begin, "does not end"},
		"end of another":  {begin + other, "1", begin + other, "does not end"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Setenv(updateVariable, test.update)
			path := filepath.Join(t.TempDir(), "page.md")
			if err := os.WriteFile(path, []byte(test.page), 0o600); err != nil {
				t.Fatal(err)
			}
			r := &recorder{TB: t}
			Check(r, path, "a", "new\n")
			if (r.errors == "") != (test.wantError == "") || !strings.Contains(r.errors, test.wantError) {
				t.Errorf("Check reported %q, want %q", r.errors, test.wantError)
			}
			if page, err := os.ReadFile(path); err != nil || string(page) != test.wantPage {
				t.Errorf("the page is %q (%v), want %q", page, err, test.wantPage)
			}
		})
	}
}

func TestTable(t *testing.T) {
	got := Table([]string{"name", "meaning"}, [][]string{{Code("a", "", "b"), "x|y"}})
	if want := "| name | meaning |\n|---|---|\n| `a`, `b` | x\\|y |\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
