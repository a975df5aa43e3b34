package storage

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

func wantErrorText(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestRefusedSetAsideKeepsTheState(t *testing.T) {
	for want, try := range map[string]func(*Dir) error{
		"too long": func(d *Dir) error { return d.SetAside([]byte(strings.Repeat("1", maxNodeFileSize/2+1))) },
		"already exists": func(d *Dir) error {
			must(t, makePrivate(d.AsidePath(d.NodeID())))
			return d.SetAside([]byte("1"))
		},
	} {
		path := t.TempDir()
		d, err := Open(path)
		must(t, err)
		wantErrorText(t, try(d), want)
		must(t, d.Close())
		if openDir(t, path).NodeID() != d.NodeID() {
			t.Errorf("%s: the state was set aside", want)
		}
	}
}

func TestDamagedSetAsideOrderMovesNothing(t *testing.T) {
	path := t.TempDir()
	d, err := Open(path)
	must(t, err)
	must(t, d.Close())
	order := filepath.Join(path, asideOrderFile)
	must(t, saveFile(order, Aside{NodeID: "damaged"}))
	_, err = Open(path)
	wantErrorText(t, err, "it has no node ID")
	must(t, os.Remove(order))
	if openDir(t, path).NodeID() != d.NodeID() {
		t.Error("the state was set aside")
	}
}

// A node that misreads its term could vote twice.
func TestTermOfTheWrongSizeIsCorrupt(t *testing.T) {
	l := openRig(t)
	must(t, l.Set([]byte("CurrentTerm"), make([]byte, 9)))
	_, err := l.GetUint64([]byte("CurrentTerm"))
	wantErrorText(t, err, "is not a number")
}

func TestUnreadableSnapshotMetadataIsRefused(t *testing.T) {
	_, err := encodeSnapshotHead(&raft.SnapshotMeta{Version: 1, ID: strings.Repeat("x", maxSnapshotMeta)})
	wantErrorText(t, err, "too large")
	head, err := encodeSnapshotHead(&raft.SnapshotMeta{Version: 2})
	must(t, err)
	_, err = readSnapshotHead(bytes.NewReader(head), 1<<20)
	wantErrorText(t, err, "its metadata")
}

func TestLogIndexesMustAscend(t *testing.T) {
	for _, index := range []uint64{0, 4, 7} {
		_, err := extendSpans([]span{{from: 5, to: 7}}, index)
		wantErrorText(t, err, "out of order")
	}
}

func TestDamagedBucketIsNotReadAsEmpty(t *testing.T) {
	zeros := &page{head: make([]byte, 2*pageHeaderSize), size: 2 * pageHeaderSize}
	for want, e := range map[string]element{
		"is not a bucket": {page: zeros, n: zeros.size},
		"is truncated":    {page: zeros, n: zeros.size - 1, flags: bucketFlag},
		"is not a leaf":   {page: zeros, n: zeros.size, flags: bucketFlag},
	} {
		wantErrorText(t, new(boltFile).walkBucket(e, func(element) error { return nil }), want)
	}
}
