package chaos

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
)

// Random generates the schedule for a seed. Independently drawn faults rarely combine into anything dangerous, so
// Random draws stories instead. A story is a sequence of steps for a realistic failure or maintenance task, and up to
// four stories overlap. For every fifth seed, Random returns the schedule of Careless, and for every twentieth that of
// Sites. One in fifty is that of Discarding.
func Random(seed uint64) Schedule {
	if seed%5 == 0 {
		return Careless(seed)
	}
	if seed%20 == 19 {
		return Sites(seed)
	}
	if seed%50 == 48 {
		return Discarding(seed)
	}
	s := Schedule{Seed: seed, Nodes: 3}
	a := &scheduleBuilder{Rand: rand.New(rand.NewPCG(seed, 0))}
	if a.IntN(5) == 0 {
		s.Nodes = 5
	}
	a.nodes = s.Nodes
	if a.IntN(10) == 0 {
		s.Upgrade = true
		a.addOverlapping(a.upgrade, a.randomFault)
	} else {
		a.addOverlapping(a.stories()...)
	}
	if a.IntN(4) == 0 {
		a.addOverlapping(a.stories()...)
	}
	return sometimesHostile(sometimesSuspensions(sometimesRestoreTokens(withAuditFaults(sometimesAged(a.finish(s))))))
}

// Discarding returns a schedule in which a rekey discards the old keyring while other stories unfold.
func Discarding(seed uint64) Schedule {
	s := Schedule{Seed: seed, Nodes: 3}
	a := &scheduleBuilder{Rand: rand.New(rand.NewPCG(seed, 0)), nodes: s.Nodes}
	a.add("discard", a.anyNode())
	a.wait(pick(a.Rand, 300, 4000))
	a.addOverlapping(append(a.stories(), func() {
		a.wait(6000)
		a.add("discard", a.anyNode())
	})...)
	return withAuditFaults(sometimesAged(a.finish(s)))
}

// sometimesAged lets the time for retries pass in some schedules, so that tombstones lose their bodies. That comes
// before the faults, or after an upgrade.
func sometimesAged(s Schedule) Schedule {
	age := Step{After: 2 * time.Second, Action: "minutes", Amount: fsm.LongMemory/60_000 + 1}
	switch {
	case s.Upgrade:
		s.Steps = append(s.Steps, age)
	case newRand(s.Seed, 30).IntN(6) == 0:
		s.Steps = slices.Insert(s.Steps, 0, age)
	}
	return s
}

// finish stores the steps in s and converts each absolute time to the delay since the previous step.
func (a *scheduleBuilder) finish(s Schedule) Schedule {
	s.Steps = a.steps
	for i := len(s.Steps) - 1; i > 0; i-- {
		s.Steps[i].After -= s.Steps[i-1].After
	}
	return s
}

// scheduleBuilder builds a schedule. Until finish is called, Step.After is the time since the start.
type scheduleBuilder struct {
	*rand.Rand
	nodes int
	steps []Step
	now   time.Duration
}

func pick[T any](rng *rand.Rand, of ...T) T { return of[rng.IntN(len(of))] }

func (a *scheduleBuilder) stories() []func() {
	all := []func(){pick(a.Rand, a.randomFault, a.crashAndLoseData, a.crashAndLoseData, a.loseAllButOneCopy,
		a.loseAllButOneCopy, a.loseAllButOneCopy, a.blackout,
		a.blackout,
		a.storm, a.storm, a.staleLeader, a.isolation, a.isolation, a.maintenance, a.maintenance, a.disaster)}
	// Add only a few faults. Without a working majority the cluster would do nothing, and no bug could show.
	for range pick(a.Rand, 0, 1, 1, 2, 2, 3) {
		all = append(all, pick(a.Rand, a.randomFault, a.randomFault, a.randomFault, a.maintenance))
	}
	return all
}

// addOverlapping adds several overlapping stories, which are functions that each append a sequence of steps. Each later
// story starts at a random time during the first story. An initial step renumbers the nodes so that node 1 is the
// leader.
func (a *scheduleBuilder) addOverlapping(stories ...func()) {
	a.add("find-leader", 0)
	from := a.now
	stories[0]()
	length := (a.now - from).Milliseconds()
	for _, story := range stories[1:] {
		a.now = from + time.Duration(a.Int64N(length+1))*time.Millisecond
		story()
	}
	slices.SortStableFunc(a.steps, func(x, y Step) int { return cmp.Compare(x.After, y.After) })
	a.now = a.steps[len(a.steps)-1].After
}

