package audit

import (
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// durableLog returns a log that requires a file, as a node's does by default, with one file on each disk.
func durableLog(t *testing.T, o FileOptions, disks ...*disk) (l *Log, path string) {
	var sinks []Sink
	for _, d := range disks {
		var s *FileSink
		s, path = openSink(t, d, o)
		sinks = append(sinks, s)
	}
	l, err := New(Options{Sinks: sinks, Node: "node-a", RequireFile: true})
	must(t, err)
	t.Cleanup(func() { l.Close() })
	return l, path
}

// change makes a change as the gate does, and reports whether it was applied.
func change(l *Log) (applied bool, err error) {
	event := record("Change")
	if err := l.Intend(nil, event); err != nil {
		return false, err
	}
	return true, l.Conclude(event)
}

func (d *disk) syncs() (n int) {
	d.set(func() { n = len(d.synced) })
	return n
}

func TestChangesWaitForOneSharedSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{stuck: make(chan struct{})}
		l, _ := durableLog(t, FileOptions{}, d)
		var proposed, acknowledged atomic.Int32
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() {
				err := l.Change(nil, []*Record{record("Change")}, func() (bool, error) {
					proposed.Add(1)
					return true, nil
				})
				if err == nil {
					acknowledged.Add(1)
				}
			})
			synctest.Wait()
		}
		if proposed.Load() != 20 || acknowledged.Load() != 0 {
			t.Errorf("before the sync ends, %d changes are proposed and %d acknowledged, want 20 and 0",
				proposed.Load(), acknowledged.Load())
		}

		close(d.stuck)
		all.Wait()
		if acknowledged.Load() != 20 || d.syncs() != 2 {
			t.Errorf("got %d changes with %d syncs, want 20 with 2", acknowledged.Load(), d.syncs())
		}
	})
}

func TestBrokenSyncStopsChanges(t *testing.T) {
	for name, breakDisk := range map[string]func(*disk){
		"fails": func(d *disk) { d.noSync = errDisk },
		"hangs": func(d *disk) { d.stuck = make(chan struct{}) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := &disk{}
				l, _ := durableLog(t, FileOptions{}, d)
				d.set(func() { breakDisk(d) })
				applied, err := change(l) // A sync that fails at once may even stop this one.
				if kms.CodeOf(err) != kms.CodeAuditBlocked || strings.Contains(err.Error(), "was made") != applied {
					t.Errorf("the first change: got %v, want an error that says whether it was made (%v)", err, applied)
				}
				if applied, err := change(l); applied || kms.CodeOf(err) != kms.CodeAuditBlocked {
					t.Errorf("the second change: got applied = %v and %v, want a refusal", applied, err)
				}
				if err := l.Conclude(record("Replay")); err == nil {
					t.Error("a replay was acknowledged")
				}
				if took := timeTaken(func() { must(t, l.Append(record("Read"))) }); took != 0 {
					t.Errorf("a read waited for %v", took)
				}

				d.set(func() {
					if d.stuck != nil {
						close(d.stuck)
					}
					d.noSync = nil
				})
				synctest.Wait()
				_, err = change(l)
				must(t, err, l.SyncFailure())
			})
		})
	}
}

func TestBackgroundChangeReportsAFailedSync(t *testing.T) {
	l, _ := durableLog(t, FileOptions{}, &disk{noSync: errDisk})
	applied := false
	err := l.Change(nil, []*Record{record("Change")}, func() (bool, error) {
		applied = true
		return true, nil
	})
	want := kms.CodeAuditBlocked // The sync may fail before the proposal.
	if applied {
		want = kms.CodeOutcomeUnknown
	}
	if kms.CodeOf(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

// A failed sync can lose an intent that was written meanwhile, although the next sync succeeds.
func TestFailedSyncFailsTheChangesBehindIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := make(chan struct{}), make(chan struct{})
		d := &disk{stuck: first, noSync: errDisk}
		l, _ := durableLog(t, FileOptions{}, d)
		var all sync.WaitGroup
		for range 2 {
			all.Go(func() {
				if _, err := change(l); !errors.Is(err, errDisk) {
					t.Errorf("got %v, want the disk's error", err)
				}
			})
			synctest.Wait()
		}

		d.set(func() { d.stuck = second })
		close(first)
		synctest.Wait()
		d.set(func() { d.noSync = nil })
		close(second)
		all.Wait()
	})
}

