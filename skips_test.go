package lockstep_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

// A test that checks by itself for a program or for root can pass in CI without having run.
func TestMissingRequirementsFailInCI(t *testing.T) {
	bypass := regexp.MustCompile(`exec\.LookPath\(|[eE]nv\("CI"\)|\.Skipf?\((err\)|.*(install|missing|\broot\b))|` +
		`Gete?uid\(\) == 0`)
	files := 0
	err := fs.WalkDir(os.DirFS("."), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		hidden := name != "." && strings.HasPrefix(name, ".")
		if d.IsDir() && (hidden || d.Name() == "need") {
			return fs.SkipDir
		}
		if path.Ext(name) != ".go" {
			return nil
		}
		source, err := os.ReadFile(name)
		if err != nil || !strings.Contains(string(source), `"testing"`) {
			return err
		}
		files++
		for _, found := range bypass.FindAll(source, -1) {
			t.Errorf("%s has %s: use internal/testutil/need, or give the reason if CI may skip too", name, found)
		}
		return nil
	})
	if err != nil || files < 100 {
		t.Fatalf("%d files of tests were found: %v", files, err)
	}
}
