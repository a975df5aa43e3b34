package audit

import (
	"fmt"
	"io"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

// step is one event in a rig's schedule.
type step struct {
	do   string
	sink int
	n    int
}

func (s step) String() string { return fmt.Sprintf("%s(%d,%d)", s.do, s.sink, s.n) }

var steps = []string{"call", "call", "call", "calls", "calls", "fill", "tear", "fail fsync", "hang", "slow", "forbid rename", "mend", "mend", "wait", "wait", "crash", "die", "stop", "rotate", "sign"}

// TestAnySchedule applies random faults to the sinks in random order. Each acknowledged record must be in the required
// number of sinks, no sink may have an unexplained gap, and the log must accept records again once the sinks are
// repaired.
func TestAnySchedule(t *testing.T) {
	draw := rapid.Custom(func(t *rapid.T) step {
		return step{rapid.SampledFrom(steps).Draw(t, "do"), rapid.IntRange(0, 2).Draw(t, "sink"), rapid.IntRange(1, 2500).Draw(t, "n")}
	})
	rapid.Check(t, func(rt *rapid.T) {
		sinks := rapid.IntRange(1, 3).Draw(rt, "sinks")
		require := rapid.IntRange(1, sinks).Draw(rt, "require")
		options := FileOptions{Fsync: rapid.Bool().Draw(rt, "fsync"), MaxSize: rapid.SampledFrom([]int64{0, 1, 4000}).Draw(rt, "max size")}
		schedule := rapid.SliceOfN(draw, 1, 40).Draw(rt, "schedule")
		var problems []string
		// Code in the bubble cannot stop rapid's goroutine, so it collects the problems instead.
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, sinks, require, options)
			for _, s := range schedule {
				s.sink %= sinks
				r.step(s)
			}
			r.repairAll()
			if err := r.call(); err != nil {
				problems = append(problems, fmt.Sprint("with every sink mended: ", err))
			}
			time.Sleep(retryAfter)
			if err := r.call(); err != nil {
				problems = append(problems, fmt.Sprint("with every sink mended for a second: ", err))
			}
			synctest.Wait()
			for _, s := range r.log.Stats().Sinks {
				if !s.Healthy {
					problems = append(problems, fmt.Sprintf("with every sink mended: %+v", s))
				}
			}
			must(t, r.log.Close())
			problems = append(problems, r.problems()...)
		})
		for _, p := range problems {
			rt.Errorf("%d of %d sinks, %+v: %s", require, sinks, options, p)
		}
	})
}

func (r *rig) step(s step) {
	d := r.disks[s.sink]
	switch s.do {
	case "call":
		r.call()
	case "calls":
		var all sync.WaitGroup
		ids := make([]string, s.n%20)
		for i := range ids {
			all.Go(func() {
				rec := record("Call")
				rec.RequestID = fmt.Sprintf("request-%d-%d", r.calls, i)
				if r.log.Append(rec) == nil {
					ids[i] = rec.RequestID
				}
			})
		}
		all.Wait()
		r.calls++
		r.acked = append(r.acked, slices.DeleteFunc(ids, func(id string) bool { return id == "" })...)
	case "fill":
		d.set(func() { d.fail, d.torn = syscall.ENOSPC, 0 })
	case "tear":
		d.set(func() { d.fail, d.torn = io.ErrShortWrite, s.n })
	case "fail fsync":
		d.set(func() { d.noSync = syscall.EIO })
	case "hang":
		d.set(func() {
			if d.hang == nil {
				d.hang = make(chan struct{})
			}
		})
	case "slow":
		// The delay can be long enough to count as hung.
		d.set(func() { d.slow = time.Duration(s.n) * time.Millisecond })
	case "forbid rename":
		d.set(func() { d.noMove = syscall.EACCES })
	case "mend":
		r.repair(s.sink)
	case "wait":
		time.Sleep(time.Duration(s.n) * time.Millisecond)
	case "crash", "die": // One file ends in an incomplete line, left by the write in progress.
		if s.do == "crash" {
			r.repairAll()
		}
		synctest.Wait()
		r.crash(func(i int, text string) string {
			if i == s.sink && (text == "" || text[len(text)-1] == '\n') {
				text += `{"eventVersion":"1.11"`[:s.n%23]
			}
			return text
		})
	case "stop":
		r.repairAll()
		must(r.t, r.log.Close())
		r.start()
	case "rotate":
		r.log.Reopen()
	case "sign":
		r.log.SetSigner(newKey())
		r.log.SignHead()
	}
}

// repair makes a disk work again, and waits until any hung write has ended.
func (r *rig) repair(i int) {
	d := r.disks[i]
	d.set(func() {
		if d.hang != nil {
			close(d.hang)
		}
		d.hang, d.fail, d.noSync, d.noMove, d.torn, d.slow = nil, nil, nil, nil, 0, 0
	})
	synctest.Wait()
}

func (r *rig) repairAll() {
	for i := range r.disks {
		r.repair(i)
	}
	time.Sleep(4 * time.Second) // Wait for slow writes to finish.
	synctest.Wait()
}
