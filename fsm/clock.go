package fsm

import "slices"

// ClockID is the id of the record that holds the Clock. It is of kind node, so a restore leaves it alone.
const ClockID ID = "*clock"

// ClockLevel is the level from which the Clock is stored, and log time can be set back.
const ClockLevel = 3

// Bounds of the Clock, in ms.
const (
	// ClockStep is how often the leader notes the time.
	ClockStep = 5 * 60_000
	// ClockSlack is the longest stretch that counts as time passed although no leader measured it.
	ClockSlack = 15 * 60_000

	maxGaps = 100
)

// Clock says which stretches of time the cluster has not seen pass. A date alone does not prove that a waiting period
// is over: the clocks may have jumped, or the cluster was off and nobody could object. All times are in ms, by the
// voters' clocks. The record is
//
//	[seen, recovered, agreed, [[from, to]...]]
type Clock struct {
	Seen      int64 // when an unsealed leader last noted the time; 0: there is no record yet
	Recovered int64 // waits that began up to this time may have been cancelled in what a recovery lost; 0: none
	Agreed    int64 // a person has agreed to everything that was due up to this time
	Gaps      []Gap // in the order in which they were noticed
}

// Gap is a stretch by which the clocks went on while no unsealed leader measured it.
type Gap struct{ From, To int64 }

// Clock returns the state's Clock. A record that cannot be read holds every wait until a person releases it.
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

// ClockAt is Clock, and without that record what the state itself shows at now. A date that is more than ClockSlack ago
// was missed by the scheduler. The record of the log's beginning has the time of the last recovery, and that of the
// last release says up to when a person has agreed.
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
	if began, ok := v.Get(KindNode, beganID); ok && released.Stamp <= began.Stamp {
		c.Recovered = began.Stamp + BasedAhead
	}
	return c
}

// PutClock returns the write of a Clock, and the guard that the view's is still the latest.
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

// Noted returns the Clock after a leader has read now from the clocks, where it had reason to expect another time.
func (c Clock) Noted(expected, now int64) Clock {
	c.Seen, c.Agreed = now, min(c.Agreed, now)
	if now-expected <= ClockSlack {
		return c
	}
	c.Gaps = append(slices.Clone(c.Gaps), Gap{From: expected, To: now})
	if g := c.Gaps; len(g) > maxGaps { // the two oldest become one, which includes the time between them
		g[1] = Gap{From: min(g[0].From, g[1].From), To: max(g[0].To, g[1].To)}
		c.Gaps = g[1:]
	}
	return c
}

// Released returns the Clock after a person has agreed to what is due at now. Gaps that end later were jumps that the
// clocks have come back from. The others still prolong the waits that are not over.
func (c Clock) Released(now int64) Clock {
	c.Recovered, c.Agreed = 0, now
	c.Gaps = slices.DeleteFunc(slices.Clone(c.Gaps), func(g Gap) bool { return g.To > now+ClockSlack })
	for i, g := range c.Gaps {
		c.Gaps[i] = Gap{From: min(g.From, now), To: min(g.To, now)}
	}
	return c
}

// Holds reports whether a wait from one time until another ends only when a person agrees: it began before a recovery,
// or its end fell into a gap.
func (c Clock) Holds(from, until int64) bool {
	if c.Recovered > 0 && from <= c.Recovered {
		return true
	}
	return until > c.Agreed && slices.ContainsFunc(c.Gaps, func(g Gap) bool { return until <= g.To })
}

// End returns when a wait from one time until another is over, if gaps do not count.
func (c Clock) End(from, until int64) int64 {
	for _, g := range c.Gaps {
		until += max(0, g.To-max(g.From, from))
	}
	return until
}

// Elapsed reports whether the cluster has seen a wait from one time until another pass, to within ClockSlack. The
// caller also asks a clock whether End has come. Without a record nothing is known against it.
func (c Clock) Elapsed(from, until int64) bool {
	return c.Seen == 0 || c.End(from, until) <= c.Seen+ClockSlack
}

// holdAfterRecovery holds every wait that is in the state. A proposer's date can be up to BasedAhead after its stamp.
func (s *state) holdAfterRecovery() {
	if s.level < ClockLevel {
		return // see ClockAt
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

// ChangedAt returns the log time, in ms, of the last write of a record other than the Clock, which is written while
// nothing else happens.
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
