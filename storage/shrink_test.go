package storage

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
)

// grown is a log whose file is large and mostly free, with a model of its contents.
type grown struct {
	*LogStore
	t     *testing.T
	dir   string
	model *raft.InmemStore
	next  uint64
	steps []string // the steps of the shrink so far
}

func (g *grown) append(n int) {
	g.t.Helper()
	logs := entries(g.next, g.next+uint64(n)-1)
	must(g.t, g.StoreLogs(logs))
	must(g.t, g.model.StoreLogs(logs))
	g.next += uint64(n)
}

func (g *grown) delete(from, to uint64) {
	g.t.Helper()
	must(g.t, g.DeleteRange(from, to))
	must(g.t, g.model.DeleteRange(from, to))
}

// replace rewrites the log from the given index, as a follower does when a new leader overwrites its entries.
func (g *grown) replace(from uint64, data string) {
	g.t.Helper()
	logs := entries(from, g.next-1)
	for _, log := range logs {
		log.Term, log.Data = 99, []byte(data)
	}
	g.delete(from, g.next-1)
	must(g.t, g.StoreLogs(logs))
	must(g.t, g.model.StoreLogs(logs))
}

func (g *grown) set(value string) {
	g.t.Helper()
	must(g.t, g.Set([]byte("CurrentTerm"), []byte(value)))
	must(g.t, g.model.Set([]byte("CurrentTerm"), []byte(value)))
}

func grow(t *testing.T, change func(*LogOptions)) *grown {
	t.Helper()
	g := &grown{t: t, dir: t.TempDir(), model: raft.NewInmemStore(), next: 1}
	o := LogOptions{Ticks: make(chan time.Time)}
	if change != nil {
		change(&o)
	}
	g.LogStore = openLog(t, g.dir, o)
	large := entries(1, 100)
	for _, log := range large {
		log.Data = make([]byte, 100<<10)
	}
	must(t, g.StoreLogs(large))
	must(t, g.DeleteRange(1, 100))
	g.next = 101
	g.append(3000)
	g.set("7")
	must(t, g.SetNote("lockstep.memory", []byte("note")))
	return g
}

// compare returns an error if the store differs from the model.
func (g *grown) compare(l *LogStore) error {
	for _, bound := range []func(raft.LogStore) (uint64, error){raft.LogStore.FirstIndex, raft.LogStore.LastIndex} {
		want, _ := bound(g.model)
		if got, err := bound(l); err != nil || got != want {
			return fmt.Errorf("it ends at %d, want %d, %v", got, want, err)
		}
	}
	first, _ := g.model.FirstIndex()
	for i := first; i < g.next; i++ {
		var got, want raft.Log
		if err := errors.Join(l.GetLog(i, &got), g.model.GetLog(i, &want)); err != nil || !bytes.Equal(got.Data, want.Data) || got.Term != want.Term {
			return fmt.Errorf("entry %d: %+v, want %+v, %w", i, got, want, err)
		}
	}
	term, err := l.Get([]byte("CurrentTerm"))
	want, _ := g.model.Get([]byte("CurrentTerm"))
	if err != nil || !bytes.Equal(term, want) {
		return fmt.Errorf("the term is %q, want %q, %w", term, want, err)
	}
	if note, err := l.GetNote("lockstep.memory"); err != nil || string(note) != "note" {
		return fmt.Errorf("the note is %q, %w", note, err)
	}
	return nil
}

func (g *grown) size() int64 {
	g.t.Helper()
	info, err := os.Stat(g.path)
	must(g.t, err)
	return info.Size()
}