// wait advances the time by up to ms milliseconds.
func (a *scheduleBuilder) wait(ms int) { a.now += time.Duration(a.IntN(ms)) * time.Millisecond }

// waitAtLeast advances the time by between ms and 2*ms milliseconds.
func (a *scheduleBuilder) waitAtLeast(ms int) {
	a.now += time.Duration(ms) * time.Millisecond
	a.wait(ms)
}

// add adds a step after a random, usually short, pause.
func (a *scheduleBuilder) add(action string, node int, amount ...int) {
	a.wait(pick(a.Rand, 3, 20, 200, 500, 1200))
	a.steps = append(a.steps, Step{a.now, action, node, append(amount, 0)[0]})
}

func (a *scheduleBuilder) addForEach(nodes []int, actions ...string) {
	for _, i := range a.Perm(len(nodes)) {
		a.add(pick(a.Rand, actions...), nodes[i])
	}
}

func (a *scheduleBuilder) anyNode() int {
	return pick(a.Rand, 1, 1+a.IntN(a.nodes), 1+a.IntN(a.nodes), 1+a.IntN(a.nodes))
}

func (a *scheduleBuilder) shuffledNodes() []int {
	nodes := a.Perm(a.nodes)
	for i := range nodes {
		nodes[i]++
	}
	return nodes
}

var (
	shutdownActions = []string{"stop", "kill", "power-cut", "torn-write", "kill-at-answer", "kill-at-answer"}
	dataLossActions = []string{"empty", "empty", "old-copy", "old-image", "flip"}
)

func (a *scheduleBuilder) randomFault() { a.injectFault(a.anyNode()) }

// injectFault adds one fault on one node, usually followed by its repair.
func (a *scheduleBuilder) injectFault(node int) {
	end := "heal"
	switch a.IntN(12) {
	case 0, 1, 2:
		a.add(pick(a.Rand, shutdownActions...), node)
		end = "start"
	case 3:
		a.add("freeze", node)
		end = "thaw"
	case 4, 5:
		a.add(pick(a.Rand, "cut", "deafen", "mute"), node)
	case 6:
		a.add(pick(a.Rand, "cut-link", "split"), node, 1+a.IntN(a.nodes))
	case 7:
		a.add("delay", node, pick(a.Rand, 20, 150, 600))
	case 8:
		a.add("loss", node, pick(a.Rand, 3, 10, 30))
		a.add("reset", a.anyNode())
	case 9, 10:
		a.add(pick(a.Rand, "disk-slow", "disk-hang", "disk-low", "disk-full", "disk-fail"), node)
		end = "disk-repair"
	default:
		a.add("clock-drift", node, a.IntN(1001)-500)
		a.add("clock-jump", node, pick(a.Rand, -1, 1)*pick(a.Rand, 2, 60, 3600, 400*86400))
		end = "clock-repair"
	}
	if a.wait(pick(a.Rand, 500, 2000, 5000)); a.IntN(5) > 0 {
		a.add(end, node)
	}
}

// prepareDataLoss adds the steps that take the disk images needed for a data loss. It returns a function that adds the
// loss itself.
func (a *scheduleBuilder) prepareDataLoss(nodes []int) (lose func()) {
	loss := pick(a.Rand, dataLossActions...)
	if loss == "old-copy" || loss == "old-image" {
		a.addForEach(nodes, "image")
	}
	if loss == "old-image" {
		a.add("mend", 0)
	}
	return func() {
		for _, node := range nodes {
			a.add(loss, node)
			loss = pick(a.Rand, dataLossActions...)
		}
	}
}

// crashAndLoseData adds steps that stop or crash some nodes, make some of those lose data, and then restart them in
// random order.
func (a *scheduleBuilder) crashAndLoseData() {
	down := a.shuffledNodes()[:1+a.IntN(a.nodes)]
	lose := a.prepareDataLoss(down[:min(len(down), 1+a.IntN(a.nodes/2))])
	a.addForEach(down, shutdownActions...)
	lose()
	a.addForEach(down, "start")
	a.wait(4000)
}

