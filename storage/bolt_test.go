package storage

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	"pgregory.net/rapid"
)

// Release 1 keeps its log with raft-boltdb. After the same calls both files hold the same bytes, and each store reads the other's file.
func TestFileIsThatOfRelease1(t *testing.T) {
	options := &bbolt.Options{NoSync: true, NoGrowSync: true, NoFreelistSync: true}
	paged := *options
	paged.PageSize = pageSize
	rapid.Check(t, func(r *rapid.T) {
		dirs := [2]string{t.TempDir(), t.TempDir()}
		both := func(ourDir, theirDir string, do func(Store)) {
			ours, err := openBoltStore(filepath.Join(ourDir, logFile), &paged)
			must(t, err)
			defer ours.Close()
			theirs, err := raftboltdb.New(raftboltdb.Options{Path: filepath.Join(theirDir, logFile), NoSync: true, BoltOptions: options})
			must(t, err)
			defer theirs.Close()
			do(ours)
			do(theirs)
		}
		logs := make([]*raft.Log, rapid.IntRange(2, 8).Draw(r, "entries"))
		first := rapid.Uint64Range(1, 1<<62).Draw(r, "first")
		for i := range logs {
			logs[i] = &raft.Log{
				Index: first + uint64(i), Term: rapid.Uint64().Draw(r, "term"), Type: raft.LogType(rapid.IntRange(0, 5).Draw(r, "type")),
				Data: append([]byte(nil), bytes.Repeat([]byte{byte(i)}, rapid.IntRange(0, 70_000).Draw(r, "size"))...),
			}
			if rapid.Bool().Draw(r, "stamped") {
				logs[i].AppendedAt = time.Unix(0, rapid.Int64().Draw(r, "at")).UTC()
			}
		}
		gone := rapid.IntRange(1, len(logs)-1).Draw(r, "gone")
		both(dirs[0], dirs[1], func(s Store) {
			must(t, s.StoreLogs(sealEntries(logs)))
			must(t, s.DeleteRange(0, logs[gone-1].Index))
			must(t, s.Set([]byte("key"), []byte("value")))
		})
		for _, bucket := range []string{"logs", "conf"} {
			var stored [2][]string
			for i, dir := range dirs {
				tamper(t, dir, bucket, func(b *bbolt.Bucket) error {
					return b.ForEach(func(k, v []byte) error { stored[i] = append(stored[i], string(k), string(v)); return nil })
				})
			}
			if !reflect.DeepEqual(stored[0], stored[1]) {
				r.Fatalf("bucket %s differs", bucket)
			}
		}
		both(dirs[1], dirs[0], func(s Store) {
			for _, want := range logs[gone:] {
				var got raft.Log
				must(t, s.GetLog(want.Index, &got))
				if err := openEntry(want.Index, &got); err != nil || !reflect.DeepEqual(&got, want) {
					r.Fatalf("%T reads another entry %d: %v", s, want.Index, err)
				}
			}
		})
	})
}

// fill appends commands of a size one by one, as a cluster with one client does, and returns the size of the file.
func fill(t testing.TB, l *LogStore, entries, size int) int {
	data := make([]byte, size)
	for i := range entries {
		must(t, l.StoreLog(&raft.Log{Index: uint64(i + 1), Term: 2, Data: data, AppendedAt: time.Now()}))
	}
	info, err := os.Stat(l.path)
	must(t, err)
	return int(info.Size())
}

const creation = 820 // bytes of the command that creates a key

func TestSingleChangeTakesLittleOfTheFile(t *testing.T) {
	const entries = 500
	if each := fill(t, openLog(t, t.TempDir(), LogOptions{noSync: true}), entries, creation) / entries; each > 1500 {
		t.Errorf("%d bytes of file for a command of %d", each, creation)
	}
}

// BenchmarkFile opens a log of checkpoints, of single changes, or of batches.
func BenchmarkFile(b *testing.B) {
	for _, size := range []int{12, 620, creation, 5 * creation, 28 * creation} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			const entries = 2000
			dir := b.TempDir()
			l := openLog(b, dir, LogOptions{noSync: true})
			file := fill(b, l, entries, size)
			must(b, l.Close())
			b.ReportAllocs()
			for b.Loop() {
				must(b, openLog(b, dir, LogOptions{noSync: true}).Close())
			}
			b.ReportMetric(float64(file/entries), "file-B/entry")
		})
	}
}
