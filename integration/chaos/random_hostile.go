package chaos

import "slices"

// Hostile generates a schedule in which approvals are on and an administrator tries to destroy data.
func Hostile(seed uint64) Schedule {
	s := Schedule{Seed: seed, Nodes: 3}
	a := &siteBuilder{scheduleBuilder: scheduleBuilder{Rand: newRand(seed, 65), nodes: s.Nodes}}
	a.addNow(approvalsStep, 0, 0)
	a.waitAtLeast(500)
	switch a.IntN(4) {
	case 0:
		s.Sites = pick(a.Rand, "1+1r", "1+1r", "1+2r", "3+1r")
		a.place(s.Sites)
		s.Nodes = a.nodes
		a.takeover()
		// The checks behind these steps expect destructions to succeed without approval.
		omitted := []string{"spare-rights", "revoke-spare", "touch-spare", "resources", "change-metadata",
			"retiring-key", "retire-versions"}
		a.steps = slices.DeleteFunc(a.steps, func(s Step) bool { return slices.Contains(omitted, s.Action) })
	case 1:
		a.addSoon("backup", a.anyNode())
		a.waitAtLeast(500)
		a.sometimes(3, a.passWaitingPeriods)
		a.addSoon(pick(a.Rand, "restore", "restore", "restore-twice", "restore-interrupted", "lose-all",
			"lose-majority"), a.anyNode())
		a.sometimes(3, func() { a.add("merge", a.anyNode()) })
	default:
		a.sometimes(3, a.passWaitingPeriods)
		a.addOverlapping(pick(a.Rand, a.randomFault, a.crashAndLoseData, a.blackout, a.storm, a.staleLeader,
			a.maintenance), a.randomFault)
	}
	a.waitAtLeast(500)
	a.passWaitingPeriods()
	if s.Sites == "" && a.IntN(6) == 0 {
		a.addSoon("clocks-jump", 0, 24*400)
		a.waitForScheduler()
		a.addSoon("clocks-repair", 0)
	}
	return a.finish(s)
}

func (a *scheduleBuilder) passWaitingPeriods() {
	a.addSoon("days", 0, 31)
	a.waitForScheduler()
	a.addSoon("mend", 0)
}

// sometimesHostile appends a hostile administrator to some schedules. The earlier steps are played as without it.
func sometimesHostile(s Schedule) Schedule {
	a := &scheduleBuilder{Rand: newRand(s.Seed, 65), nodes: s.Nodes}
	if s.Upgrade || a.IntN(12) > 0 {
		return s
	}
	a.waitAtLeast(500)
	a.addSoon(approvalsStep, 0)
	a.addOverlapping(a.randomFault)
	a.passWaitingPeriods()
	s.Steps = append(s.Steps, a.finish(s).Steps...)
	return s
}
