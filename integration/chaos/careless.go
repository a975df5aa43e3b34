package chaos

import (
	"slices"
	"time"
)

// Careless makes a schedule in which the operator slips: one story about that, often beside a mishap or a second slip.
func Careless(seed uint64) Schedule {
	s := Schedule{Seed: seed, Nodes: 3, Release: ThisRelease}
	a := &author{Rand: newRand(seed, 7)}
	if a.IntN(12) == 0 {
		s.Nodes = 5
	}
	a.nodes = s.Nodes
	story := pick(a.Rand, a.rollback, a.rollback, a.rollback, a.rollback, a.recovery, a.recovery, a.recovery,
		a.badTimeServer, a.badTimeServer, a.holidays, a.deletion, a.hastyChore, a.hastyChore, a.custody, a.custody)
	beside := pick(a.Rand, nil, nil, nil, a.mishap, a.mishap, a.anySlip)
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

// then puts a step behind a short pause: the careless operator's steps mostly take their own time.
func (a *author) then(action string, node int, amount ...int) {
	a.last(pick(a.Rand, 20, 20, 150))
	a.steps = append(a.steps, Step{a.now, action, node, append(amount, 0)[0]})
}

// slipOf names one of the slips of a ceremony, other than those given.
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

// work is what happens to keys between two ceremonies.
func (a *author) work() {
	for range 1 + a.IntN(3) {
		action, key := pick(a.Rand, "new-key", "rotate-key", "rotate-key", "rotate-key", "delete-key"), a.IntN(3)
		if a.then(action, 0, key); action == "delete-key" && a.IntN(3) > 0 {
			a.then("cancel-deletion", 0, key)
		}
	}
}

// overlook is long enough for the scheduler to destroy what it takes to be due.
func (a *author) overlook() { a.now += 1800 * time.Millisecond }

func (a *author) anySlip() {
	a.then(a.slipOf(pick(a.Rand, "rekey", "root-access-key", "release", "demote", "remove")), a.any())
}

func (a *author) aftermath() {
	a.sometimes(2, func() { a.then(pick(a.Rand, "release", a.slipOf("release")), a.any()) })
	a.work()
	a.sometimes(2, func() {
		a.then(pick(a.Rand, "merge", a.slipOf("merge"), a.slipOf("merge"), a.slipOf("merge")), a.any())
		a.sometimes(2, a.work)
	})
}

// rollback restores into a running cluster, and goes on working in the new history.
func (a *author) rollback() {
	a.then("new-key", 0)
	a.sometimes(4, a.work)
	a.then("backup", a.any())
	a.work()
	a.sometimes(5, func() { a.then(pick(a.Rand, "rekey", a.slipOf("rekey"), a.slipOf("root-access-key")), a.any()) })
	restore := a.slipOf("restore")
	if restore == "restore-wrong-backup" {
		a.then("backup", a.any())
		a.work()
	}
	a.then(restore, a.any())
	a.sometimes(8, func() { a.then(pick(a.Rand, "power-cut", "empty"), a.any()) })
	a.aftermath()
	a.sometimes(6, func() { a.then(pick(a.Rand, "lose-all", a.slipOf("restore", wrongBackup)), a.any()) })
}

// recovery takes a copy of a directory for the newest state. The copy may know a deletion, and not its cancellation.
func (a *author) recovery() {
	a.then("new-key", 0)
	if a.IntN(3) > 0 {
		a.then("copy", a.any())
		a.work()
		a.then(a.slipOf("recover", forDrill), 0)
		a.aftermath()
		return
	}
	a.then("delete-key", 0)
	a.then("copy", a.any())
	a.then("cancel-deletion", 0)
	a.then(a.slipOf("recover", forDrill), 0, 8)
	a.overlook()
	a.then(pick(a.Rand, "release", a.slipOf("release")), a.any())
}

// badTimeServer moves all clocks while a deletion waits: for a moment, for a while, or for good.
func (a *author) badTimeServer() {
	a.then("new-key", 0)
	a.then("delete-key", 0)
	a.sometimes(3, func() { a.then("backup", a.any()) })
	a.then("clocks-jump", 0, 24*pick(a.Rand, 8, 8, 8, 400, 400, 3, -8))
	a.sometimes(4, func() { a.then(pick(a.Rand, "kill", "transfer", "seal"), a.any()) })
	a.sometimes(2, a.overlook)
	a.sometimes(3, a.work)
	if a.IntN(3) > 0 {
		a.wait(500)
		a.then("clocks-repair", 0)
	}
	a.then(a.slipOf("release"), a.any())
	a.sometimes(3, func() { a.then(a.slipOf("restore", wrongBackup), a.any()) })
	a.sometimes(2, a.overlook)
	a.sometimes(3, func() { a.then("cancel-deletion", 0) })
}

// holidays switch the cluster off past a deletion date.
func (a *author) holidays() {
	a.then("new-key", 0)
	a.then("delete-key", 0)
	a.sometimes(3, a.work)
	a.then("days-off", 0, pick(a.Rand, 8, 8, 40))
	a.then(a.slipOf("release"), a.any())
	a.sometimes(3, func() { a.then("release", 0) })
	a.overlook()
}

// deletion waits a deletion out, or only a part of it. Afterwards an older history may be merged.
func (a *author) deletion() {
	a.then("new-key", 0)
	a.then("backup", a.any())
	a.then("delete-key", 0)
	a.sometimes(3, a.work)
	a.then("days", 0, pick(a.Rand, 8, 8, 8, 6))
	a.overlook()
	a.then(pick(a.Rand, "merge-wrong-backup", a.slipOf("restore", wrongBackup)), a.any())
}

func (a *author) hastyChore() {
	a.then("new-key", 0)
	a.then(pick(a.Rand, a.slipOf("remove"), a.slipOf("demote"), "remove-out-of-order", "demote-out-of-order",
		a.slipOf("replace"), "recover-for-drill"), a.any(), a.IntN(pick(a.Rand, 50, 1500)))
}

// custody is about the key shares, and what needs them.
func (a *author) custody() {
	a.then("new-key", 0)
	a.sometimes(2, func() { a.then("backup", a.any()) })
	for range 1 + a.IntN(2) {
		a.then(a.slipOf(pick(a.Rand, "rekey", "rekey", "root-access-key")), a.any())
	}
	a.then(pick(a.Rand, "seal-cluster", "seal", "restore-wrong-shares", a.slipOf("restore", wrongBackup)), a.any())
}

// hastyUpgrade asks for the level after every node.
func (a *author) hastyUpgrade() {
	a.then("new-key", 0)
	for _, node := range a.shuffled() {
		a.then("upgrade", node)
		a.last(700)
		a.then(a.slipOf("take-level"), a.any())
	}
	a.then("backup", a.any())
	a.work()
	a.then(a.slipOf("restore", wrongBackup), a.any())
}
