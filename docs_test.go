package lockstep_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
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
	pages := 0
	err = fs.WalkDir(docs, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".md" || name == "README.md" {
			return err
		}
		pages++
		page, err := fs.ReadFile(docs, name)
		if !strings.HasPrefix(string(page), "This page has moved") && !strings.Contains(string(index), "]("+name+")") {
			t.Errorf("docs/README.md has no link to %s", name)
		}
		return err
	})
	if err != nil || pages < 20 {
		t.Fatalf("%d pages were found: %v", pages, err)
	}
}

// TestSourcesNamePagesThatExist follows the addresses of pages in messages, help, alerts, units, scripts and comments.
// An address in parentheses may name a heading after a comma, as the alerts do. Links between pages have their test in
// cmd/lockstep.
func TestSourcesNamePagesThatExist(t *testing.T) {
	address := regexp.MustCompile(`(docs/[\w/-]+\.md)(?:, ([A-Z][\w ]+)\))?`)
	found := 0
	err := fs.WalkDir(os.DirFS("."), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (name == ".git" || name == "dist" || entry.Name() == "testdata"):
			return fs.SkipDir
		case !entry.Type().IsRegular() || path.Ext(name) == ".md" || name == "lockstep": // 'go build' leaves a binary.
			return nil
		}
		source, err := os.ReadFile(name)
		for _, match := range address.FindAllStringSubmatch(string(source), -1) {
			found++
			page, err := os.ReadFile(match[1])
			if err != nil || match[2] != "" && !strings.Contains(string(page), "# "+match[2]+"\n") {
				t.Errorf("%s: nothing is at %s", name, match[0])
			}
		}
		return err
	})
	if err != nil || found < 50 {
		t.Fatalf("%d addresses were found: %v", found, err)
	}
}

// TestReadmeQuotesThePerformancePage compares each headline figure with the table row that reports it.
func TestReadmeQuotesThePerformancePage(t *testing.T) {
	find := func(name, pattern string) string {
		page, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		match := regexp.MustCompile(pattern).FindStringSubmatch(strings.Join(strings.Fields(string(page)), " "))
		if match == nil {
			t.Fatalf("%s has nothing that matches %s", name, pattern)
		}
		return match[1]
	}
	for headline, source := range map[string]string{
		`\*\*([\d,]+)\*\* encryptions per second`: `\*\*Lockstep\*\* \|(?:[^|]+\|){3} \*\*([\d,]+)\*\*`,
		`for ([\d,]+) sessions`:                   `Its ([\d,]+) sessions`,
		`\*\*none of ([\d,]+)\*\*`:                `\| None of ([\d,]+) requests`,
		`took \*\*([\d.]+ s)\*\*`:                 `\| Restore [^|]*\| ([\d.]+ s)`,
		`Restoring ([\w, ]+) keys`:                `\| Restore ([\w, ]+) keys`,
	} {
		got := find("README.md", headline)
		if want := find("docs/design/performance.md", source); got != want {
			t.Errorf("README.md says %s where docs/design/performance.md says %s", got, want)
		}
	}
}
