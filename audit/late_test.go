package audit

import (
	"errors"
	"fmt"
	"maps"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// appendOrDefer appends the record of a completed change. If that fails, it has the log write the record later.
func appendOrDefer(l *Log, id string) (eventID string, err error) {
	r := record("Change")
	r.RequestID, r.Parameters = id, []Pair{{Key: "keyId", Value: id}}
	if err = l.Append(r); err != nil {
		l.Later(*r)
		r.Parameters[0].Value = "of the next call"
	}
	return string(appendUUID(nil, r.EventID)), err
}

// TestLaterIsWrittenOnce covers changes that complete just as records can no longer be written. Their records are
// written as soon as possible: once, in order, and under their original event ids.
func TestLaterIsWrittenOnce(t *testing.T) {
	for name, resume := range map[string]func(*Log) error{
		"before a call": func(l *Log) error { return l.Append(record("Next")) },
		"when asked":    (*Log).Healthy,
		"at the stop":   func(*Log) error { return nil },
	} {
		for _, s := range []struct{ sinks, require int }{{1, 1}, {2, 1}, {2, 2}} {
			t.Run(fmt.Sprintf("%s/%d of %d", name, s.require, s.sinks), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := newRig(t, s.sinks, s.require, FileOptions{})
					must(t, r.call())
					fail := func(err error) {
						for _, d := range r.disks {
							d.set(func() { d.fail = err })
						}
					}
					fail(syscall.ENOSPC)
					ids := map[string]string{} // event ids by request id
					for i := range 3 {
						id := fmt.Sprint("change-", i)
						var err error
						if ids[id], err = appendOrDefer(r.log, id); err == nil {
							t.Fatal("it is written")
						}
						synctest.Wait()
					}
					fail(nil)
					time.Sleep(retryAfter)
					must(t, resume(r.log), r.log.Close())
					for i := range r.paths {
						var got []string
						found := map[string]string{}
						for _, e := range r.trail(i) {
							switch e.name {
							case "Change":
								got, found[e.request] = append(got, e.request), e.id
								if e.asked["keyId"] != e.request {
									t.Errorf("%s asked for %v", e.request, e.asked)
								}
							case eventStopped:
								if len(got) != 3 {
									t.Errorf("%s stands before %d of the changes", e.name, 3-len(got))
								}
							}
						}
						if fmt.Sprint(got) != "[change-0 change-1 change-2]" || !maps.Equal(found, ids) {
							t.Errorf("sink %d has %v under %v, want %v", i, got, found, ids)
						}
					}
					r.checkSound(t)
				})
			})
		}
	}
}

// TestLaterBehindAHungWrite checks that records waiting behind a hung write are written once that write ends, even if
// nothing else is appended.
func TestLaterBehindAHungWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 1, 1, FileOptions{})
		release := r.hang(0)
		if _, err := appendOrDefer(r.log, "hung"); !errors.Is(err, ErrHung) {
			t.Fatal(err)
		}
		release()
		synctest.Wait()
		must(t, r.log.Healthy())
		var ids []string
		for _, e := range r.trail(0) {
			if e.name == "Change" {
				ids = append(ids, e.id)
			}
		}
		if len(ids) != 2 || ids[0] != ids[1] { // The hung write succeeded in the end.
			t.Errorf("it stands under %v", ids)
		}
		must(t, r.log.Close())
		r.checkSound(t)
	})
}

// TestLaterIsNotWrittenInVain checks that while a required sink fails, each call is still attempted, but no attempt
// writes the deferred records to the working sink.
func TestLaterIsNotWrittenInVain(t *testing.T) {
	good, bad := &memorySink{name: "good"}, &memorySink{name: "bad"}
	l := newLog(t, 2, good, bad)
	bad.set(syscall.ENOSPC)
	if _, err := appendOrDefer(l, "late"); err == nil {
		t.Fatal("it is written")
	}
	for range 5 {
		if err := l.Append(record("Refused")); err == nil {
			t.Fatal("it is written")
		}
	}
	bad.set(nil)
	must(t, l.Healthy(), l.Append(record("Next")), l.Close())
	changes := 0
	for _, e := range entries(t, good.bytes()) {
		if e.name == "Change" {
			changes++
		}
	}
	if changes != 2 { // The change appears once from the first attempt, and once as the deferred record.
		t.Errorf("the change stands there %d times", changes)
	}
}

// TestLaterIsBounded checks that the number of deferred records is bounded, that the excess is counted, and that a
// closed log keeps none.
func TestLaterIsBounded(t *testing.T) {
	m := &memorySink{}
	l := newLog(t, 1, m)
	m.set(syscall.ENOSPC)
	if _, err := appendOrDefer(l, "first"); err == nil {
		t.Fatal("it is written")
	}
	for range maxLate + 9 {
		l.Later(*record("Change"))
	}
	m.set(nil)
	must(t, l.Healthy(), l.Append(record("Next")), l.Close())
	kept, dropped := 0, uint64(0)
	for _, e := range entries(t, m.bytes()) {
		switch e.name {
		case "Change":
			kept++
		case eventDropped:
			// The count is in one record, or in two if the log tried to write in the meantime.
			dropped += e.number("records")
		}
	}
	if kept != maxLate || dropped != 10 {
		t.Errorf("%d were kept, %d are told of", kept, dropped)
	}
	l.Later(*record("Change"))
	if all := entries(t, m.bytes()); all[len(all)-1].name != eventStopped || all[len(all)-2].name != "Next" {
		t.Errorf("the trail ends with %v", all[len(all)-2:])
	}
	checkTrail(t, m.Name(), entries(t, m.bytes()))
}
