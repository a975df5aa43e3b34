package audit

import (
	"bytes"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/internal/platform"
)

// host runs a Log with a state file, and by default with a file and a collector.
type host struct {
	*Log
	t                   *testing.T
	options             Options
	path                string
	disk                disk
	collector           memorySink
	fsync               bool
	noFile, noCollector bool
}

func onHost(t *testing.T, name string, test func(*testing.T, *host)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			h := &host{t: t, path: filepath.Join(t.TempDir(), "audit.jsonl"),
				options: Options{Node: "node-a", RequireFile: true, StateFile: filepath.Join(t.TempDir(), "state")}}
			defer func() { h.Close() }()
			test(t, h)
		})
	})
}

func (h *host) start() {
	o := h.options
	if !h.noFile {
		s, err := OpenFile(h.path, FileOptions{Fsync: h.fsync, files: &h.disk})
		must(h.t, err)
		o.Sinks = append(o.Sinks, s)
	}
	if !h.noCollector {
		o.Sinks = append(o.Sinks, &h.collector)
	}
	var err error
	h.Log, err = New(o)
	must(h.t, err)
	synctest.Wait()
}

// calls appends n records, each of which must have the given result.
func (h *host) calls(n int, want error) {
	h.t.Helper()
	for range n {
		if err := h.Append(record("Call")); !errors.Is(err, want) {
			h.t.Errorf("got %v, want %v", err, want)
		}
		synctest.Wait()
	}
}

func (h *host) failWrites(err error) { h.disk.set(func() { h.disk.noRoom = err }) }

func (h *host) stop() { h.Close() }

// kill stops the log, and undoes what the stop wrote.
func (h *host) kill() {
	file, _ := os.ReadFile(h.path)
	state, collected := content(h.t, h.options.StateFile), h.collector.bytes()
	if h.collector.hang != nil {
		close(h.collector.hang)
	}
	h.Close()
	h.collector.text, h.collector.hang = collected, nil
	must(h.t, os.WriteFile(h.path, file, 0o600), os.WriteFile(h.options.StateFile, []byte(state), 0o600))
}

func (h *host) truncate(lines int) {
	kept := strings.SplitAfter(content(h.t, h.path), "\n")[:lines]
	must(h.t, os.WriteFile(h.path, []byte(strings.Join(kept, "")), 0o600))
}

func (h *host) collected() []entry { return entries(h.t, h.collector.bytes()) }

// lastNotice returns unconfirmedFromSeq, fromSeq and toSeq of the last notice about a sink.
func lastNotice(sink string, all []entry) (numbers [3]uint64) {
	for _, e := range all {
		if e.name == eventMissed && e.details["sink"] == sink {
			numbers = [3]uint64{e.number("unconfirmedFromSeq"), e.number("fromSeq"), e.number("toSeq")}
		}
	}
	return numbers
}

func (h *host) wantInFile(from, to uint64) {
	h.t.Helper()
	all := readTrail(h.t, h.path)
	checkTrail(h.t, "file:"+h.path, all)
	if got := lastNotice("file:"+h.path, all); got != [3]uint64{0, from, to} {
		h.t.Errorf("the file's notice is %v, want %d to %d", got, from, to)
	}
}

func (h *host) wantAtCollector(unconfirmed, from, to uint64) {
	h.t.Helper()
	checkTrail(h.t, "memory", h.collected())
	if got, want := lastNotice("memory", h.collected()), [3]uint64{unconfirmed, from, to}; got != want {
		h.t.Errorf("the collector's notice is %v, want %v", got, want)
	}
}

