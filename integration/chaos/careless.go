package chaos

import (
	"slices"
	"time"
)

// Careless generates a schedule in which the operator makes mistakes. The schedule has one scenario that is built
// around a mistake, and often a fault or a second mistake at the same time.
func Careless(seed uint64) Schedule {
	s := Schedule{Seed: seed, Nodes: 3, Release: ThisRelease}
	a := &author{Rand: newRand(seed, 7)}
	if a.IntN(12) == 0 {
		s.Nodes = 5
	}
	a.nodes = s.Nodes
	story := pick(a.Rand, a.rollback, a.rollback, a.rollback, a.rollback, a.recovery, a.recovery, a.recovery,
		a.badTimeServer, a.badTimeServer, a.holidays, a.deletion, a.hastyChore, a.hastyChore, a.custody, a.custody)
	beside := pick(a.Rand, nil, nil, nil, a.randomFault, a.randomFault, a.anySlip)
	if a.IntN(25) == 0 {
		s.Release, story, beside = earlierRelease(seed), a.hastyUpgrade, nil
	}
	if beside == nil {
		a.together(story)
	} else {
		a.together(story, beside)
	}
	return a.finish(s)
}

// then appends a step after a short pause. A longer pause is not needed, because most operator steps take time
// themselves.
func (a *author) then(action string, node int, amount ...int) {
	a.waitAtLeast(pick(a.Rand, 20, 20, 150))
	a.steps = append(a.steps, Step{a.now, action, node, append(amount, 0)[0]})
}

// slipOf returns the name of an action that performs the ceremony with a random mistake, such as "restore-twice". It
// never picks a mistake that is listed in but.
func (a *author) slipOf(ceremony string, but ...slip) string {
	for _, row := range slips {
		if row.ceremony == ceremony {
			unwanted := func(how slip) bool { return slices.Contains(but, how) }
			kinds := slices.DeleteFunc(slices.Clone(row.kinds), unwanted)
			return ceremony + "-" + string(pick(a.Rand, kinds...))
		}
	}
	panic("no ceremony " + ceremony)
}

func (a *author) sometimes(oneIn int, story func()) {
	if a.IntN(oneIn) == 0 {
		story()
	}
}

// work appends one to three random steps that create, rotate or delete a key.
func (a *author) work() {
	for range 1 + a.IntN(3) {
		action, key := pick(a.Rand, "new-key", "rotate-key", "rotate-key", "rotate-key", "delete-key"), a.IntN(3)
		if a.then(action, 0, key); action == "delete-key" && a.IntN(3) > 0 {
			a.then("cancel-deletion", 0, key)
		}
	}
}

// waitForScheduler pauses long enough for the scheduler to destroy the keys that it considers due.
func (a *author) waitForScheduler() { a.now += 1800 * time.Millisecond }

func (a *author) anySlip() {
	a.then(a.slipOf(pick(a.Rand, "rekey", "root-access-key", "release", "demote", "remove")), a.anyNode())
}

// aftermath appends the steps that follow a restore or recovery. The operator changes some keys, and may also release
// held deletions and merge the previous state.
func (a *author) aftermath() {
	a.sometimes(2, func() { a.then(pick(a.Rand, "release", a.slipOf("release")), a.anyNode()) })
	a.work()
	a.sometimes(2, func() {
		a.then(pick(a.Rand, "merge", a.slipOf("merge"), a.slipOf("merge"), a.slipOf("merge")), a.anyNode())
		a.sometimes(2, a.work)
	})
}

// rollback appends steps that restore a backup into the running cluster, and then change keys in the restored state.
func (a *author) rollback() {
	a.then("new-key", 0)
	a.sometimes(4, a.work)
	a.then("backup", a.anyNode())
	a.work()
	a.sometimes(5, func() {
		a.then(pick(a.Rand, "rekey", a.slipOf("rekey"), a.slipOf("root-access-key")),
			a.anyNode())
	})
	restore := a.slipOf("restore")
	if restore == "restore-wrong-backup" {
		a.then("backup", a.anyNode())
		a.work()
	}
	a.then(restore, a.anyNode())
	a.sometimes(8, func() { a.then(pick(a.Rand, "power-cut", "empty"), a.anyNode()) })
	a.aftermath()
	a.sometimes(6, func() { a.then(pick(a.Rand, "lose-all", a.slipOf("restore", wrongBackup)), a.anyNode()) })
}

