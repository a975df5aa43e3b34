package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestClientCommands checks the same for every command, with fixed responses.
func TestJSONOutputHasOnlyWarningsOnStandardError(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias app")
	const reads, denies = `path "kv/data/*" { capabilities = ["read"] }`, `path "kv/data/a" { capabilities = ["deny"] }`

	for _, tt := range []struct{ line, input, warning string }{
		{"key rotate app", "", ""},
		{"key rotation list app", "", ""},
		{"key rotation retire app --before 2 --yes", "", ""},
		{"key list --usage", "", ""},
		{"policy create reads -", reads, ""},
		{"policy create denies -", reads + "\n" + denies, "overrides every other"},
		{"encrypt app --context a=\xff", "hello", "is not UTF-8"},
	} {
		code, _, said := lockstep(t, root.env, tt.input, strings.Fields(tt.line+" -o json")...)
		said = strings.Join(strings.Fields(said), " ")
		if code != 0 || !strings.Contains(said, tt.warning) || (tt.warning == "" && said != "") {
			t.Errorf("%s: got status %d and %q on standard error, want 0 and %q", tt.line, code, said, tt.warning)
		}
	}
}

// A warning that is passed to Remark would be lost with -o json.
func TestWarningsAreNotRemarks(t *testing.T) {
	t.Parallel()
	misplaced := regexp.MustCompile(`(?i)\.Remark\(\s*(fmt\.Sprintf\(\s*)?"(warning|caution).*`)

	err := filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" {
			return err
		}

		source, err := os.ReadFile(path)
		for _, call := range misplaced.FindAll(source, -1) {
			t.Errorf("%s: got %s, want Warn instead of Remark", path, call)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
