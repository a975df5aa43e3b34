package door

import (
	"bytes"
	"math"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// waitAll moves requests to the waiting room until one is refused, and returns those that wait.
func waitAll(t *testing.T, d *Door, shares ...string) (all []*Admission) {
	t.Helper()
	for range 10_000 {
		in, err := admit(d, httptest.NewRequest("GET", "/", nil))
		if err != nil {
			t.Fatalf("beside %d waiting requests: %v", len(all), err)
		}
		if in.MoveToWaitingRoom(shares...) != nil {
			in.Release()
			return all
		}
		all = append(all, in)
	}

	t.Fatal("the waiting room has no limit")
	return nil
}

func TestNoShareFillsTheWaitingRoom(t *testing.T) {
	for name, row := range map[string]struct {
		config      Config
		least, most int // of the first issuer
	}{
		"no memory limit":  {Config{Concurrency: 1024, SpareMemory: func() int64 { return math.MaxInt64 }}, 2730, 2731},
		"120 MiB of spare": {Config{SpareMemory: func() int64 { return 120 << 20 }}, 1200, 1300},
		"no spare memory":  {Config{SpareMemory: func() int64 { return -1 }}, 40, 44},
	} {
		d := New(row.config)
		all := waitAll(t, d, "issuer")
		if len(all) < row.least || len(all) > row.most {
			t.Errorf("%s: %d logins wait, want %d to %d", name, len(all), row.least, row.most)
		}

		for _, shares := range [][]string{{"account", "account/noisy"}, {"account", "account/quiet"}, {"other"}} {
			more := waitAll(t, d, shares...)
			if len(more) == 0 {
				t.Errorf("%s: no place is left for %v", name, shares)
			}
			all = append(all, more...)
		}
		if d.Serving.InUse() > 0 {
			t.Errorf("%s: waiting requests hold %d slots", name, d.Serving.InUse())
		}

		for _, in := range all {
			if in.MoveToWaitingRoom("again") != nil {
				t.Fatalf("%s: a request that has a place may not wait again", name)
			}
			in.Release()
		}
		if w := &d.waiting; w.total != (holding{}) || len(w.byShare) > 0 || d.memory.reserved.Load() != 0 {
			t.Errorf("%s: %v and %v are still held", name, w.total, w.byShare)
		}
	}
}

func TestLargeBodiesWaitWithinBounds(t *testing.T) {
	d, waiting := New(Config{Concurrency: 1024}), 0
	for ; waiting < 100; waiting++ {
		in, err := admit(d, httptest.NewRequest("POST", "/", bytes.NewReader(make([]byte, 1<<20))))
		if err != nil {
			t.Fatalf("beside %d waiting requests: %v", waiting, err)
		}
		if in.MoveToWaitingRoom("account", "account/caller") != nil {
			break
		}
	}

	if waiting != 63 {
		t.Errorf("%d requests of 1 MiB wait, want 63", waiting)
	}
}

func TestWaitingBatchOfSmallItemsKeepsItsReservation(t *testing.T) {
	d := New(Config{Concurrency: 8, SpareMemory: func() int64 { return 100 << 20 }})
	body := strings.Repeat(`{"input":"YQ=="},`, 1000)
	in, err := admit(d, httptest.NewRequest("POST", "/", strings.NewReader(body)))
	if err != nil {
		t.Fatal(err)
	}
	defer in.Release()

	before := d.memory.reserved.Load()
	if err := in.MoveToWaitingRoom("account"); err != nil {
		t.Fatal(err)
	}
	if got := d.memory.reserved.Load(); got != before {
		t.Errorf("%d bytes are reserved while the batch waits, want %d as before", got, before)
	}
}

func TestWaitingBatchesFitAndLeaveRoomForOthers(t *testing.T) {
	for name, row := range map[string]struct {
		size, want int
		spare      int64
	}{
		"small bodies":   {size: 60 << 10, spare: 700 << 20, want: 250},
		"large bodies":   {size: 150 << 10, spare: 700 << 20, want: 250},
		"a crowded node": {size: 60 << 10, spare: 100 << 20, want: 93},
	} {
		d := New(Config{Concurrency: 1024, SpareMemory: func() int64 { return row.spare }})
		var all []*Admission
		batch := func() *Admission {
			in, err := admit(d, httptest.NewRequest("POST", "/", bytes.NewReader(make([]byte, row.size))))
			if err != nil {
				t.Fatalf("%s: beside %d waiting requests: %v", name, len(all), err)
			}
			return in
		}

		for len(all) < 250 {
			in := batch()
			if err := in.MoveToWaitingRoom("account", "account/job"); err != nil {
				if !strings.Contains(err.Error(), "memory") {
					t.Errorf("%s: got %v, want a refusal that names memory", name, err)
				}
				in.Release()
				break
			}
			all = append(all, in)
		}
		if len(all) != row.want {
			t.Errorf("%s: %d batches wait, want %d", name, len(all), row.want)
		}

		for range 20 { // of another account
			all = append(all, batch())
		}
		for _, in := range all {
			in.Release()
		}
		if got := d.memory.reserved.Load(); got != 0 {
			t.Errorf("%s: %d bytes are still reserved, want none", name, got)
		}
	}
}

func TestWaitingLeavesHalfOfOtherSlotsFree(t *testing.T) {
	d, own := New(Config{}), NewLimiter(8)
	for n := 1; n <= 5; n++ {
		in, _ := admit(d, httptest.NewRequest("GET", "/", nil))
		if err := in.MoveTo(own); err != nil {
			t.Fatal(err)
		}
		if got := in.MoveToWaitingRoom("account") == nil; got != (n <= 4) {
			t.Errorf("request %d may wait: %t", n, got)
		}
	}
}

// The slots for wait=all, for example, serve a burst as the ordinary ones do.
func TestEveryLimiterQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, own := New(Config{QueueTime: time.Second}), NewLimiter(1)
		own.Acquire()
		time.AfterFunc(time.Second/2, own.Release)

		in, _ := admit(d, httptest.NewRequest("GET", "/", nil))
		defer in.Release()
		if err := in.MoveTo(own); err != nil {
			t.Fatal(err)
		}
		if in.MoveToWaitingRoom("account") != nil || own.InUse() != 1 {
			t.Error("waiting let the request escape its limiter")
		}
	})
}
