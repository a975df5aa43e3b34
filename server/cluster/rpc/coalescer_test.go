package rpc

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// A run is shared only by the callers that asked before it began.
func TestCoalescer(t *testing.T) { synctest.Test(t, testCoalescer) }

func testCoalescer(t *testing.T) {
	begin, runs := make(chan struct{}), 0
	g := NewCoalescer(context.Background(), Pace{}, func(context.Context) (int, error) {
		runs++
		n := runs
		<-begin
		return n, nil
	})
	results := make(chan int, 8)
	ask := func() {
		n, _ := g.Ask(context.Background())
		results <- n
	}
	go ask()
	synctest.Wait()
	for range 5 {
		go ask()
	}
	synctest.Wait()
	begin <- struct{}{}
	if n := <-results; n != 1 {
		t.Fatalf("the first asker got run %d", n)
	}
	close(begin)
	for range 5 {
		if n := <-results; n < 2 {
			t.Fatal("a run that had begun was shared with who asked later")
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	blocked := NewCoalescer(context.Background(), Pace{}, func(context.Context) (int, error) {
		<-t.Context().Done()
		return 0, nil
	})
	if _, err := blocked.Ask(ctx); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
}

// An idle period earns no more runs than Pace.Burst allows.
func TestCoalescerKeepsItsPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pace := Pace{Gap: func(int) time.Duration { return time.Second }, Burst: 3 * time.Second}
		g := NewCoalescer(t.Context(), pace, func(context.Context) (time.Time, error) { return time.Now(), nil })
		for range 2 {
			began := time.Now()
			for run, want := range []time.Duration{0, 0, 0, 0, time.Second, 2 * time.Second} {
				if at, _ := g.Ask(t.Context()); at.Sub(began) != want {
					t.Fatalf("run %d began after %v, want %v", run, at.Sub(began), want)
				}
			}
			time.Sleep(time.Hour)
		}
	})
}
