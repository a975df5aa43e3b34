package lease

import (
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/platform"
)

// machine has the three clocks of a machine, and a lease of a minute that it checks as a node does.
type machine struct {
	*Lease
	wall, monotonic, boot time.Duration
	systemCalls           int
}

func newMachine() *machine {
	m := &machine{wall: 1e18, monotonic: time.Hour, boot: 2 * time.Hour}
	boot := func() time.Duration { m.systemCalls++; return m.boot }
	bound := func() time.Duration { return time.Minute }
	m.Lease = New(func() (_, _ time.Duration) { return boot(), m.wall }, bound)
	m.CheckWith(platform.BootBoundOf(boot, func() (_, _ time.Duration) { return m.wall, m.monotonic }).Latest)
	m.Renew(m.Ask(bound), func() bool { return true })
	m.Left()
	return m
}

func (m *machine) suspend(d time.Duration) {
	m.wall += d
	m.boot += d
}

func (m *machine) run(d time.Duration) {
	m.suspend(d)
	m.monotonic += d
}

func TestLeaseEndsOverASuspension(t *testing.T) {
	for d := time.Microsecond; d < time.Hour; d *= 2 {
		m := newMachine()
		m.run(time.Microsecond)
		m.suspend(d)
		if want := max(0, time.Minute-time.Microsecond-d); m.Left() > want || m.Left() < want-time.Millisecond {
			t.Errorf("after a suspension of %v, %v are left, want %v", d, m.Left(), want)
		}
	}
}

func TestLeaseEndsAlthoughTheWallClockHidesTheSuspension(t *testing.T) {
	m := newMachine()
	m.boot += time.Hour
	m.run(10 * time.Millisecond)
	if m.Left() > 0 {
		t.Errorf("%v are left", m.Left())
	}
}

// No clock runs in a paused virtual machine. Time synchronization then steps the wall clock alone.
func TestLeaseEndsOnceTheWallClockShowsAPause(t *testing.T) {
	m := newMachine()
	sentBefore := func() Request { m.run(time.Second); return m.Ask(m.bound) }()
	m.wall += time.Minute
	if m.Renew(sentBefore, func() bool { return true }); m.Left() > 0 {
		t.Errorf("%v are left", m.Left())
	}
	m.run(time.Second)
	if m.Renew(m.Ask(m.bound), func() bool { return true }); m.Left() < 59*time.Second {
		t.Errorf("a new poll gives %v", m.Left())
	}
}

func TestLeaseIsCheckedWithFewSystemCalls(t *testing.T) {
	m := newMachine()
	for i := range 1000 {
		m.run(50 * time.Microsecond)
		if i == 500 {
			m.wall -= time.Hour
		}
		if m.Left() < 59*time.Second || m.systemCalls > 10 {
			t.Fatalf("check %d: %v are left, after %d system calls", i, m.Left(), m.systemCalls)
		}
	}
}
