package auditcmd

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/verify"
)

// TestProgress checks that the bytes of a file count once, however often it is read and even if readers stop early.
func TestProgress(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	if err := os.WriteFile(path, make([]byte, 3e6), 0o600); err != nil {
		t.Fatal(err)
	}
	inputs := mustOpen(t, path).files
	if got, want := formatProgress(inputs, 0), "0.0 of 3.0 MB (0%)"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	for _, c := range []struct {
		size int64
		want string
	}{{1e6, "1.0 of 3.0 MB (33%), 1 MB/s"}, {5e5, "1.0 of 3.0 MB (33%), 1 MB/s"}, {4e6, "3.0 of 3.0 MB (100%), 2 MB/s"}} {
		r, err := inputs[0].open()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.CopyN(io.Discard, r, c.size); err != nil && err != io.EOF {
			t.Fatal(err)
		}
		r.Close()
		if got := formatProgress(inputs, 1500*time.Millisecond); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
	var b bytes.Buffer
	if showProgress(&b, inputs)(); b.Len() != 0 {
		t.Errorf("what is no terminal is told %q", b.String())
	}
}

func mustOpen(t *testing.T, args ...string) *inputs {
	t.Helper()
	in, err := openInputs(func(l *listing) error { return l.addAll(args) })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(in.close)
	return in
}

// Each entry of a directory is read, named as not read, or known to hold no records of its own.
func TestListing(t *testing.T) {
	t.Chdir(t.TempDir())
	read := []string{"a[1]/audit-1.jsonl.gz", "a[1]/audit.jsonl", "a[1]/audit.jsonl-20261126", "a[1]/audit.jsonl.2.gz",
		"b/audit.jsonl"}
	for _, name := range append([]string{"a[1]/audit.jsonl.3.xz", "b/audit.jsonl.index/copy.jsonl.gz",
		"b/audit-1.jsonl.shipped", "b/second/audit.jsonl"}, read...) {
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for _, args := range [][]string{{"."}, {"*"}, {"a[1]", "b", "b/audit.jsonl.index"}} {
		var l listing
		if err := l.addAll(args); err != nil || !slices.Equal(l.paths, read) ||
			!slices.Equal(l.skipped, []string{"a[1]/audit.jsonl.3.xz", "b/second"}) {
			t.Errorf("%q: %q, %v", args, l, err)
		}
	}
	for _, bad := range []string{"nowhere", "nowhere/*", "[", t.TempDir()} {
		if err := new(listing).addAll([]string{bad}); err == nil {
			t.Errorf("%s is accepted", bad)
		}
	}
}

// The node rotates its file between the listing and the opening, and removes everything before it is read.
func TestFilesThatChangeDuringTheCheck(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "audit.jsonl")
	var seq uint64
	var prev chain.Hash
	write := func() error {
		var line []byte
		seq++
		line, prev = chain.AppendLink([]byte(`{"additionalEventData":{"node":"n1"`), 0, seq, prev)
		return os.WriteFile(path, append(line, '\n'), 0o600)
	}
	if err := write(); err != nil {
		t.Fatal(err)
	}
	in, err := openInputs(func(l *listing) error {
		if err := l.add(dir); err != nil || seq == 4 {
			return err
		}
		return errors.Join(os.Rename(path, chain.RotatedName(path, time.Unix(int64(seq), 0))), write())
	})
	if err := errors.Join(err, os.RemoveAll(dir)); err != nil {
		t.Fatal(err)
	}
	defer in.close()
	if r, err := in.verify(verify.Options{}); err != nil || len(r.Faults()) > 0 || r.Nodes[0].Records != 4 {
		t.Errorf("%+v, %v", r, err)
	}
}
