package chaos

import (
	"slices"
	"strings"
	"time"
)

// Sites generates a schedule for a cluster that spans two or three sites.
func Sites(seed uint64) Schedule {
	if seed%23 == 22 {
		return forked(seed)
	}
	a := &siteBuilder{scheduleBuilder: scheduleBuilder{Rand: newRand(seed, 8)}}
	// Small clusters are more frequent, because they cost less.
	layout := pick(a.Rand, "1+1r", "1+2r", "1+2r", "1+2r", "1+3r", "3+1r", "3+2r", "3+2r", "3+3r",
		"1+1+1", "1+1+1", "2+2+1")
	a.place(layout)
	a.addNow("distance", 0, pick(a.Rand, 2, 30, 30, 100, 100))
	a.sometimes(5, func() { a.addNow("bandwidth", 0, 10_000) })
	a.sometimes(3, func() { a.addNow("auto-unseal", a.near(), 0) })
	stories := []func(){a.cutOff, a.cutOff, a.cutOff, a.plannedSwitch, a.plannedSwitch, a.troubledSwitch,
		a.needlessFailover, a.takeover, a.takeover, a.takeover, a.takeover, a.takeover}
	restores := pick(a.Rand, "", "", "", "", "", "", "first", "last")
	if restores != "" {
		a.addNow("write-secret", a.near(), 0)
		a.add("backup", a.anyNode())
		a.waitAtLeast(500)
	}
	if restores == "first" {
		a.restore()
	}
	if len(a.sites) == 3 {
		a.Shuffle(3, func(i, j int) { a.sites[i], a.sites[j] = a.sites[j], a.sites[i] })
		pick(a.Rand, a.loseOneOfThree, pick(a.Rand, stories...))()
	} else {
		a.addNow("find-leader", 0, 0)
		pick(a.Rand, stories...)()
	}
	a.sometimes(10, func() {
		a.addNow("mend", 0, 0)
		pick(a.Rand, stories...)()
	})
	if restores == "last" {
		a.restore()
	}
	s := a.finish(Schedule{Seed: seed, Nodes: a.nodes, Sites: layout})
	return sometimesSuspensions(withAuditFaults(s))
}

// Unnamed generates a schedule in which a cluster without sites loses its majority, fails over and rejoins.
func Unnamed(seed uint64) Schedule {
	a := &siteBuilder{scheduleBuilder: scheduleBuilder{Rand: newRand(seed, 8)}}
	layout := pick(a.Rand, "2/1", "2/1", "2/1", "2/1", "3/2", "3/2", "3/2r", "2/1/1r")
	a.place(layout)
	a.sometimes(3, func() { a.addNow("auto-unseal", a.near(), 0) })
	a.sometimes(5, a.needlessFailover)
	for range pick(a.Rand, 1, 1, 1, 2) {
		a.place(layout) // A rejoin has given the votes back.
		a.addNow("mend", 0, 0)
		a.takeover()
		if !slices.ContainsFunc(a.steps, func(s Step) bool {
			return strings.HasPrefix(s.Action, "rejoin") && s.Action != "rejoin-by-hand"
		}) {
			break // A later rejoin would rightly ask for the directories that were moved aside.
		}
	}
	needNames := []string{"site-bound", "away-after", "acknowledge-sites", "switchover", "failover-wrong-site"}
	a.steps = slices.DeleteFunc(a.steps, func(s Step) bool { return slices.Contains(needNames, s.Action) })
	return a.finish(Schedule{Seed: seed, Nodes: a.nodes, Sites: layout})
}

func (a *siteBuilder) place(layout string) {
	a.sites = nil
	all := places(layout)
	for i, p := range all {
		if i == 0 || p.site != all[i-1].site {
			a.sites = append(a.sites, nil)
		}
		a.sites[len(a.sites)-1] = append(a.sites[len(a.sites)-1], i+1)
	}
	a.nodes = len(all)
}

type siteBuilder struct {
	scheduleBuilder
	sites [][]int // the nodes of each site; the first site has votes, and the second has no majority
}

