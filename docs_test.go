package lockstep_test

import (
	"io/fs"
	"os"
	"path"
	"strings"
	"testing"
)

// TestIndexLinksEveryPage checks that a reader can reach every page under docs from docs/README.md.
func TestIndexLinksEveryPage(t *testing.T) {
	docs := os.DirFS("docs")
	index, err := fs.ReadFile(docs, "README.md")
	if err != nil {
		t.Fatal(err)
	}
	err = fs.WalkDir(docs, ".", func(name string, _ fs.DirEntry, err error) error {
		if path.Ext(name) == ".md" && name != "README.md" && !strings.Contains(string(index), "]("+name+")") {
			t.Errorf("docs/README.md has no link to %s", name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
