package fsm

import "slices"

// ClockID is the id of the record that holds the Clock. The record has kind KindNode, because a restore does not
// replace records of that kind.
const ClockID ID = "*clock"

// ClockLevel is the first format level at which the Clock is stored and log time can be set back.
const ClockLevel = 3

// Limits of the Clock. Durations are in ms.
const (
	// ClockStep is the interval at which the leader records the time.
	ClockStep = 5 * 60_000
	// ClockSlack is how much time may pass unobserved by a leader and still count toward a waiting period. A longer
	// interval is recorded as a Gap.
	ClockSlack = 15 * 60_000

	maxGaps = 100
)

// Clock records the intervals of time that the cluster did not observe. A date alone does not prove that a waiting
// period is over: the clocks may have jumped, or the cluster may have been down so that nobody could cancel the action.
// All times are in ms, by the voters' clocks. The record is encoded as
//
//	[seen, recovered, agreed, [[from, to]...]]
type Clock struct {
	Seen int64 // when an unsealed leader last recorded the time; 0 if there is no record yet
	// Recovered is the time of the last recovery of the cluster from a single node, or 0 if there was none. An
	// operator's review resets it to 0. A recovery can lose changes, including the cancellation of a waiting period.
	// Waiting periods that began up to this time therefore need an operator's approval.
	Recovered int64
	Agreed    int64 // an operator has approved the actions, such as deletions, that were due up to this time
	Gaps      []Gap // in the order in which they were detected
}

// Gap is an interval by which the clocks advanced while no unsealed leader observed it.
type Gap struct{ From, To int64 }

// Clock returns the state's Clock. If the record cannot be decoded, it returns a Clock in which every earlier waiting
// period needs an operator's approval to end.
func (v *View) Clock() Clock {
	e, ok := v.t.records[KindNode].Get(ClockID)
	if !ok || e.deleted() {
		return Clock{}
	}
	r := reader{data: []byte(e.body())}
	time := func() int64 { return int64(r.uint(maxTime)) }
	r.tuple(4)
	c := Clock{Seen: time(), Recovered: time(), Agreed: time()}
	for range r.array(maxGaps) {
		r.tuple(2)
		c.Gaps = append(c.Gaps, Gap{From: time(), To: time()})
	}
	if r.end() != nil {
		return Clock{Seen: e.stamp, Recovered: e.stamp + BasedAhead}
	}
	return c
}

// ClockAt is like Clock, but if there is no Clock record, it derives a Clock from other records. The parameter now is
// the current time. In the derived Clock, a waiting period that ended more than ClockSlack ago counts as unobserved.
// Recovered comes from the record that marks the start of a new log (see Began). Agreed comes from the record of an
// operator's last approval (see ReleasedID).
func (v *View) ClockAt(now int64) Clock {
	c := v.Clock()
	if c.Seen > 0 {
		return c
	}
	missed := max(0, now-ClockSlack)
	c.Gaps = []Gap{{From: missed, To: missed}}
	released, _ := v.Get(KindRestore, ReleasedID)
	if released.Stamp <= now+TimeAhead {
		c.Agreed = released.Stamp
	}
	if began, ok := v.Get(KindNode, logEpochID); ok && released.Stamp <= began.Stamp {
		c.Recovered = began.Stamp + BasedAhead
	}
	return c
}

// PutClock returns the write that stores c, and a guard that the Clock has not changed since this view.
func (v *View) PutClock(c Clock) (Write, Guard) {
	b := appendArray(nil, 4)
	for _, t := range []int64{c.Seen, c.Recovered, c.Agreed} {
		b = appendUint(b, uint64(t))
	}
	b = appendArray(b, len(c.Gaps))
	for _, g := range c.Gaps {
		b = appendUint(appendUint(appendArray(b, 2), uint64(g.From)), uint64(g.To))
	}
	revision, _ := v.Revision(KindNode, ClockID)
	return Write{Kind: KindNode, ID: ClockID, Revision: v.NextRevision(KindNode, ClockID), Body: b},
		Guard{Kind: KindNode, ID: ClockID, Revision: revision}
}

// Noted returns a copy of c that records a leader's reading of the clocks. The parameters are the time that the leader
// expected and the time that it read. If the reading is later by more than ClockSlack, the interval between the two
// times is recorded as a gap.
func (c Clock) Noted(expected, now int64) Clock {
	c.Seen, c.Agreed = now, min(c.Agreed, now)
	if now-expected <= ClockSlack {
		return c
	}
	c.Gaps = append(slices.Clone(c.Gaps), Gap{From: expected, To: now})
	if g := c.Gaps; len(g) > maxGaps { // Merge the two oldest gaps, including the time between them.
		g[1] = Gap{From: min(g[0].From, g[1].From), To: max(g[0].To, g[1].To)}
		c.Gaps = g[1:]
	}
	return c
}

// Released returns a copy of c that records an operator's approval of all actions that are due by the given time. It
// drops the gaps that end more than ClockSlack in the future, because they come from clock jumps that have since been
// corrected. The remaining gaps still extend the waiting periods that are not over.
func (c Clock) Released(now int64) Clock {
	c.Recovered, c.Agreed = 0, now
	c.Gaps = slices.DeleteFunc(slices.Clone(c.Gaps), func(g Gap) bool { return g.To > now+ClockSlack })
	for i, g := range c.Gaps {
		c.Gaps[i] = Gap{From: min(g.From, now), To: min(g.To, now)}
	}
	return c
}

// Holds reports whether the waiting period [from, until] needs an operator's approval to end. There are two such cases.
// In the first, the period began before a recovery. In the second, the period was due during or before a gap, and
// c.Agreed does not cover its due date.
func (c Clock) Holds(from, until int64) bool {
	if c.Recovered > 0 && from <= c.Recovered {
		return true
	}
	return until > c.Agreed && slices.ContainsFunc(c.Gaps, func(g Gap) bool { return until <= g.To })
}

// End returns the time at which the waiting period [from, until] is over. Gaps do not count toward the period, so each
// gap after the period's start postpones the end by the gap's length.
func (c Clock) End(from, until int64) int64 {
	for _, g := range c.Gaps {
		until += max(0, g.To-max(g.From, from))
	}
	return until
}

// Elapsed reports whether the cluster has observed the whole waiting period [from, until], to within ClockSlack. The
// caller must also check that the time returned by End has come. If there is no Clock record, Elapsed returns true.
func (c Clock) Elapsed(from, until int64) bool {
	return c.Seen == 0 || c.End(from, until) <= c.Seen+ClockSlack
}

// holdAfterRecovery records a recovery in the Clock, so that every waiting period in the state needs an operator's
// approval to end. The recorded time is the log time plus BasedAhead, because a waiting period can start that much
// later than its transaction's timestamp.
func (s *state) holdAfterRecovery() {
	if s.level < ClockLevel {
		return // No Clock is stored at this level. ClockAt derives the time of the recovery from other records.
	}
	v := s.snapshot()
	c := v.Clock()
	c.Recovered = max(c.Recovered, s.logTime+BasedAhead)
	if c.Seen == 0 {
		c.Seen = s.logTime
	}
	w, _ := v.PutClock(c)
	s.write(&w)
}

// ChangedAt returns the log time, in ms, of the last write to any record. It ignores the Clock, which is written even
// when the cluster is idle.
func (v *View) ChangedAt() (last int64) {
	for kind, table := range v.t.records {
		table.All(func(id ID, e *entry) bool {
			if Kind(kind) != KindNode || id != ClockID {
				last = max(last, e.stamp)
			}
			return true
		})
	}
	return last
}