const week = 7 * 24 * 3600 * 1000 // in milliseconds

func (a *siteBuilder) near() int { return pick(a.Rand, a.sites[0]...) }
func (a *siteBuilder) far() int  { return pick(a.Rand, a.sites[1]...) }
func (a *siteBuilder) swap()     { a.sites[0], a.sites[1] = a.sites[1], a.sites[0] }

func (a *siteBuilder) addNow(action string, node, amount int) {
	a.steps = append(a.steps, Step{a.now, action, node, amount})
}

func (a *siteBuilder) restart(node int) {
	a.addSoon(pick(a.Rand, "stop", "kill", "power-cut"), node)
	a.add("start", node)
}

// restore rolls the whole cluster back to its backup, between two writes of a secret.
func (a *siteBuilder) restore() {
	a.addNow("mend", 0, 0)
	a.addNow("write-secret", a.near(), 0)
	a.add(pick(a.Rand, "restore", "restore", "restore-twice", "restore-interrupted"), a.anyNode())
	a.addNow("write-secret", a.near(), 0)
	a.addNow("mend", 0, 0)
}

// diverge makes changes at the site with the votes that a rejoin has to reconcile.
func (a *siteBuilder) diverge(revocations int) {
	for range revocations {
		a.addNow("revoke-spare", a.near(), 0)
	}
	a.addNow("touch-spare", a.near(), 0)
	a.changeRecords(a.near())
	a.sometimes(2, func() { a.addNow("write-secret", a.near(), 0) })
}

// changeRecords changes metadata and retires versions on the node's side.
func (a *siteBuilder) changeRecords(node int) {
	a.addNow("change-metadata", node, 40)
	a.addNow("retire-versions", node, pick(a.Rand, 0, 0, 1, 2))
}

// trouble adds a short fault. Clocks do not jump, because the checker relies on the time that a failover reports.
func (a *siteBuilder) trouble() {
	if a.IntN(4) == 0 {
		a.add("storm", 0, 1+a.IntN(1_000_000))
		a.wait(1500)
		a.add("calm", 0)
		a.now += longestHold
		return
	}
	node := a.anyNode()
	fault := pick(a.Rand, [2]string{pick(a.Rand, shutdownActions...), "start"}, [2]string{"kill", "start"},
		[2]string{"freeze", "thaw"}, [2]string{pick(a.Rand, "cut", "deafen", "mute"), "heal"},
		[2]string{pick(a.Rand, "disk-slow", "disk-hang", "disk-full"), "disk-repair"}, [2]string{"seal", "reset"})
	a.add(fault[0], node)
	a.wait(1500)
	a.add(fault[1], node)
}

// cutOff cuts the second site off, for less or more than its bound. Meanwhile the bound and the leader may change.
func (a *siteBuilder) cutOff() {
	if bound := pick(a.Rand, 0, 2000, 5000, week, week); bound > 0 {
		a.addNow("site-bound", a.far(), bound)
	}
	a.sometimes(6, a.trouble)
	a.addSoon("cut-site", a.far())
	end := a.now + pick[time.Duration](a.Rand, 1000, 3500, 5500, 7000)*time.Millisecond
	a.sometimes(2, func() { a.add("site-bound", a.far(), pick(a.Rand, 0, 1000, 1000, week)) })
	a.sometimes(8, func() { a.add("bound", 0, 1000) })
	a.sometimes(2, func() {
		a.restart(a.sites[0][0])
		end = max(end, a.now+5*time.Second) // The new leader's first revocation_bound must pass.
	})
	a.sometimes(4, func() { a.add("transfer", a.near()) })
	a.sometimes(8, func() { a.restart(a.far()) })
	a.now = max(a.now, end)
	a.addSoon("return-site", a.far())
}

func (a *siteBuilder) loseOneOfThree() {
	for _, site := range a.sites[:1+a.IntN(2)] {
		a.addNow("rotations", site[0], 3)
		a.addSoon(pick(a.Rand, "lose-site", "cut-site"), site[0])
		a.wait(3000)
		a.addNow("mend", 0, 0)
	}
}

