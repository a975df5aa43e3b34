package manual

import (
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
)

func (r *recorder) Fatalf(format string, args ...any) {
	r.Errorf(format, args...)
	runtime.Goexit()
}

func TestReading(t *testing.T) {
	const page = "# Page\n## A (1)\n```\n# B\n```\n### Sub\n1. Step\n   ```c++\n   x\n   ```\n## B\ntext\n## C\n## C\n"
	t.Chdir(t.TempDir())
	if err := os.WriteFile("page.md", []byte(page), 0o600); err != nil {
		t.Fatal(err)
	}

	blocks := func(tb testing.TB, path, heading string) string { return strings.Join(Blocks(tb, path, heading), "|") }
	for _, test := range []struct {
		read           func(testing.TB, string, string) string
		argument, want string
	}{
		{Section, "", page},
		{Section, "B", "text\n"},
		{Section, "A", `page.md has the heading "A" 0 times, want once`},
		{Section, "C", `page.md has the heading "C" 2 times, want once`},
		{blocks, "A (1)", "# B\n|   x\n"},
		{blocks, "Sub", "   x\n"},
		{blocks, "B", `page.md has no code block under "B", want at least one`},
		{BlockWith, "x", "   x\n"},
		{BlockWith, "text", `page.md has no code block with "text", want one`},
	} {
		var text string
		var reading sync.WaitGroup
		r := &recorder{TB: t}
		reading.Go(func() { text = test.read(r, "page.md", test.argument) })
		reading.Wait()

		if got := text + r.errors; got != test.want {
			t.Errorf("reading %q: got %q, want %q", test.argument, got, test.want)
		}
	}
}