// If the process dies at any step of shrinking the file, the next process finds all the data, including Raft's
// concurrent writes.
func TestShrinkingDies(t *testing.T) {
	var g *grown
	busy := false
	g = grow(t, func(o *LogOptions) {
		o.onShrinkStep = func(what string) {
			if g == nil || busy {
				return
			}
			g.steps = append(g.steps, what)
			if len(g.writeLock) == 0 { // Raft is free to write.
				busy = true
				first, _ := g.model.FirstIndex()
				switch len(g.steps) {
				case 1: // Write to the range that is being copied.
					g.replace(first+500, "a leader's")
				case 2:
					g.append(700)
				case 3: // Write to the range that was already copied.
					g.replace(first+10, "another leader's")
				case 4:
					g.delete(first, first+200)
					g.set("8")
				case 5:
					g.delete(g.next-300, g.next-1)
					g.next -= 300
				default:
					g.append(10)
				}
				busy = false
			}
			left := t.TempDir()
			must(t, os.CopyFS(left, os.DirFS(g.dir)))
			l, err := OpenLog(left, LogOptions{Ticks: make(chan time.Time)})
			must(t, err)
			defer l.Close()
			if err := g.compare(l); err != nil {
				t.Fatalf("a process that dies before step %d, %s, leaves another log: %v", len(g.steps), what, err)
			}
			if files, err := os.ReadDir(left); err != nil || len(files) != 1 {
				t.Errorf("step %d, %s: after a start there are %v, %v", len(g.steps), what, files, err)
			}
		}
	})
	before := g.size()
	must(t, g.shrink())
	if after := g.size(); after > before/3 {
		t.Errorf("the file has %d bytes, and had %d", after, before)
	}
	for _, what := range []string{"copying entries", "deleting copied entries", "deleting old entries", "copying a value", "noting its age", "renaming", "syncing the directory"} {
		if !slices.Contains(g.steps, what) {
			t.Errorf("%q is not among the steps %q", what, g.steps)
		}
	}
	g.append(10)
	g.set("8")
	must(t, g.compare(g.LogStore))
	must(t, g.Close())
	again := openLog(t, g.dir, LogOptions{Ticks: make(chan time.Time)})
	must(t, g.compare(again))
}

// Raft keeps running while the file shrinks, and can restart from the result.
func TestShrinkingBesideRaft(t *testing.T) {
	g := &grown{t: t, dir: t.TempDir()}
	g.LogStore = openLog(t, g.dir, LogOptions{Ticks: make(chan time.Time)})
	snapshots, err := OpenSnapshots(t.TempDir(), 2, nil)
	must(t, err)
	conf := raft.DefaultConfig()
	conf.LocalID, conf.Logger = "a", hclog.NewNullLogger()
	conf.HeartbeatTimeout, conf.ElectionTimeout, conf.LeaderLeaseTimeout = 50*time.Millisecond, 50*time.Millisecond, 50*time.Millisecond
	conf.TrailingLogs = 100
	start := func(l *LogStore) (*raft.Raft, *raft.MockFSM) {
		must(t, CheckStart(l, snapshots))
		_, trans := raft.NewInmemTransport("a")
		machine := &raft.MockFSM{}
		node, err := raft.NewRaft(conf, machine, l, l, snapshots, trans)
		must(t, err)
		return node, machine
	}
	node, _ := start(g.LogStore)
	must(t, node.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}}}).Error())
	wait.Until(t, "it leads", func() bool { return node.State() == raft.Leader })
	stop, ended := make(chan struct{}), make(chan int)
	go func() {
		for n := 0; ; n++ {
			select {
			case <-stop:
				ended <- n
				return
			default:
			}
			if err := node.Apply(fmt.Appendf(nil, "command %d", n), 0).Error(); err != nil {
				t.Errorf("command %d: %v", n, err)
			}
			if n%200 == 199 {
				if err := node.Snapshot().Error(); err != nil {
					t.Error(err)
				}
			}
		}
	}()
	read := make(chan error)
	go func() {
		for {
			select {
			case <-stop:
				read <- nil
				return
			default:
			}
			last, err := g.LastIndex()
			if err == nil {
				err = g.Peek(last, new(raft.Log))
			}
			if err != nil {
				read <- err
				return
			}
			runtime.Gosched()
		}
	}()
	for range 10 {
		if err := g.shrink(); err != nil && !errors.Is(err, errChanged) {
			t.Error(err)
		}
	}
	close(stop)
	made := <-ended
	must(t, <-read)
	must(t, errors.Join(g.Trouble(), node.Shutdown().Error(), g.Close()))

	node, machine := start(openLog(t, g.dir, LogOptions{Ticks: make(chan time.Time)}))
	wait.Until(t, "it leads again", func() bool { return node.State() == raft.Leader })
	must(t, errors.Join(node.Barrier(0).Error(), node.Shutdown().Error()))
	if logs := machine.Logs(); len(logs) != made || string(logs[made-1]) != fmt.Sprint("command ", made-1) {
		t.Errorf("%d commands are there, and %d were made", len(logs), made)
	}
}