func TestRecordNeedsAFile(t *testing.T) {
	onHost(t, "full disk", func(t *testing.T, h *host) {
		h.start()
		h.failWrites(syscall.ENOSPC)
		h.calls(3, syscall.ENOSPC)
		if h.Healthy() == nil {
			t.Error("the log is healthy")
		}
		h.failWrites(nil)
		h.calls(1, nil) // The file is retried at once.
	})
	onHost(t, "hung disk", func(t *testing.T, h *host) {
		h.start()
		h.disk.set(func() { h.disk.hang = make(chan struct{}) })
		h.calls(3, ErrHung)
		if all := h.collected(); len(all) != 2 {
			t.Errorf("the chain grew while the log was blocked: %v", all)
		}
		close(h.disk.hang)
		synctest.Wait()
		h.calls(1, nil)
	})
	for name, require := range map[string]bool{"late file": true, "late file with the opt-out": false} {
		onHost(t, name, func(t *testing.T, h *host) {
			mounted := make(chan struct{})
			late, _ := Open("file:"+h.path, time.Second, func() (Sink, error) {
				<-mounted
				return OpenFile(h.path, FileOptions{})
			})
			h.options.Sinks, h.options.RequireFile, h.noFile = []Sink{late}, require, true
			h.start()
			h.calls(1, map[bool]error{true: errOpening}[require])
			h.SetSigner(newKey())
			if _, signed, _ := h.SignHead(); signed {
				t.Error("a head that is in no file may be anchored")
			}
			close(mounted)
			synctest.Wait()
			h.calls(1, nil)
		})
	}
	onHost(t, "replaced by a device", func(t *testing.T, h *host) {
		h.start()
		must(t, os.Remove(h.path), os.Symlink(os.DevNull, h.path))
		h.calls(2, errNotRegularFile)
	})
	onHost(t, "no regular file", func(t *testing.T, h *host) {
		h.path = os.DevNull
		h.start()
		h.failWrites(syscall.EPIPE)
		if h.calls(1, nil); h.Stats().HasFile {
			t.Error("a device counts as a file")
		}
	})
}

func TestGapsSurviveARestart(t *testing.T) {
	for how, stop := range map[string]func(*host){"stop": (*host).stop, "kill": (*host).kill} {
		stopRecords := map[string]uint64{"stop": 1}[how]
		onHost(t, how+"/full disk with the opt-out", func(t *testing.T, h *host) {
			h.options.RequireFile = false
			h.start()
			h.failWrites(syscall.ENOSPC)
			h.calls(5, nil)
			stop(h)
			h.start() // The disk is still full.
			stop(h)
			end := uint64(len(h.collected()))
			h.failWrites(nil)
			h.start()
			h.wantInFile(2, end)
			checkTrail(t, "memory", h.collected())
		})
		onHost(t, how+"/only a full file", func(t *testing.T, h *host) {
			h.noCollector = true
			h.start()
			h.failWrites(syscall.ENOSPC)
			h.calls(1, syscall.ENOSPC)
			stop(h)
			h.failWrites(nil)
			h.start()
			h.wantInFile(2, 2+3*stopRecords) // A stop also tries AuditRecordsMissed and AuditResumed.
		})
		onHost(t, how+"/collector down", func(t *testing.T, h *host) {
			h.start()
			h.collector.set(errDisk)
			h.calls(5, nil)
			stop(h)
			h.collector.set(nil)
			h.start()
			h.wantAtCollector(1, 2, 6+stopRecords)
			h.wantInFile(0, 0)
			if started := h.collected()[2]; started.details["clean"] != (how == "stop") {
				t.Error(started)
			}
		})
		onHost(t, how+"/no file", func(t *testing.T, h *host) {
			h.noFile = true
			h.start()
			h.calls(5, nil)
			stop(h)
			h.start()
			if found, _ := h.Found(); found.Seq != 6+stopRecords || found.Clean != (how == "stop") {
				t.Errorf("found %+v", found)
			}
			if how == "stop" {
				h.wantAtCollector(0, 0, 0)
			} else {
				h.wantAtCollector(1, 7, 6)
			}
		})
	}
	onHost(t, "queued batches", func(t *testing.T, h *host) {
		h.start()
		h.stop()
		h.start()
		h.collector.hang = make(chan struct{})
		h.calls(5, nil)
		h.kill()
		h.start()
		h.wantAtCollector(3, 4, 8)
	})
	onHost(t, "collector added", func(t *testing.T, h *host) {
		h.noCollector = true
		h.start()
		before := content(t, h.options.StateFile)
		if h.calls(5, nil); content(t, h.options.StateFile) != before {
			t.Error("a single file pays for the state with each batch")
		}
		h.stop()
		h.noCollector = false
		h.start()
		h.wantAtCollector(0, 1, 7)
	})
}

