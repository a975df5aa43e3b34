package lease

import (
	"math/rand/v2"
	"testing"
	"time"
)

const long, short = time.Minute, time.Second

type member struct {
	*Lease
	clock, inForce time.Duration
}

func newMember() *member {
	m := &member{inForce: time.Hour}
	m.Lease = New(func() (_, _ time.Duration) { return m.clock, 1e18 + m.clock },
		func() time.Duration { return m.inForce })
	return m
}

func (m *member) ask(bound time.Duration) Request {
	m.clock++
	return m.Ask(func() time.Duration { return bound })
}

func (m *member) renew(q Request) bool { return m.Renew(q, func() bool { return true }) }

func TestWhatIsLeft(t *testing.T) {
	for name, row := range map[string]struct {
		then func(*member)
		left time.Duration
	}{
		"nothing":                  {func(*member) {}, long},
		"time passes":              {func(m *member) { m.clock += short }, long - short},
		"it expires":               {func(m *member) { m.clock += 2 * long }, 0},
		"a shorter bound in force": {func(m *member) { m.inForce = short }, short},
		"a shorter bound reported": {func(m *member) { m.ask(short) }, short - 1},
		"a longer bound reported":  {func(m *member) { m.ask(2 * long) }, long - 1},
		"a longer bound granted":   {func(m *member) { m.renew(m.ask(2 * long)) }, 2 * long},
		"sealed":                   {func(m *member) { m.renew(m.ask(0)) }, 0},
		"dropped":                  {func(m *member) { m.Drop() }, 0},
	} {
		m := newMember()
		m.renew(m.ask(long))
		row.then(m)
		if got := m.Left(); got != row.left {
			t.Errorf("%s: %v is left, want %v", name, got, row.left)
		}
	}
}

func TestVoidRequests(t *testing.T) {
	for name, meanwhile := range map[string]func(*member){
		"a drop":        func(m *member) { m.Drop() },
		"a newer lease": func(m *member) { m.renew(m.ask(long)) },
		"a shorter bound, and the old one again": func(m *member) {
			m.ask(short)
			m.ask(long)
		},
	} {
		m := newMember()
		q := m.ask(long)
		meanwhile(m)
		if m.renew(q) || !m.renew(m.ask(long)) {
			t.Errorf("%s must void earlier requests, and only those", name)
		}
	}
	m := newMember()
	if m.Renew(m.ask(long), func() bool { return false }) || m.renew(m.ask(0)) || m.Period() != (Period{}) {
		t.Error("a node that may not serve has a lease")
	}
}

func TestNoLeaseOutlastsThePromise(t *testing.T) {
	renewals := 0
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 0))
		m := newMember()
		var promise Promise
		var sent, answered []Request
		for step := range 60 {
			switch action := r.IntN(4); {
			case action == 0:
				sent = append(sent, m.ask([]time.Duration{0, short, long, long}[r.IntN(4)]))
			case action == 1 && len(sent) > 0:
				q := sent[r.IntN(len(sent))]
				promise.Note(q.Period, m.clock)
				answered = append(answered, q)
			case action == 2 && len(answered) > 0:
				if m.renew(answered[r.IntN(len(answered))]) {
					renewals++
				}
			default:
				m.clock += time.Duration(r.Int64N(int64(short)))
			}
			if left := m.Left(); left > 0 && m.clock+left > promise.End() {
				t.Fatalf("seed %d, step %d: the lease ends at %v, the promise at %v", seed, step, m.clock+left,
					promise.End())
			}
		}
	}
	if renewals < 1000 {
		t.Errorf("only %d leases were taken", renewals)
	}
}

func TestPromiseFollowsAShorterBound(t *testing.T) {
	var p Promise
	p.Note(Period{Start: 1, Bound: long}, 0)
	p.Note(Period{Start: 2, Bound: short}, 0)
	if p.End() <= short || p.End() >= 2*short {
		t.Errorf("the promise ends at %v, want %v and a margin for drift", p.End(), short)
	}
}

func TestLongestBoundLastsAsLongAsItsLeases(t *testing.T) {
	var l LongestBound
	l.Note(long, 0)
	l.Note(long, short)
	if during, after := l.Note(short, short+long), l.Note(short, short+long+1); during != long || after != short {
		t.Error(during, after)
	}
}