// recovery appends steps that recover the cluster from an outdated copy of a data directory. The copy may contain a
// scheduled deletion but not its cancellation.
func (a *author) recovery() {
	a.then("new-key", 0)
	if a.IntN(3) > 0 {
		a.then("copy", a.anyNode())
		a.work()
		a.then(a.slipOf("recover", forDrill), 0)
		a.aftermath()
		return
	}
	a.then("delete-key", 0)
	a.then("copy", a.anyNode())
	a.then("cancel-deletion", 0)
	a.then(a.slipOf("recover", forDrill), 0, 8)
	a.waitForScheduler()
	a.then(pick(a.Rand, "release", a.slipOf("release")), a.anyNode())
}

// badTimeServer appends steps that shift all clocks while a key deletion is pending. The clocks are repaired sooner,
// later or never.
func (a *author) badTimeServer() {
	a.then("new-key", 0)
	a.then("delete-key", 0)
	a.sometimes(3, func() { a.then("backup", a.anyNode()) })
	a.then("clocks-jump", 0, 24*pick(a.Rand, 8, 8, 8, 400, 400, 3, -8))
	a.sometimes(4, func() { a.then(pick(a.Rand, "kill", "transfer", "seal"), a.anyNode()) })
	a.sometimes(2, a.waitForScheduler)
	a.sometimes(3, a.work)
	if a.IntN(3) > 0 {
		a.wait(500)
		a.then("clocks-repair", 0)
	}
	a.then(a.slipOf("release"), a.anyNode())
	a.sometimes(3, func() { a.then(a.slipOf("restore", wrongBackup), a.anyNode()) })
	a.sometimes(2, a.waitForScheduler)
	a.sometimes(3, func() { a.then("cancel-deletion", 0) })
}

// holidays appends steps that schedule a key's deletion, and switch the cluster off until after the deletion date.
func (a *author) holidays() {
	a.then("new-key", 0)
	a.then("delete-key", 0)
	a.sometimes(3, a.work)
	a.then("days-off", 0, pick(a.Rand, 8, 8, 40))
	a.then(a.slipOf("release"), a.anyNode())
	a.sometimes(3, func() { a.then("release", 0) })
	a.waitForScheduler()
}

// deletion appends steps that schedule a key's deletion and let all or part of the waiting period pass. Afterwards an
// older backup is merged or restored.
func (a *author) deletion() {
	a.then("new-key", 0)
	a.then("backup", a.anyNode())
	a.then("delete-key", 0)
	a.sometimes(3, a.work)
	a.then("days", 0, pick(a.Rand, 8, 8, 8, 6))
	a.waitForScheduler()
	a.then(pick(a.Rand, "merge-wrong-backup", a.slipOf("restore", wrongBackup)), a.anyNode())
}

// hastyChore appends a step in which the operator makes a mistake while removing, demoting, replacing or recovering a
// node.
func (a *author) hastyChore() {
	a.then("new-key", 0)
	a.then(pick(a.Rand, a.slipOf("remove"), a.slipOf("demote"), "remove-out-of-order", "demote-out-of-order",
		a.slipOf("replace"), "recover-for-drill"), a.anyNode(), a.IntN(pick(a.Rand, 50, 1500)))
}

// custody appends steps in which the operator makes mistakes with key shares, followed by a step that needs the shares.
func (a *author) custody() {
	a.then("new-key", 0)
	a.sometimes(2, func() { a.then("backup", a.anyNode()) })
	for range 1 + a.IntN(2) {
		a.then(a.slipOf(pick(a.Rand, "rekey", "rekey", "root-access-key")), a.anyNode())
	}
	a.then(pick(a.Rand, "seal-cluster", "seal", "restore-wrong-shares", a.slipOf("restore", wrongBackup)), a.anyNode())
}

// hastyUpgrade appends steps that upgrade the nodes one by one, and try to raise the format level after each node.
func (a *author) hastyUpgrade() {
	a.then("new-key", 0)
	for _, node := range a.shuffled() {
		a.then("upgrade", node)
		a.waitAtLeast(700)
		a.then(a.slipOf("take-level"), a.anyNode())
	}
	a.then("backup", a.anyNode())
	a.work()
	a.then(a.slipOf("restore", wrongBackup), a.anyNode())
}
