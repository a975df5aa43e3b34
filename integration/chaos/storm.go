package chaos

import (
	"math"
	"math/rand/v2"
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/rafttest"
)

// storm holds, drops and resets single messages, while the rest of each link works. Independent faults rarely add up
// to anything, so a storm follows one strategy, and draws its own rates.
type storm struct {
	*rand.Rand
	strategy     string
	calls        bool    // Lockstep's own calls are hit too, and not only Raft's
	topples      bool    // each leader is muted soon after its election
	risk         float64 // how much the strategy hits
	resets       float64 // the share of faults that reset a call
	shortestHold time.Duration

	phaseEnd time.Time
	choices  map[choice]int // what was drawn for the present phase

	leader              string
	term                uint64
	muteFrom, muteUntil time.Time
	muteFate            rafttest.Fate
}

// choice names something that a storm draws once and then keeps.
type choice struct {
	purpose, from, to, kind string
	response                bool
	term                    uint64
}

// The strategies of a storm.
const (
	acrossTerms = "across-terms" // nodes learn of a term by one kind of request, and get one kind of message late
	oneInbox    = "one-inbox"    // for a while, one node misses some kinds of messages
	byKind      = "by-kind"      // for a while, some kinds of messages fail on some links
	evenRisk    = "even-risk"    // every message has the same small risk
)

const longestHold = 3 * time.Second

// beginStorm begins the storm that the step's amount selects. It lasts until the step "calm", or until all faults end.
func beginStorm(r *run, _ *node, seed int) error {
	rng := newRand(uint64(seed), 9)
	s := &storm{Rand: rng, choices: map[choice]int{},
		strategy: pick(rng, acrossTerms, acrossTerms, acrossTerms, oneInbox, byKind, byKind, evenRisk),
		calls:    rng.IntN(3) == 0, topples: rng.IntN(4) > 0,
		risk: pick(rng, 0.1, 0.2, 0.4), resets: pick(rng, 0.1, 0.4),
		shortestHold: pick[time.Duration](rng, 20, 300, 1000, 1000) * time.Millisecond}
	r.tracef("storm: %s, calls %v, topples %v, risk %v, resets %v, holds from %v", s.strategy, s.calls, s.topples,
		s.risk, s.resets, s.shortestHold)
	r.world.(Simulation).Messages(s.fate)
	return nil
}

func calm(r *run, _ *node, _ int) error {
	r.world.(Simulation).Messages(nil)
	return nil
}

// fate implements rafttest.Faults.
func (s *storm) fate(m rafttest.Message) rafttest.Fate {
	if m.Call && !s.calls {
		return rafttest.Fate{}
	}
	if s.topples && s.isMuted(m) {
		return s.muteFate
	}
	if s.strategy == acrossTerms {
		return s.acrossTerms(m)
	}
	if time.Now().After(s.phaseEnd) {
		clear(s.choices)
		s.phaseEnd = time.Now().Add(s.between(300*time.Millisecond, 3*time.Second))
	}
	hit := false
	switch s.strategy {
	case oneInbox:
		isVictim := s.choose(choice{purpose: "victim", to: m.To}, 3) == 0
		hit = isVictim && s.choose(choice{to: m.To, kind: m.Kind, response: m.Response}, 2) == 0
	case byKind:
		hit = s.choose(choice{from: m.From, to: m.To, kind: m.Kind, response: m.Response}, 100) < int(100*s.risk)
	case evenRisk:
		hit = s.Float64() < s.risk/4
	}
	if !hit {
		return rafttest.Fate{}
	}
	return s.fault()
}

// isMuted reports whether m is one of the requests that a leader cannot send for a while. Most of a storm's time is
// thus spent in elections.
func (s *storm) isMuted(m rafttest.Message) bool {
	leads := !m.Response && (m.Kind == rafttest.Heartbeat || m.Kind == rafttest.Entries)
	now := time.Now()
	if leads && (m.Term > s.term || now.After(s.muteUntil.Add(time.Second))) {
		s.leader, s.term = m.From, m.Term
		s.muteFrom = now.Add(s.between(20*time.Millisecond, time.Second))
		s.muteUntil = s.muteFrom.Add(s.between(500*time.Millisecond, 1200*time.Millisecond))
		s.muteFate = s.fault()
		s.muteFate.Hold = s.muteUntil.Sub(s.muteFrom)
		s.muteFate.Drop = s.muteFate.Drop && s.muteFate.Reset
	}
	return leads && m.From == s.leader && now.After(s.muteFrom) && now.Before(s.muteUntil)
}

// These are the choices of the strategy acrossTerms, where "" stands for none. Repeats make a choice more likely.
var (
	heralds   = []string{"", "vote", "heartbeat", "heartbeat", "entries"}
	lateKinds = []string{"", "", "vote", "vote response", "vote response", "vote response", "vote response",
		"vote response", "pre-vote response", "heartbeat", "heartbeat response", "entries", "entries response",
		"timeout-now", "snapshot", "snapshot response", "replica.term response", "replica.poll response"}
)

func (s *storm) acrossTerms(m rafttest.Message) rafttest.Fate {
	if m.Term > m.ToTerm && !m.Response && m.Kind != rafttest.PreVote {
		herald := heralds[s.choose(choice{purpose: "herald", to: m.To, term: m.Term}, len(heralds))]
		if herald != "" && herald != m.Kind {
			return s.fault()
		}
		return rafttest.Fate{}
	}
	kind := m.Kind
	if m.Response {
		kind += " response"
	}
	if kind == lateKinds[s.choose(choice{purpose: "late", to: m.To, term: m.ToTerm}, len(lateKinds))] {
		return rafttest.Fate{Hold: s.between(s.shortestHold, longestHold)}
	}
	return rafttest.Fate{}
}

// choose returns the number below n that was drawn for c.
func (s *storm) choose(c choice, n int) int {
	if _, drawn := s.choices[c]; !drawn {
		s.choices[c] = s.IntN(n)
	}
	return s.choices[c]
}

// fault draws a fate other than passing. Silent drops are rare, because Raft waits ten seconds for each.
func (s *storm) fault() rafttest.Fate {
	hold := s.between(s.shortestHold, longestHold)
	switch {
	case s.Float64() < s.resets:
		return rafttest.Fate{Reset: true, Hold: hold, Drop: s.IntN(3) > 0}
	case s.IntN(50) == 0:
		return rafttest.Fate{Drop: true}
	}
	return rafttest.Fate{Hold: hold}
}

// between draws a duration whose logarithm is evenly distributed.
func (s *storm) between(shortest, longest time.Duration) time.Duration {
	return time.Duration(float64(shortest) * math.Pow(float64(longest)/float64(shortest), s.Float64()))
}
