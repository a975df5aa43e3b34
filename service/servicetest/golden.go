package servicetest

import (
	"flag"
	"os"
	"strings"
	"testing"
)

var writeGolden = flag.Bool("write-golden", false, "write the texts in testdata anew")

// Golden fails the test if text differs from the contents of file. With -write-golden, it rewrites the file first.
func Golden(t *testing.T, file, text string) {
	t.Helper()
	if *writeGolden {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	kept, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	have, want := strings.Split(text, "\n"), strings.Split(string(kept), "\n")
	for len(have) > 0 && len(want) > 0 && have[0] == want[0] {
		have, want = have[1:], want[1:]
	}
	if len(have)+len(want) > 0 {
		at := strings.Count(text, "\n") + 2 - len(have)
		t.Fatalf("%s, line %d:\n%s\nwant\n%s\nIf the new text is right, run this test with -write-golden.", file, at, strings.Join(have[:min(3, len(have))], "\n"), strings.Join(want[:min(3, len(want))], "\n"))
	}
}
