package parallel

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

func TestMapKeepsTheOrderAndLeavesNothingRunning(t *testing.T) {
	for _, want := range []int{1, 500, 999, 1000} {
		synctest.Test(t, func(t *testing.T) { // synctest.Test fails if a goroutine is left running.
			got := 0
			items := func(yield func(int) bool) {
				for i := 0; i < 1000 && yield(i); i++ {
					if i > got+2*runtime.GOMAXPROCS(0) {
						t.Fatalf("item %d is begun before %d is taken", i, got)
					}
				}
			}
			for i := range Map(items, func(i int) int { time.Sleep(time.Duration(1 + i*7%5)); return i }) {
				if i != got {
					t.Fatalf("item %d comes in place %d", i, got)
				}
				if got++; got == want {
					break
				}
			}
			if got != want {
				t.Errorf("%d items, want %d", got, want)
			}
		})
	}
}
