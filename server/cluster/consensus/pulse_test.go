package consensus

import (
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestHeartbeatsLeaveOnTheBeatAndNeverLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, midnight := &heartbeatScheduler{gap: 100 * time.Millisecond}, time.Now()
		for _, c := range []struct {
			asked, sent, answered time.Duration // ms
			err                   error
		}{{10, 10, 11, nil}, {50, 100, 101, nil}, {170, 200, 290, nil}, {330, 330, 331, io.EOF}, {370, 370, 371, nil}} {
			time.Sleep(c.asked*time.Millisecond - time.Since(midnight))
			err := p.send(t.Context(), "a", func() error {
				if at := time.Since(midnight); at != c.sent*time.Millisecond {
					t.Errorf("asked for at %d ms, sent at %v, want %d ms", c.asked, at, c.sent)
				}
				time.Sleep((c.answered - c.sent) * time.Millisecond)
				return c.err
			})
			if err != c.err || time.Since(midnight) != c.answered*time.Millisecond {
				t.Errorf("answered at %d ms, Raft hears %v at %v", c.answered, err, time.Since(midnight))
			}
		}
	})
}
