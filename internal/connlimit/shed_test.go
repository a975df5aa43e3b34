package connlimit

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyReturningConnectionsAreShedAtALimitedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients = 4 * shedsPerSecond
		p := poolOf(new(10 * clients))
		wave := func(gap time.Duration) (shed int) {
			conns := make([]*fakeConn, clients)
			for i := range conns {
				conns[i] = new(fakeConn)
				p.Add(conns[i])
			}

			<-time.After(gap)
			for _, c := range conns {
				if p.MayShed(c) {
					shed++
				}
			}
			return shed
		}

		for i, row := range []struct {
			gap  time.Duration
			want int
		}{
			{time.Second, clients}, {time.Second, shedsPerSecond}, {time.Second, shedsPerSecond},
			{time.Minute, clients},
		} {
			if got := wave(row.gap); got != row.want {
				t.Errorf("wave %d: %d connections were shed, want %d", i, got, row.want)
			}
		}
	})
}
