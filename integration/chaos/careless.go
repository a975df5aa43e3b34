package chaos

import (
	"slices"
	"time"
)

// Careless generates a schedule in which the operator makes mistakes. The schedule has one scenario that is built
// around a mistake, and often a fault or a second mistake at the same time.
func Careless(seed uint64) Schedule {
	s := Schedule{Seed: seed, Nodes: 3}
	a := &scheduleBuilder{Rand: newRand(seed, 7)}
	if a.IntN(12) == 0 {
		s.Nodes = 5
	}
	a.nodes = s.Nodes
	story := pick(a.Rand, a.rollback, a.rollback, a.rollback, a.rollback, a.recovery, a.recovery, a.recovery,
		a.badTimeServer, a.badTimeServer, a.offPastDeletionDate, a.waitOutDeletion, a.membershipMistake,
		a.membershipMistake, a.keyShareMistakes, a.keyShareMistakes)
	beside := pick(a.Rand, nil, nil, nil, a.randomFault, a.randomFault, a.randomMistake)
	if a.IntN(25) == 0 {
		s.Upgrade = true
		story, beside = a.hastyUpgrade, nil
	}
	if beside == nil {
		a.addOverlapping(story)
	} else {
		a.addOverlapping(story, beside)
	}
	return withAuditFaults(sometimesAged(a.finish(s)))
}

// addSoon appends a step after a short pause. A longer pause is not needed, because most operator steps take time
// themselves.
func (a *scheduleBuilder) addSoon(action string, node int, amount ...int) {
	a.waitAtLeast(pick(a.Rand, 20, 20, 150))
	a.steps = append(a.steps, Step{a.now, action, node, append(amount, 0)[0]})
}

// actionWithMistake returns the name of an action that performs the ceremony with a random mistake, such as
// "restore-twice". Any further arguments are mistakes that it must not pick.
func (a *scheduleBuilder) actionWithMistake(ceremony string, but ...mistake) string {
	for _, row := range mistakesByCeremony {
		if row.ceremony == ceremony {
			unwanted := func(how mistake) bool { return slices.Contains(but, how) }
			kinds := slices.DeleteFunc(slices.Clone(row.kinds), unwanted)
			return ceremony + "-" + string(pick(a.Rand, kinds...))
		}
	}
	panic("no ceremony " + ceremony)
}

func (a *scheduleBuilder) sometimes(oneIn int, story func()) {
	if a.IntN(oneIn) == 0 {
		story()
	}
}

// changeKeys appends one to three random steps that create, rotate or delete a key.
func (a *scheduleBuilder) changeKeys() {
	for range 1 + a.IntN(3) {
		action, key := pick(a.Rand, "new-key", "rotate-key", "rotate-key", "rotate-key", "delete-key"), a.IntN(3)
		if a.addSoon(action, 0, key); action == "delete-key" && a.IntN(3) > 0 {
			a.addSoon("cancel-deletion", 0, key)
		}
	}
}

// waitForScheduler pauses long enough for the scheduler to destroy the keys that it considers due.
func (a *scheduleBuilder) waitForScheduler() { a.now += 1800 * time.Millisecond }

func (a *scheduleBuilder) randomMistake() {
	a.addSoon(a.actionWithMistake(pick(a.Rand, "rekey", "root-access-key", "release", "demote", "remove")), a.anyNode())
}

// afterRestore appends the steps that follow a restore or recovery. The operator changes some keys, and may also
// release held deletions and merge the previous state.
func (a *scheduleBuilder) afterRestore() {
	a.sometimes(2, func() { a.addSoon(pick(a.Rand, "release", a.actionWithMistake("release")), a.anyNode()) })
	a.changeKeys()
	a.sometimes(2, func() {
		a.addSoon(pick(a.Rand, "merge", a.actionWithMistake("merge"), a.actionWithMistake("merge"),
			a.actionWithMistake("merge")), a.anyNode())
		a.sometimes(2, a.changeKeys)
	})
}

// rollback appends steps that restore a backup into the running cluster, and then change keys in the restored state.
func (a *scheduleBuilder) rollback() {
	a.addSoon("new-key", 0)
	a.sometimes(4, a.changeKeys)
	a.addSoon("backup", a.anyNode())
	a.changeKeys()
	a.sometimes(5, func() {
		a.addSoon(pick(a.Rand, "rekey", a.actionWithMistake("rekey"), a.actionWithMistake("root-access-key")),
			a.anyNode())
	})
	restore := a.actionWithMistake("restore")
	if restore == "restore-wrong-backup" {
		a.addSoon("backup", a.anyNode())
		a.changeKeys()
	}
	a.addSoon(restore, a.anyNode())
	a.sometimes(8, func() { a.addSoon(pick(a.Rand, "power-cut", "empty"), a.anyNode()) })
	a.afterRestore()
	a.sometimes(6, func() {
		a.addSoon(pick(a.Rand, "lose-all", a.actionWithMistake("restore", wrongBackup)), a.anyNode())
	})
}

