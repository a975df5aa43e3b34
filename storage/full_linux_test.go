package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

var errNoSpace = &fs.PathError{Op: "write", Path: logFile, Err: unix.ENOSPC}

func (r *rig) failWith(err error) { r.faults.set(func() { r.faults.fail = err }) }

// pass lets time pass in a synctest bubble.
func pass(d time.Duration) { time.Sleep(d); synctest.Wait() }

func TestRaftWritesWaitForSpace(t *testing.T) {
	for _, full := range []error{errNoSpace, &fs.PathError{Op: "write", Err: unix.EDQUOT},
		fmt.Errorf("file resize error: truncate raft.db: %s", unix.EDQUOT.Error())} {
		synctest.Test(t, func(t *testing.T) {
			r := openRig(t, func(o *LogOptions) { o.Ticks, o.noSync = nil, true })
			r.Arm()
			for i, write := range []func() error{
				func() error { return r.StoreLogs(entries(1, 5)) },
				func() error { return r.DeleteRange(4, 5) },
				func() error { return r.SetUint64([]byte("CurrentTerm"), 7) },
			} {
				r.failWith(full)
				if err := r.SetNote("note", nil); !errors.Is(err, ErrDiskLow) || r.Trouble() != nil {
					t.Fatalf("a note: %v, %v", err, r.Trouble())
				}
				done := make(chan error, 1)
				go func() { done <- write() }()
				if pass(time.Minute); len(done) > 0 || !errors.Is(r.Trouble(), ErrDiskFull) {
					t.Fatalf("write %d does not wait after %v: %v", i, full, r.Trouble())
				}
				r.failWith(nil)
				must(t, <-done)
				synctest.Wait()
				if calls := r.told.all()[2*i:]; len(calls) != 2 || calls[1] != nil {
					t.Fatalf("callbacks: %v", calls)
				}
			}
			r.failWith(full)
			time.AfterFunc(time.Minute, r.Release)
			if err := r.StoreLog(entry(4)); !errors.Is(err, full) {
				t.Errorf("while stopping: %v", err)
			}
		})
	}
}

func TestFailedSyncIsNeverRetried(t *testing.T) {
	for _, failure := range []error{unix.ENOSPC, unix.EDQUOT, &fs.PathError{Op: "sync", Err: unix.ENOSPC},
		fmt.Errorf("file sync error: sync raft.db: %s", unix.ENOSPC.Error()), &fs.PathError{Op: "write", Err: unix.EIO},
	} {
		for _, first := range []error{failure, errNoSpace} {
			synctest.Test(t, func(t *testing.T) {
				r := openRig(t, func(o *LogOptions) { o.noSync = true })
				r.Arm()
				r.failWith(first)
				go r.StoreLog(entry(1))
				synctest.Wait()
				r.failWith(failure)
				pass(spaceRetry)
				r.failWith(nil)
				pass(time.Minute)
				if last, _ := r.LastIndex(); last != 0 || !errors.Is(r.SetNote("note", nil), ErrFailed) {
					t.Errorf("the store writes after %v", failure)
				}
			})
		}
	}
}

// TestRealDiskFillsUp checks the errors that bbolt really returns, and its file after the rollbacks.
func TestRealDiskFillsUp(t *testing.T) {
	need.Root(t, "mount a disk")
	synctest.Test(t, func(t *testing.T) {
		runtime.LockOSThread() // The thread, and its mounts, end with the test.
		if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
			need.Missing(t, "no mount namespace: %v", err)
		}
		dir := t.TempDir()
		must(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
		must(t, unix.Mount("none", dir, "tmpfs", 0, "size=8m"))
		defer unix.Unmount(dir, unix.MNT_DETACH)
		ballast, err := os.Create(dir + "/ballast")
		must(t, err)
		defer ballast.Close()
		waits := make(chan error, 1000)
		l := openLog(t, dir, LogOptions{
			Free:      func(string) (uint64, error) { return 1 << 40, nil }, // as under a quota
			OnTrouble: func(error) { waits <- ballast.Truncate(0) },
		})
		l.Arm()
		zeros := make([]byte, 8<<20)
		for i := uint64(1); i <= 40; i++ {
			_, _ = ballast.WriteAt(zeros, 0)
			must(t, l.StoreLog(&raft.Log{Index: i, Term: 1, Data: zeros[:i<<10]}))
			must(t, l.DeleteRange(0, i/4))
			synctest.Wait()
		}
		must(t, errors.Join(l.Trouble(), l.Close(), ballast.Truncate(0)))
		if l = openLog(t, dir, LogOptions{}); l.tail != (span{11, 40}) || len(waits) < 10 {
			t.Errorf("entries %v after %d waits", l.tail, len(waits))
		}
	})
}

func TestOperatorSealIsWrittenOnceThereIsSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, dir := newDataDir(t)
		defer d.Close()
		temporary := dir + "/" + operatorSealFile + ".tmp"
		must(t, os.Symlink("/dev/full", temporary))
		write := d.UpdateOperatorSeal(func(OperatorSeal) OperatorSeal { return OperatorSeal{Cluster: true} })
		if err := write(); !errors.Is(err, unix.ENOSPC) {
			t.Fatal(err)
		}
		pass(time.Minute)
		must(t, os.Remove(temporary))
		if pass(spaceRetry); !loadOperatorSeal(dir).Cluster {
			t.Error("a restart would forget the seal")
		}
	})
}
