package cluster

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"testing"
)

// FilesWith returns the nodes' files that contain a text: logs, audit trails and data. It applies only with TLS.
func (c *Cluster) FilesWith(tb testing.TB, text string) (found []string) {
	tb.Helper()
	files := os.DirFS(c.dir)
	err := fs.WalkDir(files, ".", func(path string, entry fs.DirEntry, err error) error {
		var raw []byte
		if err == nil && entry.Type().IsRegular() {
			raw, err = fs.ReadFile(files, path)
		}
		if bytes.Contains(raw, []byte(text)) {
			found = append(found, path)
		}
		if errors.Is(err, fs.ErrNotExist) { // The nodes still run, and remove temporary files.
			return nil
		}
		return err
	})
	if err != nil {
		tb.Fatal(err)
	}
	return found
}