// Shrinking keeps the log's creation time. Only a copy made by someone else is newer.
func TestShrunkLogIsNoCopy(t *testing.T) {
	g := grow(t, nil)
	born, err := g.BirthTime()
	must(t, err)
	if born == 0 {
		t.Log("this file system does not say when a file was made")
		return
	}
	for range 2 {
		must(t, g.shrink())
		if again, err := g.BirthTime(); err != nil || again != born {
			t.Errorf("born at %d, %v, and at %d before", again, err, born)
		}
	}
	must(t, g.Close())
	left := t.TempDir()
	must(t, os.CopyFS(left, os.DirFS(g.dir)))
	if copied, err := openLog(t, left, LogOptions{Ticks: make(chan time.Time)}).BirthTime(); err != nil ||
		copied <= born {
		t.Errorf("a copy was born at %d, %v, and the log at %d", copied, err, born)
	}
}

// A failure while copying leaves the log unchanged and removes the copy.
func TestShrinkingFails(t *testing.T) {
	failing := &faults{}
	stores := 0
	g := grow(t, func(o *LogOptions) {
		o.Wrap = func(s Store) Store {
			if stores++; stores == 1 {
				return s
			}
			failing.Store = s
			return failing
		}
	})
	for name, prepare := range map[string]func(){
		"a write fails":       func() { failing.fail = errors.New("no room") },
		"an entry is damaged": func() { failing.fail, failing.get = nil, func(log *raft.Log) error { log.Data = nil; return nil } },
	} {
		prepare()
		if err := g.shrink(); err == nil {
			t.Errorf("%s: no error", name)
		}
		must(t, g.Trouble())
		g.append(1)
		must(t, g.compare(g.LogStore))
		if files, err := filepath.Glob(filepath.Join(g.dir, "*")); err != nil || len(files) != 1 {
			t.Errorf("%s: there are %v", name, files)
		}
	}
}

func TestRewriteLeavesNothingOfDeletedEntries(t *testing.T) {
	g := grow(t, nil)
	material := bytes.Repeat([]byte("deleted "), 1000)
	entry := entries(g.next, g.next)[0]
	entry.Data = material
	must(t, g.StoreLog(entry))
	must(t, g.DeleteRange(g.next, g.next))
	holds := func() bool {
		content, err := os.ReadFile(g.path)
		must(t, err)
		return bytes.Contains(content, material[:64])
	}
	before := g.size()
	if !holds() {
		t.Fatal("bbolt has overwritten the entry, so this test shows nothing")
	}
	if must(t, g.Rewrite()); holds() || g.size() > before/3 {
		t.Errorf("the file has the entry (%t), and %d of %d bytes", holds(), g.size(), before)
	}
	must(t, g.compare(g.LogStore))
}

// Entries that Raft appends between two steps of the copy are copied by the next step. They must not also count as
// changed during that step, or a log that is written steadily would be copied forever.
func TestShrinkingEndsUnderSteadyWrites(t *testing.T) {
	g := grow(t, nil)
	c := &logCopy{log: g.LogStore, path: filepath.Join(t.TempDir(), "copy")}
	var err error
	c.to, c.bolt, err = openStore(c.path, g.options)
	must(t, err)
	defer c.bolt.Close()
	for range 20 {
		g.append(5)
		all, err := c.advance()
		must(t, err)
		if all {
			return
		}
	}
	t.Fatalf("after 20 steps the copy continues at entry %d, and the log ends at %d", c.next, g.next-1)
}

func TestShrinkingDoesNotCopyADamagedValue(t *testing.T) {
	g := grow(t, nil)
	must(t, g.store.Set([]byte("CurrentTerm"), []byte("without its checksum")))
	if _, corrupt := errors.AsType[*CorruptError](g.shrink()); !corrupt {
		t.Error("the damage is not reported")
	}
}

func TestRewriteLeavesRoomForTheLog(t *testing.T) {
	const lowWater = 1 << 20
	l := openLog(t, t.TempDir(), LogOptions{Ticks: make(chan time.Time), LowWater: lowWater,
		Free: func(string) (uint64, error) { return 2 * lowWater, nil }})
	if err := l.Rewrite(); !errors.Is(err, ErrDiskLow) {
		t.Error(err)
	}
}
