package fairqueue

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/lockstep-kms/lockstep/fsm"
)

// TestLanesAreInOrder checks that the longest waiter goes next, and that a waiter who gives up blocks nobody.
func TestLanesAreInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ref := NewLanes(), fsm.Ref{Kind: fsm.KindKey, ID: "k"}
		first, _ := l.Enter(t.Context(), "a", ref)
		gone, cancel := context.WithCancel(t.Context())
		var order []int
		for i := range 5 {
			ctx := t.Context()
			if i == 2 {
				ctx = gone
			}
			go func() {
				if leave, err := l.Enter(ctx, "a", ref); err == nil {
					order = append(order, i)
					leave()
				}
			}()
			synctest.Wait()
		}
		cancel()
		synctest.Wait()
		if other, err := l.Enter(t.Context(), "a", fsm.Ref{Kind: fsm.KindKey, ID: "other"}); err != nil || len(order) > 0 {
			t.Fatalf("another record waits, or %v went before their turn", order)
		} else {
			other()
		}
		first()
		synctest.Wait()
		if !slices.Equal(order, []int{0, 1, 3, 4}) || l.Busy(ref) || len(l.queues) > 0 || l.slots.total > 0 {
			t.Errorf("in the order %v; %d records are left", order, len(l.queues))
		}
	})
}
