package index

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/audit/chain"
)

// Each word is a record whose number is also its time, and a bar begins the next file. "!" marks a power loss.
func TestCoverage(t *testing.T) {
	for _, c := range []struct {
		log  string
		q    Query
		want string
	}{
		{log: "1 2 | 3 4:AuditRecordsMissed 5 torn 6:AuditStarted 7", want: "{1 [] map[]}"},
		{log: "5 6 | 7", want: "{5 [{0 5}] map[]}"},
		{log: "5 6 | 7", q: Query{From: 6}, want: "{5 [] map[]}"},
		{log: "1 2 | 7 | 8", want: "{1 [{2 7}] map[]}"},
		{log: "1 2 torn 7:AuditRecordsMissed 8 | 9", want: "{1 [{2 7}] map[]}"},
		{log: "1 2 7:AuditRecordsMissed 8", q: Query{From: 3, To: 4}, want: "{1 [{2 7}] map[]}"},
		{log: "1 2 7:AuditRecordsMissed 8", q: Query{To: 1}, want: "{1 [] map[]}"},
		{log: "1 2 3:AuditStarted 4:AuditAnchorFound 5", want: "{1 [{2 4}] map[]}"},
		{log: "1 2 torn 4 5", want: "{1 [{1 4}] map[]}"},
		{log: "1 2 3:AuditStarted! 4", want: "{1 [{2 3}] map[]}"},
		{log: "1 2:MemberRemoved 3", want: "{1 [] map[m:2]}"},
	} {
		path := filepath.Join(t.TempDir(), "audit.jsonl")
		for i, file := range strings.Split(c.log, "|") {
			var b []byte
			for _, word := range strings.Fields(file) {
				number, name, _ := strings.Cut(word, ":")
				name, lost := strings.CutSuffix(name, "!")
				seq, torn := strconv.Atoi(number)
				start := len(b)
				b = fmt.Appendf(b, `{"eventTime":%q,"eventName":%q,"serviceEventDetails":{"member":"m","missing":1,`+
					`"possibleLoss":%t},"additionalEventData":{"node":"n"`,
					time.UnixMilli(int64(seq)).Format(time.RFC3339Nano), name, lost)
				if torn == nil {
					b, _ = chain.AppendLink(b, start, uint64(seq), chain.Hash{})
				}
				b = append(b, '\n')
			}
			if err := os.WriteFile(fmt.Sprint(path, ".", i+1), b, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		x := Open(Options{Path: path})
		c.q.All, c.q.Cover = true, true
		for range 2 { // The second search uses the cache.
			if page, err := x.Search(t.Context(), c.q); err != nil || fmt.Sprint(page.Coverage) != "&"+c.want {
				t.Errorf("%s: %v, %v, want %s", c.log, page.Coverage, err, c.want)
			}
		}
		x.Close()
	}
}

// fullDisk is a sink that fails on demand.
type fullDisk struct {
	audit.Sink
	full atomic.Bool
}

func (d *fullDisk) Write(b *audit.Batch) error {
	if d.full.Load() {
		return syscall.ENOSPC
	}
	return d.Sink.Write(b)
}

func TestSearchIsPartialWhileOnlyAnotherSinkGetsRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disks [2]fullDisk
		paths := []string{filepath.Join(t.TempDir(), "audit.jsonl"), filepath.Join(t.TempDir(), "audit.jsonl")}
		for i, path := range paths {
			file, err := audit.OpenFile(path, audit.FileOptions{})
			check(t, err)
			disks[i].Sink = file
		}
		l, err := audit.New(audit.Options{Sinks: []audit.Sink{&disks[0], &disks[1]}})
		check(t, err)
		defer l.Close()
		x := Open(Options{Path: paths[0], Behind: l.FileIsBehind})
		defer x.Close()
		for _, otherIsFull := range []bool{true, false} {
			synctest.Wait()
			disks[0].full.Store(true)
			disks[1].full.Store(otherIsFull)
			<-time.After(2 * time.Second) // Both sinks are due for a retry.
			served := l.Append(newChange(0)) == nil
			synctest.Wait()
			if page, err := x.Search(t.Context(), Query{All: true}); err != nil || served == otherIsFull ||
				page.Partial != served {
				t.Errorf("served %t, partial %t, %v", served, page.Partial, err)
			}
		}
	})
}
