package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

// treeFile creates a data directory whose log has nested branch pages, entries that span several pages, and free pages.
// If freelist is set, the file also has a freelist page, as third-party tools leave it.
func treeFile(t testing.TB, entriesTo uint64, freelist bool) (dir string, raw []byte) {
	t.Helper()
	d, dir := newDataDir(t)
	l := openLog(t, d.RaftDir(), LogOptions{noSync: true})
	must(t, l.SetUint64([]byte("CurrentTerm"), 42))
	must(t, l.Set([]byte("LastVoteCand"), []byte("n1")))
	must(t, l.StoreLogs(entries(1, entriesTo)))
	large := entry(entriesTo + 1)
	large.Data = bytes.Repeat([]byte("large"), 3000)
	must(t, l.StoreLog(large))
	must(t, l.StoreLogs(entries(entriesTo+2, entriesTo+300)))
	must(t, l.DeleteRange(1, 200))
	must(t, l.Close())
	must(t, d.Close())
	if freelist {
		tamper(t, d.RaftDir(), "logs", func(*bbolt.Bucket) error { return nil })
	}
	raw, err := os.ReadFile(filepath.Join(d.RaftDir(), logFile))
	must(t, err)
	return dir, raw
}

// contents returns everything that Raft can read from a log.
func contents(t testing.TB, l *LogStore) (all []any) {
	t.Helper()
	first, err := l.FirstIndex()
	must(t, err)
	last, err := l.LastIndex()
	must(t, err)
	for i := first; i <= last; i++ {
		log := new(raft.Log)
		must(t, l.GetLog(i, log))
		all = append(all, *log)
	}
	term, err := l.GetUint64([]byte("CurrentTerm"))
	must(t, err)
	vote, err := l.Get([]byte("LastVoteCand"))
	must(t, err)
	return append(all, term, string(vote))
}

// TestFlippedBitsOfEveryPage flips single bits in pages of every kind. Either startup and Fsck fail with an error that
// says what to do, or the log's contents are unchanged.
func TestFlippedBitsOfEveryPage(t *testing.T) {
	for _, freelist := range []bool{false, true} {
		dir, sound := treeFile(t, 4000, freelist)
		path := filepath.Join(dir, raftDir, logFile)
		l := openLog(t, filepath.Dir(path), LogOptions{noSync: true})
		want := contents(t, l)
		must(t, l.Close())
		must(t, os.WriteFile(path, sound, 0o600))

		size := os.Getpagesize()
		kinds, opened := map[string]int{}, map[string]int{}
		for at := 0; at < len(sound); at += size {
			kind := map[uint16]string{branchPage: "branch", leafPage: "leaf", 4: "meta",
				freelistPage: "freelist"}[nativeEndian.Uint16(sound[at+8:])]
			if nativeEndian.Uint64(sound[at:]) != uint64(at/size) {
				kind = "overflow"
			}
			again := freelist && kind != "meta" && kind != "freelist" // The first file had the same tree.
			if kinds[kind]++; kinds[kind] > 3 || again && kinds[kind] > 1 {
				continue
			}
			for bit, step := 0, 1; bit < 8*size; bit += step {
				if bit == 8*64 { // Flip every bit of the header and the first elements, then only a sample.
					step = 2039
				}
				b := sound
				b[at+bit/8] ^= 1 << (bit % 8)
				_, err := scanPages(bytes.NewReader(b), int64(len(b)), nil)
				var corrupt *CorruptError
				switch {
				case err != nil && !errors.As(err, &corrupt):
					t.Errorf("%s page at %d, bit %d: %v", kind, at, bit, err)
				case err == nil && bit%5 == 0 && opened[kind] < 5 || err != nil && bit == 17:
					// Run the full check on a sample.
					opened[kind]++
					must(t, os.WriteFile(path, b, 0o600))
					checkFlipped(t, dir, want, err != nil)
				}
				b[at+bit/8] ^= 1 << (bit % 8)
			}
		}
		for _, kind := range []string{"meta", "branch", "leaf", "overflow"} {
			if kinds[kind] < 2 || opened[kind] == 0 {
				t.Errorf("%d pages are %s, %d were opened", kinds[kind], kind, opened[kind])
			}
		}
		if freelist != (kinds["freelist"] > 0) {
			t.Errorf("pages: %v", kinds)
		}
	}
}