func TestNoticeIsSignedPromptly(t *testing.T) {
	onHost(t, "flapping collector", func(t *testing.T, h *host) {
		h.start()
		h.SetSigner(newKey())
		for range 2 {
			h.collector.set(errDisk)
			h.calls(1, nil)
			h.collector.set(nil)
			time.Sleep(retryAfter)
			h.calls(1, nil)
		}
		all := h.collected()
		want := []string{eventStarted, eventMissed, "Call", eventHead, eventMissed, "Call"}
		if !slices.Equal(names(all), want) || all[3].details["primarySink"] != "file:"+h.path {
			t.Error(all)
		}
	})
}

func TestUnusableState(t *testing.T) {
	for _, how := range []string{"missing", "damaged", "stale", "unwritable"} {
		onHost(t, how, func(t *testing.T, h *host) {
			h.start()
			path := h.options.StateFile
			old := []byte(content(t, path))
			h.calls(5, nil)
			h.stop()
			must(t, os.Remove(path))
			from := uint64(8)
			switch how {
			case "damaged":
				old[17]++
				must(t, os.WriteFile(path, old, 0o600))
			case "stale": // A release without a state file ran in between.
				from = 2
				must(t, os.WriteFile(path, old, 0o600))
			case "unwritable":
				must(t, os.Mkdir(path, 0o700))
			}
			h.start()
			h.calls(1, nil)
			h.wantInFile(0, 0)
			h.wantAtCollector(1, from, 7)
			if err := h.Stats().StateError; (err != nil) != (how == "unwritable") {
				t.Errorf("the state's error is %v", err)
			}
		})
	}
	onHost(t, "of another name", func(t *testing.T, h *host) {
		h.noFile = true
		h.start()
		h.stop()
		h.options.Node = "node-b"
		if h.start(); h.Stats().Seq != 1 {
			t.Error("the chain of node-a continues")
		}
	})
}

func TestStateDoesNotExcuseTruncation(t *testing.T) {
	for _, how := range []string{"stop", "fsync", "fsync and a full disk", "anchor", "deleted"} {
		onHost(t, how, func(t *testing.T, h *host) {
			h.fsync, h.noCollector = strings.HasPrefix(how, "fsync"), how != "fsync"
			h.start()
			h.calls(5, nil)
			kept := 5
			switch how {
			case "deleted":
				kept = 0
				h.stop()
			case "stop":
				h.stop()
			case "fsync and a full disk":
				h.failWrites(syscall.ENOSPC)
				h.calls(1, syscall.ENOSPC)
				h.failWrites(nil)
			case "anchor":
				h.SetSigner(newKey())
				_, _, err := h.SignHead()
				must(t, err)
			}
			h.kill()
			h.truncate(kept)
			h.start()
			all := readTrail(t, h.path)
			if from := lastNotice("file:"+h.path, all)[1]; from != 0 && from <= 6 || all[kept].Seq <= 6 {
				t.Errorf("the loss of record 6 is hidden: %v", all[kept:])
			}
			if found, _ := h.Found(); found.Seq != uint64(kept) {
				t.Errorf("the anchor would be compared with record %d", found.Seq)
			}
		})
	}
}

