package config

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestBaseDir(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "config.yaml")
	for _, tt := range []struct {
		setting string
		flags   map[string]string
		want    string
	}{
		{"", nil, "data"},
		{"base_dir: .", nil, filepath.Join(dir, "data")},
		{"base_dir: node", nil, filepath.Join(dir, "node", "data")},
		{"base_dir: .", map[string]string{"data-dir": "data"}, "data"},
		{"base_dir: .", map[string]string{"base-dir": "other"}, filepath.Join("other", "data")},
	} {
		text := tt.setting + "\ndata_dir: data\naudit: {file: " + file + "}"
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		var c Node
		err := c.load(file, func(string) (string, bool) { return "", false }, tt.flags)
		if err != nil || c.DataDir != tt.want || c.Audit.File != file || c.APITLS.CAFile != "" {
			t.Errorf("%+v: %q, %q, %q, %v", tt, c.DataDir, c.Audit.File, c.APITLS.CAFile, err)
		}
	}
}

func TestResolvePathGivesUpOnAHungMount(t *testing.T) {
	defer func() { evalSymlinks = filepath.EvalSymlinks }()
	synctest.Test(t, func(t *testing.T) {
		evalSymlinks = func(path string) (string, error) {
			<-t.Context().Done()
			return path, nil
		}

		began := time.Now()
		if got := resolvePath("backups"); got != "backups" || time.Since(began) != resolveTimeout {
			t.Errorf("got %q after %v, want the unchanged path after %v", got, time.Since(began), resolveTimeout)
		}
	})
}
