package memory

import (
	"errors"
	"math"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestLimitFollowsTheCgroup(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	synctest.Test(t, func(t *testing.T) {
		type reading struct {
			limit uint64
			err   error
		}
		var cgroup atomic.Value
		var limit atomic.Int64
		cgroup.Store(reading{limit: 1000})
		follow(t.Context(), func() (uint64, error) { r := cgroup.Load().(reading); return r.limit, r.err }, limit.Swap)
		if limit.Load() != 900 {
			t.Errorf("the limit at the start is %d", limit.Load())
		}
		for _, row := range []struct {
			reading
			want int64
		}{{reading{limit: 2000}, 1800}, {reading{err: errors.New("unreadable")}, 1800},
			{reading{err: memlimit.ErrNoLimit}, math.MaxInt64}} {
			cgroup.Store(row.reading)
			<-time.After(2 * cgroupInterval)
			if synctest.Wait(); limit.Load() != row.want {
				t.Errorf("%v gives the limit %d, want %d", row.reading, limit.Load(), row.want)
			}
		}
	})
}

func TestExplicitLimitWins(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "off")
	follow(t.Context(), memlimit.Limit(1000), func(int64) int64 { t.Error("the limit was replaced"); return 0 })
}

// Memory that was freed becomes spare again, although nothing else causes a garbage collection.
func TestFullMemoryIsMeasuredAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var used atomic.Int64
		used.Store(120)
		m := newMonitor(func() Usage { return Usage{Limit: 100, Used: used.Load()} }, func() { used.Store(30) })
		if err := m.CheckGrowth(); kms.CodeOf(err) != kms.CodeThrottled || m.Refused() != 1 || m.Spare() != -20 {
			t.Fatalf("%v, with %d spare bytes", err, m.Spare())
		}
		for range 2 {
			<-time.After(maxFullAge + time.Second)
			m.Spare()
		}
		if err := m.CheckGrowth(); err != nil || m.Spare() != 70 {
			t.Errorf("%v, with %d spare bytes", err, m.Spare())
		}
		lately := m.Short()
		<-time.After(shortAfterRefusal)
		if !lately || m.Short() {
			t.Error("a refusal counts as a shortage for shortAfterRefusal, and no longer")
		}
	})
}

func TestUsageComesFromTheRuntime(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	if m := NewMonitor(); m.Usage().Limit != 0 || m.Spare() != math.MaxInt64 {
		t.Errorf("without a limit: %+v", m.Usage())
	}
	debug.SetMemoryLimit(1000 << 20)
	held := make([]byte, 100<<20)
	runtime.GC()
	if u := NewMonitor().Usage(); u.Limit != 800<<20 || u.Used < 100<<20 || u.Used > 150<<20 {
		t.Errorf("with 100 MiB of 1000 in use: %+v", u)
	}
	runtime.KeepAlive(held)
}