func checkFlipped(t *testing.T, dir string, want []any, refused bool) {
	t.Helper()
	report, err := Fsck(dir, FsckOptions{})
	must(t, err)
	l, err := OpenLog(filepath.Join(dir, raftDir), LogOptions{noSync: true, Ticks: make(chan time.Time)})
	if err != nil {
		if len(report.Problems) == 0 || !strings.Contains(err.Error(), "keep it") {
			t.Errorf("OpenLog: %v; Fsck: %q", err, report.Problems)
		}
		return
	}
	defer l.Close()
	if refused || !reflect.DeepEqual(contents(t, l), want) {
		t.Errorf("it opens without all that it had, or although it is damaged (%v)", refused)
	}
}

// TestNewestTransactionIsNotForgotten damages the meta page of the last transaction. On its own, bbolt would fall back
// to the previous transaction.
func TestNewestTransactionIsNotForgotten(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, logFile)
	for i := uint64(1); i <= 4; i++ {
		l := openLog(t, dir, LogOptions{noSync: true})
		must(t, l.StoreLog(entry(i)))
		must(t, l.Close())
		sound, err := os.ReadFile(path)
		must(t, err)
		m, err := newestMeta(bytes.NewReader(sound))
		must(t, err)
		for page := range uint64(2) {
			for bit := range 8 * metaSize {
				b := bytes.Clone(sound)
				b[int(page)*os.Getpagesize()+pageHeaderSize+bit/8] ^= 1 << (bit % 8)
				got, err := newestMeta(bytes.NewReader(b))
				if newest := page == m.txid%2; newest != (err != nil) || err == nil && got.txid != m.txid {
					t.Fatalf("bit %d of meta page %d, the last transaction is %d: %d, %v", bit, page, m.txid, got.txid, err)
				}
			}
		}
	}
}

// FuzzScanPages also checks that bbolt can walk every file that passes the scan.
func FuzzScanPages(f *testing.F) {
	for _, freelist := range []bool{false, true} {
		_, raw := treeFile(f, 300, freelist)
		f.Add(raw, uint32(0), uint64(0))
	}
	f.Fuzz(func(t *testing.T, raw []byte, at uint32, value uint64) {
		if len(raw) > 8 {
			raw = bytes.Clone(raw)
			nativeEndian.PutUint64(raw[int(at)%(len(raw)-8):], value)
		}
		_, _ = scanPages(bytes.NewReader(raw), int64(len(raw)), entryVerifier()) // must not panic or hang
		found, err := scanPages(bytes.NewReader(raw), int64(len(raw)), nil)
		if err != nil {
			return
		}
		m, err := newestMeta(bytes.NewReader(raw))
		must(t, err)
		for id := range int64(2) { // Only Check looks at the header of a meta page.
			copy(raw[id*m.pageSize:], make([]byte, pageHeaderSize))
			raw[id*m.pageSize], raw[id*m.pageSize+8] = byte(id), 4
		}
		path := filepath.Join(t.TempDir(), logFile)
		must(t, os.WriteFile(path, raw, 0o600))
		db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true, NoFreelistSync: true, Timeout: time.Second})
		must(t, err)
		defer db.Close()
		var n uint64
		must(t, db.View(func(tx *bbolt.Tx) error {
			for err := range tx.Check() {
				t.Error(err)
			}
			if b := tx.Bucket([]byte("logs")); b != nil {
				return b.ForEach(func(_, _ []byte) error { n++; return nil })
			}
			return nil
		}))
		for _, s := range found {
			n -= s.to - s.from + 1
		}
		if n != 0 {
			t.Errorf("bbolt finds %d entries more", int64(n))
		}
	})
}