func TestPowerLossReusesNoSignedNumber(t *testing.T) {
	onHost(t, "write", func(t *testing.T, h *host) {
		var synced []string
		var mu sync.Mutex // Each sink syncs the file from its own goroutine.
		defer func(sync func(*os.File) error) { platform.Sync = sync }(platform.Sync)
		platform.Sync = func(f *os.File) error {
			if f.Name() == h.options.StateFile {
				mu.Lock()
				defer mu.Unlock()
				synced = append(synced, content(t, f.Name()))
			}
			return nil
		}
		h.start()
		h.calls(5, nil)
		h.SetSigner(newKey())
		_, err := h.updatePending(func(g *group) { g.wantHead = true }) // As at a rotation, the file is not synced.
		must(t, err)
		if synctest.Wait(); len(synced) != 2 {
			t.Fatalf("%d syncs, want one for the start and one for the head", len(synced))
		}
		h.kill()
		h.truncate(2)
		must(t, os.WriteFile(h.options.StateFile, []byte(synced[1]), 0o600))
		h.start()
		h.wantInFile(3, 7)
		h.wantAtCollector(1, 7, 7)
	})
}

func TestSyncFailureIsRemembered(t *testing.T) {
	for _, how := range []string{"fsync", "failed write", "stop"} {
		onHost(t, how, func(t *testing.T, h *host) {
			h.fsync = how == "fsync"
			h.start()
			h.SetSigner(newKey())
			h.disk.set(func() { h.disk.noSync = syscall.EIO })
			switch how {
			case "fsync":
				h.calls(1, syscall.EIO)
			case "failed write":
				h.failWrites(syscall.ENOSPC)
				h.calls(1, syscall.ENOSPC)
			case "stop":
				h.stop()
			}
			h.disk.set(func() { h.disk.noSync, h.disk.noRoom = nil, nil })
			if _, signed, _ := h.SignHead(); signed || !errors.Is(h.Stats().Sinks[0].LastError, syscall.EIO) {
				t.Errorf("signed: %v; %+v", signed, h.Stats().Sinks[0])
			}
		})
	}
}

func TestSyncReachesAFileThatWasJustMoved(t *testing.T) {
	d := &disk{}
	s, path := openSink(t, d, FileOptions{})
	must(t, write(s, "a"), os.Rename(path, path+".1"), os.WriteFile(path, nil, 0o600), s.Sync())
	if len(d.synced) != 2 {
		t.Errorf("synced %v", d.synced)
	}
}

func TestOnlyUninterruptedOutputConfirmsRecords(t *testing.T) {
	var s streamBuffer
	b := &batch{Batch: Batch{Lines: make([]byte, 1<<20)}}
	var got []uint64
	for _, batches := range []int{64, 64, 70, 1} {
		for i := range batches {
			b.lastPos.seq++
			s.add(b, i == 0)
		}
		got = append(got, s.confirmed)
	}
	if !slices.Equal(got, []uint64{0, 0, 134, 134}) {
		t.Error(got)
	}
}

func FuzzState(f *testing.F) {
	golden, err := hex.DecodeString(strings.TrimSpace(content(f, "testdata/state-v1.hex")))
	must(f, err)
	want := state{idOf("n1"), Found{Seq: 9, Hash: chain.Hash{1}, Clean: true}, nameID{3}, 4,
		[]sinkState{{idOf("stdout:"), chainPos{7, chain.Hash{2}}, 5}}}
	if _, err := decodeState(golden); err != nil || !bytes.Equal(want.encode(nil), golden) {
		f.Fatalf("the format has changed: %v", err)
	}
	for i := range golden {
		damaged := bytes.Clone(golden)
		damaged[i] ^= 2
		for _, b := range [][]byte{damaged, golden[:i]} {
			if _, err := decodeState(b); err == nil {
				f.Errorf("%x is accepted", b)
			}
		}
	}
	f.Add(golden)
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := decodeState(b); err == nil && !bytes.HasPrefix(b, s.encode(nil)) {
			t.Errorf("read as %+v", s)
		}
	})
}

func TestStartSaysWhetherRecordsMayBeLost(t *testing.T) {
	for name, c := range map[string]struct{ fsync, clean, reboot, want bool }{
		"power loss": {reboot: true, want: true}, "with fsync": {fsync: true, reboot: true},
		"crash": {want: platform.BootID() == ""}, "reboot": {clean: true, reboot: true},
	} {
		onHost(t, name, func(t *testing.T, h *host) {
			h.fsync, h.noCollector = c.fsync, true
			h.start()
			h.calls(1, nil)
			if c.clean {
				h.stop()
			} else {
				h.kill()
			}
			s, err := readState(h.options.StateFile)
			if c.reboot && s.boot == idOf(platform.BootID()) {
				s.boot = idOf("an earlier boot")
			}
			must(t, err, os.WriteFile(h.options.StateFile, s.encode(nil), 0o600))
			h.start()
			if got := strings.Contains(content(t, h.path), `"possibleLoss":true`); got != c.want {
				t.Errorf("possibleLoss is %t", got)
			}
		})
	}
}