// loseAllButOneCopy adds steps that leave only one node with the newest data. A minority of the nodes is killed, and
// the rest go on working. Then the rest go down too, and all but one of them lose their data. The node that kept its
// data is restarted last, so the others first have a chance to form a majority without it.
func (a *scheduleBuilder) loseAllButOneCopy() {
	order, few := a.shuffledNodes(), a.nodes/2
	away, forget, remember := order[:few], order[few:2*few], order[2*few:]
	lose := a.prepareDataLoss(forget)
	a.addForEach(away, "kill")
	a.waitAtLeast(1000)
	a.addForEach(order[few:], shutdownActions...)
	a.waitAtLeast(700) // "torn-write" and "kill-at-answer" take effect only at a later write or response.
	lose()
	a.addForEach(order[:2*few], "start")
	a.waitAtLeast(1500)
	a.addForEach(remember, "start")
}

// blackout cuts the power to all machines, either at once or on each machine during a write.
func (a *scheduleBuilder) blackout() {
	a.waitAtLeast(1500)
	how := pick(a.Rand, "power-cut", "torn-write")
	for _, node := range a.shuffledNodes() {
		a.steps = append(a.steps, Step{a.now, how, node, 0})
	}
	a.now += time.Second // No node restarts before the last one is down.
	a.addForEach(a.shuffledNodes(), "start")
}

// storm adds faults of single messages for some seconds. Meanwhile disks may stall, and a node may die at a vote.
func (a *scheduleBuilder) storm() {
	a.sometimes(8, func() { a.addSoon("write-time", a.anyNode(), 50) })
	a.add("storm", 0, 1+a.IntN(1_000_000))
	a.sometimes(2, func() { a.addForEach(a.shuffledNodes()[:2], "disk-stalls") })
	a.waitAtLeast(1500)
	a.sometimes(2, func() { a.add("kill-at-vote", a.anyNode()) })
	a.waitAtLeast(1500)
	a.add("calm", 0)
}

// staleLeader adds steps that keep a leader from noticing that another node was elected. The leader's disk hangs, which
// blocks Raft's main loop at the next change, and then its network is cut.
func (a *scheduleBuilder) staleLeader() {
	a.add("disk-hang", 1)
	a.waitAtLeast(200)
	a.add("cut", 1)
	a.waitAtLeast(2500)
	a.add("heal", 1)
	a.add("disk-repair", 1)
}

// isolation adds steps that make a node fall behind for longer than its lease, sometimes just after the revocation
// bound was lowered. The cause is a cut network or a bad disk. With a bad disk, the node still receives the leader's
// messages.
func (a *scheduleBuilder) isolation() {
	node := 1 + a.IntN(a.nodes)
	if a.IntN(3) == 0 {
		a.add("bound", 0, 8000)
		a.wait(1500)
		a.add("bound", 0, 1000)
	}
	fault, end := pick(a.Rand, "cut", "cut", "deafen"), "heal"
	if a.IntN(2) == 0 {
		fault, end = pick(a.Rand, "disk-hang", "disk-hang", "disk-low"), "disk-repair"
	}
	a.add(fault, node)
	a.waitAtLeast(3500)
	a.add(end, node)
}

// maintenance adds a routine operator task.
func (a *scheduleBuilder) maintenance() {
	switch action := pick(a.Rand, "seal", "seal-cluster", "remove", "replace", "demote", "transfer", "rekey", "bound", "replica"); action {
	case "bound":
		a.add(action, 0, 1000+a.IntN(4000))
	case "replica":
		a.add(action, 0)
		a.wait(3000)
		a.injectFault(a.nodes + 1)
	default:
		a.add(action, a.anyNode())
	}
	a.wait(pick(a.Rand, 30, 3000))
}

// disaster adds a failure that needs a backup or an operator's decision.
func (a *scheduleBuilder) disaster() {
	a.add("backup", a.anyNode())
	a.wait(2000)
	a.add(pick(a.Rand, "restore", "restore", "lose-all", "lose-majority"), a.anyNode())
	a.wait(2000)
}

// upgrade upgrades the nodes one by one. The operator is impatient and may try to raise the level even while a node is
// down for its upgrade.
func (a *scheduleBuilder) upgrade() {
	order := a.shuffledNodes()
	for i, node := range order {
		slow := i > 0 && a.IntN(3) > 0
		if slow {
			a.add("stop", node)
			a.waitAtLeast(300)
			a.add("take-level", order[a.IntN(i)])
			a.waitAtLeast(400)
		}
		if a.add("upgrade", node); slow {
			a.add("start", node)
		}
		a.wait(2000)
		a.add(pick(a.Rand, "take-level", "take-level", "take-level", "take-level", "downgrade"), node)
	}
}