// recovery appends steps that recover the cluster from an outdated copy of a data directory. The copy may contain a
// scheduled deletion but not its cancellation.
func (a *scheduleBuilder) recovery() {
	a.addSoon("new-key", 0)
	if a.IntN(3) > 0 {
		a.addSoon("copy", a.anyNode())
		a.changeKeys()
		a.addSoon(a.actionWithMistake("recover", forgotDryRun), 0)
		a.afterRestore()
		return
	}
	a.addSoon("delete-key", 0)
	a.addSoon("copy", a.anyNode())
	a.addSoon("cancel-deletion", 0)
	a.addSoon(a.actionWithMistake("recover", forgotDryRun), 0, 8)
	a.waitForScheduler()
	a.addSoon(pick(a.Rand, "release", a.actionWithMistake("release")), a.anyNode())
}

// badTimeServer appends steps that shift all clocks while a key deletion is pending. The clocks are repaired sooner,
// later or never.
func (a *scheduleBuilder) badTimeServer() {
	a.addSoon("new-key", 0)
	a.addSoon("delete-key", 0)
	a.sometimes(3, func() { a.addSoon("backup", a.anyNode()) })
	a.addSoon("clocks-jump", 0, 24*pick(a.Rand, 8, 8, 8, 400, 400, 3, -8))
	a.sometimes(4, func() { a.addSoon(pick(a.Rand, "kill", "transfer", "seal"), a.anyNode()) })
	a.sometimes(2, a.waitForScheduler)
	a.sometimes(3, a.changeKeys)
	if a.IntN(3) > 0 {
		a.wait(500)
		a.addSoon("clocks-repair", 0)
	}
	a.addSoon(a.actionWithMistake("release"), a.anyNode())
	a.sometimes(3, func() { a.addSoon(a.actionWithMistake("restore", wrongBackup), a.anyNode()) })
	a.sometimes(2, a.waitForScheduler)
	a.sometimes(3, func() { a.addSoon("cancel-deletion", 0) })
}

// offPastDeletionDate appends steps that schedule a key's deletion, and switch the cluster off until after the deletion
// date.
func (a *scheduleBuilder) offPastDeletionDate() {
	a.addSoon("new-key", 0)
	a.addSoon("delete-key", 0)
	a.sometimes(3, a.changeKeys)
	a.addSoon("days-off", 0, pick(a.Rand, 8, 8, 40))
	a.addSoon(a.actionWithMistake("release"), a.anyNode())
	a.sometimes(3, func() { a.addSoon("release", 0) })
	a.waitForScheduler()
}

// waitOutDeletion appends steps that schedule a key's deletion and let all or part of the waiting period pass.
// Afterwards an older backup is merged or restored.
func (a *scheduleBuilder) waitOutDeletion() {
	a.addSoon("new-key", 0)
	a.addSoon("backup", a.anyNode())
	a.addSoon("delete-key", 0)
	a.sometimes(3, a.changeKeys)
	a.addSoon("days", 0, pick(a.Rand, 8, 8, 8, 6))
	a.waitForScheduler()
	a.addSoon(pick(a.Rand, "merge-wrong-backup", a.actionWithMistake("restore", wrongBackup)), a.anyNode())
}

// membershipMistake appends a step in which the operator makes a mistake while removing, demoting, replacing or
// recovering a node.
func (a *scheduleBuilder) membershipMistake() {
	a.addSoon("new-key", 0)
	a.addSoon(pick(a.Rand, a.actionWithMistake("remove"), a.actionWithMistake("demote"), "remove-out-of-order",
		"demote-out-of-order",
		a.actionWithMistake("replace"), "recover-for-drill"), a.anyNode(), a.IntN(pick(a.Rand, 50, 1500)))
}

// keyShareMistakes appends steps in which the operator makes mistakes with key shares, followed by a step that needs
// the shares.
func (a *scheduleBuilder) keyShareMistakes() {
	a.addSoon("new-key", 0)
	a.sometimes(2, func() { a.addSoon("backup", a.anyNode()) })
	for range 1 + a.IntN(2) {
		a.addSoon(a.actionWithMistake(pick(a.Rand, "rekey", "rekey", "root-access-key")), a.anyNode())
	}
	a.addSoon(pick(a.Rand, "seal-cluster", "seal", "restore-wrong-shares", a.actionWithMistake("restore", wrongBackup)),
		a.anyNode())
}

// hastyUpgrade appends steps that upgrade the nodes one by one, and try to raise the format level after each node.
func (a *scheduleBuilder) hastyUpgrade() {
	a.addSoon("new-key", 0)
	for _, node := range a.shuffledNodes() {
		a.addSoon("upgrade", node)
		a.waitAtLeast(700)
		a.addSoon(a.actionWithMistake("take-level"), a.anyNode())
	}
	a.addSoon("backup", a.anyNode())
	a.changeKeys()
	a.addSoon(a.actionWithMistake("restore", wrongBackup), a.anyNode())
}