func TestOneSyncedFileIsEnough(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hung := &disk{stuck: make(chan struct{})}
		l, _ := durableLog(t, FileOptions{}, hung, &disk{noSync: errDisk}, &disk{})
		defer close(hung.stuck)
		for range 3 {
			if took := timeTaken(func() { _, err := change(l); must(t, err) }); took != 0 {
				t.Errorf("a change waited for %v", took)
			}
			time.Sleep(defaultTimeout)
		}
	})
}

func TestChangesSurviveRotation(t *testing.T) {
	d := &disk{}
	l, path := durableLog(t, FileOptions{MaxSize: 4 << 10}, d)
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for range 5 {
				if _, err := change(l); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()

	event, before := record("Change"), d.syncs()
	must(t, l.Intend(nil, event))
	must(t, os.Rename(path, path+".1"), l.Conclude(event))
	if d.syncs() == before {
		t.Error("a change was acknowledged without a sync")
	}
}

// dirDisk is a disk on which syncing a directory fails.
type dirDisk struct {
	disk
	err error
}

func (d *dirDisk) syncDir(string) error { return d.err }

func TestOnlyADiskErrorOfTheDirectoryStopsChanges(t *testing.T) {
	for cause, stops := range map[error]bool{syscall.EACCES: false, syscall.EINVAL: false, syscall.EIO: true} {
		s, _ := openSink(t, nil, FileOptions{files: &dirDisk{err: cause}})
		l, err := New(Options{Sinks: []Sink{s}, Node: "node-a", RequireFile: true})
		must(t, err)
		if _, err := change(l); (err != nil) != stops {
			t.Errorf("%v: got %v, want an error: %t", cause, err, stops)
		}
		l.Close()
	}
}

func TestSealingDoesNotFailASyncedChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := durableLog(t, FileOptions{}, &disk{})
		for range 20 {
			sealing, event := make(chan struct{}), record("Change")
			event.Sealing = sealing
			must(t, l.Intend(nil, event))
			synctest.Wait()
			close(sealing)
			must(t, l.Conclude(event))
		}
	})
}

func TestSealingEndsTheWaitForASync(t *testing.T) {
	for name, run := range map[string]func(*Log, *Record) error{
		"a call": func(l *Log, e *Record) error { return errors.Join(l.Intend(nil, e), l.Conclude(e)) },
		"background work": func(l *Log, e *Record) error {
			return l.Change(nil, []*Record{e}, func() (bool, error) { return true, nil })
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := &disk{stuck: make(chan struct{})}
			l, _ := durableLog(t, FileOptions{}, d)
			defer close(d.stuck)
			sealing := make(chan struct{})
			time.AfterFunc(time.Millisecond, func() { close(sealing) })

			event, began := record("Change"), time.Now()
			event.Sealing = sealing
			if err := run(l, event); !errors.Is(err, ErrSealing) || time.Since(began) > time.Millisecond {
				t.Errorf("%s: got %v after %v, want ErrSealing at once", name, err, time.Since(began))
			}
		})
	}
}

func TestWhatDoesNotWaitForASync(t *testing.T) {
	d := &disk{noSync: errDisk}
	l, _ := durableLog(t, FileOptions{}, d)
	unseal := record("Unseal")
	unseal.NoSync = true
	must(t, l.Intend(nil, unseal), l.Conclude(unseal))

	s, _ := openSink(t, d, FileOptions{})
	optedOut := newLog(t, 1, s)
	defer optedOut.Close()
	if _, err := change(optedOut); err != nil || d.syncs() != 0 {
		t.Errorf("got %v and %d syncs, want neither", err, d.syncs())
	}
}

func TestBusyLogSyncsByItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{}
		l, _ := durableLog(t, FileOptions{}, d)
		read := record("Read")
		read.Parameters = []Pair{Document("policy", strings.Repeat("x", 30<<10))}
		for written := 0; written <= maxUnsyncedBytes; written += read.Size {
			must(t, l.Append(read))
		}
		synctest.Wait()
		if d.syncs() != 1 {
			t.Errorf("got %d syncs, want 1", d.syncs())
		}
	})
}
