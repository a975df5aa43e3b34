package fairqueue

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestAnAccountWaitsForItselfOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewCores(2)
		wait := func(account string, want bool) func() {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			leave, ok := c.Wait(ctx, account)
			if ok != want {
				t.Fatalf("%s has a turn: %v", account, ok)
			}
			return leave
		}
		first, second := wait("busy", true), wait("busy", true)
		wait("busy", false)
		wait("calm", true)()
		time.AfterFunc(time.Second, first)
		wait("busy", true)()
		second()
		synctest.Wait()
		if len(c.byAccount) != 0 {
			t.Errorf("left over: %v", c.byAccount)
		}
	})
}
