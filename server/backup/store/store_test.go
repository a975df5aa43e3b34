package store

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// testContract checks that a store keeps the promises of its interface.
func testContract(t *testing.T, p Store) {
	t.Helper()
	ctx := t.Context()
	put := func(name, text string) error {
		return p.Put(ctx, name, func(w io.Writer) error { _, err := io.WriteString(w, text); return err }, func(r io.ReaderAt, size int64) error {
			got := make([]byte, size)
			if _, err := r.ReadAt(got, 0); err != nil && err != io.EOF || string(got) != text {
				t.Errorf("%d of %d bytes of %s can be read back, %v", len(got), len(text), name, err)
			}
			return nil
		})
	}
	names := func() string {
		t.Helper()
		all, err := p.List(ctx)
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, f := range all {
			names = append(names, f.Name)
		}
		return strings.Join(names, " ")
	}
	large := strings.Repeat("0123456789abcdef", 1<<20+7)
	for name, text := range map[string]string{"b": "two", "a": "one", "c": large} {
		if err := put(name, text); err != nil {
			t.Fatal(err)
		}
	}
	if got := names(); got != "a b c" {
		t.Errorf("there is %s", got)
	}
	if all, _ := p.List(ctx); len(all) != 3 || all[1].Size != 3 || all[2].Size != int64(len(large)) {
		t.Errorf("%+v", all)
	}
	if err := put("a", "another"); !errors.Is(err, fs.ErrExist) {
		t.Errorf("a file is replaced: %v", err)
	}
	c, err := p.Open(ctx, "c")
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(io.NewSectionReader(c, 5, c.Size()-5))
	if err != nil || string(got) != large[5:] || c.Close() != nil {
		t.Errorf("%d bytes, %v", len(got), err)
	}

	broken := errors.New("broken")
	for why, put := range map[string]func(context.Context) error{
		"what is written breaks off": func(ctx context.Context) error {
			return p.Put(ctx, "d", func(w io.Writer) error { _, err := io.WriteString(w, large); return errors.Join(err, broken) }, nil)
		},
		"what is read back is damaged": func(ctx context.Context) error {
			return p.Put(ctx, "d", func(w io.Writer) error { _, err := io.WriteString(w, "x"); return err }, func(io.ReaderAt, int64) error { return broken })
		},
		"the node stops": func(ctx context.Context) error {
			ctx, cancel := context.WithCancel(ctx)
			return p.Put(ctx, "d", func(w io.Writer) error { cancel(); _, err := io.WriteString(w, large); return err }, nil)
		},
	} {
		if err := put(ctx); !errors.Is(err, broken) && !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v", why, err)
		}
		if got := names(); got != "a b c" {
			t.Errorf("%s: there is %s", why, got)
		}
	}
	if err := p.Remove(ctx, "b"); err != nil || names() != "a c" {
		t.Errorf("%v, there is %s", err, names())
	}
	if _, err := p.Open(ctx, "b"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("what is not there: %v", err)
	}
}

func TestDirectory(t *testing.T) {
	d := Directory{Path: t.TempDir()}
	testContract(t, d)
	if info, err := os.Stat(filepath.Join(d.Path, "a")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	if _, err := (Directory{Path: filepath.Join(d.Path, "gone")}).List(t.Context()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a directory that is missing: %v", err)
	}
}

func TestMissingDirectoryErrorNamesTheBackup(t *testing.T) {
	d := Directory{Path: filepath.Join(t.TempDir(), "missing")}
	err := d.Put(t.Context(), "a.backup", nil, nil)
	if !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), filepath.Join(d.Path, "a.backup")+":") {
		t.Errorf("got %v", err)
	}
}

// TestSpareBytes checks that a disk is not filled completely, because the node's data may be on it.
func TestSpareBytes(t *testing.T) {
	d := Directory{Path: t.TempDir(), MinFreeBytes: 1 << 62}
	err := d.Put(t.Context(), "a", func(w io.Writer) error { _, err := io.Copy(w, bytes.NewReader(make([]byte, 3<<20))); return err }, nil)
	if all, _ := d.List(t.Context()); !errors.Is(err, ErrNoSpace) || len(all) != 0 {
		t.Errorf("%v, there is %v", err, all)
	}
}

// TestSweepDirectory checks that the leftovers of a killed node are removed, and nothing else.
func TestSweepDirectory(t *testing.T) {
	d := Directory{Path: t.TempDir()}
	for _, name := range []string{".mine.part-123", ".other.part-5", "mine", "mine.part-1", ".mine"} {
		if err := os.WriteFile(filepath.Join(d.Path, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.Sweep(t.Context(), func(name string) bool { return name == "mine" }); err != nil {
		t.Fatal(err)
	}
	if all, _ := d.List(t.Context()); len(all) != 4 || all[0].Name != ".mine" {
		t.Errorf("%v", all)
	}
}