func (a *siteBuilder) plannedSwitch() {
	for range pick(a.Rand, 1, 1, 2) {
		a.add(pick(a.Rand, "switchover", "switchover", "switchover-twice"), a.far())
		a.swap()
	}
}

func (a *siteBuilder) troubledSwitch() {
	if a.IntN(2) == 0 {
		a.add(a.actionWithMistake("switchover", twice), a.far(), pick(a.Rand, 0, 300, 2500))
		return
	}
	a.add("begin-switchover", a.far())
	pick(a.Rand, a.trouble, func() { a.add("begin-switchover", a.near()) }, func() {
		a.add(pick(a.Rand, "cut-site", "lose-site"), a.anyNode())
		a.wait(2500)
	})()
}

func (a *siteBuilder) needlessFailover() {
	a.sometimes(2, func() { a.addSoon("drill", a.far()) })
	if len(a.sites[1]) > 1 && a.IntN(3) > 0 {
		a.addSoon("failover-out-of-order", a.far(), pick(a.Rand, 0, 2500))
	} else {
		a.addSoon("failover-for-drill", a.far())
	}
}

// takeover strands the second site in the middle of rotations, and lets it take over. The other sites are lost, or go
// on writing.
func (a *siteBuilder) takeover() {
	a.sometimes(2, func() { a.addNow("site-bound", a.far(), week) })
	a.sometimes(4, func() { a.addNow("away-after", 0, 3000) })
	a.sometimes(4, func() { a.addNow("acknowledge-sites", 0, 0) })
	a.sometimes(6, func() { a.addNow("new-key", 0, 0); a.changeKeys() })
	a.addNow("write-secret", a.near(), 0)
	a.addNow("spare-rights", 0, 3)
	a.addNow("resources", a.near(), 0)
	a.addNow("retiring-key", a.near(), 0)
	a.sometimes(5, a.trouble)
	a.addSoon("rotations", a.near(), 5)
	if a.IntN(2) == 0 {
		a.addSoon("cut-site", a.far())
		a.diverge(2)
	} else {
		a.diverge(2)
		for _, site := range slices.Concat(a.sites[:1], a.sites[2:]) {
			a.addSoon("lose-site", site[0])
		}
	}
	asked := a.far()
	a.sometimes(4, func() { a.restart(a.far()) })
	a.sometimes(8, func() { a.addSoon("seal", a.far()) })
	if absent := a.far(); absent != asked && a.IntN(5) == 0 {
		a.addSoon("kill", absent)
	}
	a.sometimes(3, func() { a.addSoon(pick(a.Rand, "drill", "failover-wrong-shares", "failover-wrong-site"), asked) })
	how := pick(a.Rand, "", "", "-twice", "-at-two-nodes", "-interrupted", "-interrupted")
	if how == "-interrupted" {
		a.now += 2 * time.Second // Otherwise nearly every interruption would hit the wait for a leader.
	}
	a.add("failover"+how, asked)
	a.swap()
	a.wayBack()
}

func (a *siteBuilder) wayBack() {
	a.sometimes(2, func() { a.addNow("rotations", a.near(), 2) })
	a.sometimes(5, func() { a.restart(a.near()) })
	a.sometimes(5, func() { // The power returns before the link.
		for _, node := range a.sites[1] {
			a.addSoon("start", node)
		}
		a.waitAtLeast(1000)
	})
	a.wait(1000)
	a.diverge(1)
	a.changeRecords(a.far())
	if a.IntN(5) < 3 {
		a.add(a.actionWithMistake("rejoin"), a.near())
	} else {
		a.add(pick(a.Rand, "rejoin", "rejoin-interrupted", "rejoin-by-hand", "mend", "rebuild"), a.near())
	}
	a.addNow("mend", 0, 0)
	a.sometimes(3, func() { a.addSoon(pick(a.Rand, "merge", "merge-twice"), a.anyNode()) })
	a.sometimes(3, func() { a.addSoon("switchover", a.far()); a.swap() })
}