func TestHungDataDiskBlocksNoSink(t *testing.T) {
	onHost(t, "sync", func(t *testing.T, h *host) {
		repaired := make(chan struct{})
		defer func(sync func(*os.File) error) { platform.Sync = sync }(platform.Sync)
		platform.Sync = func(f *os.File) error {
			if f.Name() == h.options.StateFile {
				<-repaired
			}
			return nil
		}
		h.options.Require = 2
		h.start()
		h.calls(3, nil)
		if err := h.Stats().StateError; !errors.Is(err, errStateHung) {
			t.Errorf("while the disk hangs: %v", err)
		}
		close(repaired)
		synctest.Wait()
		h.calls(1, nil)
		must(t, h.Stats().StateError)
	})
}

func TestSecondFileThatLosesItsNoticeKeepsItsGap(t *testing.T) {
	onHost(t, "power loss", func(t *testing.T, h *host) {
		h.options.Sinks, h.noCollector = []Sink{&h.collector}, true // The file is the second sink.
		h.start()
		h.calls(3, nil)
		h.kill()
		h.truncate(2)
		h.start()
		h.kill()
		h.truncate(3) // The collector's notice stays, and the file's is lost.
		h.start()
		if got := lastNotice("file:"+h.path, readTrail(t, h.path)); got != [3]uint64{0, 3, 7} {
			t.Errorf("the file's notice is %v, want 3 to 7", got)
		}
	})
}

// No signature will reach the notice of a torn batch, so the next notice must cover the same records.
func TestTornNoticeOfAPowerLossIsRepeated(t *testing.T) {
	onHost(t, "full disk", func(t *testing.T, h *host) {
		h.start()
		h.calls(3, nil)
		h.kill()
		h.truncate(2)
		h.failWrites(syscall.ENOSPC)
		h.start()
		h.kill()
		notice := strings.SplitAfter(string(h.collector.bytes()), "\n")[4] // The disk had room for this line.
		must(t, os.WriteFile(h.path, []byte(content(t, h.path)+notice), 0o600))
		h.wantInFile(3, 4)
		h.failWrites(nil)
		h.start()
		h.wantInFile(3, 7)
	})
}

func TestStateIsNotRewoundPastConfirmedRecords(t *testing.T) {
	onHost(t, "fsync", func(t *testing.T, h *host) {
		h.fsync = true
		h.start()
		h.calls(3, nil)
		h.state.rewind(Found{}, 0, chainPos{seq: 3})
		if s, err := readState(h.options.StateFile); err != nil || s.sinks[0].accepted.seq != 4 {
			t.Errorf("%+v, %v", s, err)
		}
	})
}

func TestRunWhoseRecordsAreAllLostLeavesAGap(t *testing.T) {
	onHost(t, "one sink", func(t *testing.T, h *host) {
		h.noCollector = true
		h.start()
		h.stop()
		h.start()
		h.calls(3, nil)
		h.kill()
		h.truncate(2)
		h.start()
		h.wantInFile(3, 3)
	})
}

func TestOnlyARecordOfTheSameChainIsInherited(t *testing.T) {
	onHost(t, "empty data directory", func(t *testing.T, h *host) {
		h.start()
		h.calls(3, nil)
		h.stop()
		must(t, os.Remove(h.options.StateFile))
		h.start()
		same, other := h.Inherited(2, readTrail(t, h.path)[1].Hash), h.Inherited(2, chain.Hash{1})
		if !same || other {
			t.Errorf("inherited: its own record %t, another chain's %t", same, other)
		}
	})
}
