package chaos

import "time"

// Consensus generates a schedule of consensus. A storm of message faults rages for most of it, beside one main story
// and a few other faults. One seed in twenty gives a schedule of Reverted instead.
func Consensus(seed uint64) Schedule {
	if seed%20 == 19 {
		return Reverted(seed)
	}

	a := &consensusBuilder{scheduleBuilder{Rand: newRand(seed, 10)}}
	s := Schedule{Seed: seed, Nodes: pick(a.Rand, 3, 3, 3, 3, 3, 3, 3, 5), Consensus: true}
	if a.IntN(10) == 0 {
		s.Sites = pick(a.Rand, "1+2r", "1+2r", "3+1r", "3+2r", "1+1+1")
		s.Nodes = len(places(s.Sites))
	}
	a.nodes = s.Nodes
	if s.Sites != "" {
		a.spanSites(s.Sites)
		return a.finish(s)
	}
	if seed%40 == 13 {
		a.wait(pick(a.Rand, 100, 2000))
		a.add("pause-leader", a.anyNode(), a.IntN(2))
		return a.finish(s)
	}
	a.sometimes(25, func() {
		ms := pick(a.Rand, 100, 250, 400)
		for _, node := range a.shuffledNodes()[:pick(a.Rand, 1, 2, a.nodes, a.nodes, a.nodes)] {
			a.steps = append(a.steps, Step{a.now, "write-time", node, ms})
		}
	})
	stories := []func(){a.longStorm, a.stalls, pick(a.Rand, a.crashes, a.crashes, a.transfers, a.transfers,
		a.membership, a.fallBehind, a.fallBehind, a.forget)}
	for range pick(a.Rand, 0, 0, 1, 2) {
		stories = append(stories, pick(a.Rand, a.machineFault, a.machineFault, a.crashes, a.transfers))
	}
	a.addOverlapping(stories...)
	a.sometimes(2, a.loseOne)
	return a.finish(s)
}

type consensusBuilder struct{ scheduleBuilder }

const stormLength = 7 * time.Second

func (a *consensusBuilder) longStorm() {
	a.addSoon("storm", 0, 1+a.IntN(1_000_000))
	a.now += stormLength
	a.addSoon("find-leader", 0)
}

func (a *consensusBuilder) stalls() {
	a.now = a.steps[len(a.steps)-1].After - stormLength
	a.sometimes(2, func() {
		for _, node := range a.shuffledNodes()[:1+a.IntN(a.nodes)] {
			a.addSoon("disk-stalls", node)
		}
	})
}

func (a *consensusBuilder) crashes() {
	for range 1 + a.IntN(3) {
		a.add("kill-at-vote", a.anyNode())
	}
}

func (a *consensusBuilder) transfers() {
	for range 4 + a.IntN(6) {
		node := 1 + a.IntN(a.nodes)
		for range 1 + a.IntN(2) {
			a.add("transfer", node)
		}
	}
}

func (a *consensusBuilder) membership() {
	node := a.anyNode()
	if a.IntN(2) == 0 {
		a.add("remove", node)
		return
	}
	for range 1 + a.IntN(2) {
		a.add("demote", node)
		a.add("promote", node)
	}
}

// fallBehind keeps a node away for long enough to need a snapshot. A leader takes uncommitted entries along.
func (a *consensusBuilder) fallBehind() {
	node := a.anyNode()
	a.add(pick(a.Rand, "cut", "cut", "mute", "deafen"), node)
	a.waitAtLeast(1200)
	a.sometimes(2, func() { a.addSoon("reset", node) })
	a.addSoon("heal", node)
}

func (a *consensusBuilder) forget() {
	node := a.anyNode()
	a.prepareDataLoss([]int{node})()
	a.add("start", node)
}

// machineFault adds a fault as in any other schedule. Bare nodes have no users who could get an answer.
func (a *consensusBuilder) machineFault() {
	from := len(a.steps)
	a.randomFault()
	for i := range a.steps[from:] {
		if step := &a.steps[from+i]; step.Action == "kill-at-answer" {
			step.Action = "kill"
		}
	}
}

// loseOne ends all faults but one, so that the cluster needs each of the other nodes.
func (a *consensusBuilder) loseOne() {
	node := a.anyNode()
	a.sometimes(3, func() { // The storm seldom leaves a leader to lose.
		a.addSoon("calm", 0)
		a.now += time.Second
		a.addSoon("find-leader", 0)
	})
	a.steps = append(a.steps, Step{a.now, pick(a.Rand, "kill", "kill", "power-cut", "cut", "disk-hang"), node, 0},
		Step{a.now, "mend-others", node, 0})
}

// spanSites adds a story of a cluster whose last node is at another site than its first.
func (a *consensusBuilder) spanSites(layout string) {
	far := a.nodes
	a.addSoon("distance", 0, pick(a.Rand, 2, 30, 100))
	if layout != "1+1+1" && a.IntN(4) == 0 {
		a.addSoon("distance", 0, 300)
		a.addSoon("bandwidth", 0, pick(a.Rand, 500, 1000, 1000))
		a.sometimes(2, func() { a.addSoon("cut-site", far) })
		a.addSoon("bulk", 1, pick(a.Rand, 512, 1536, 1536))
		a.waitAtLeast(1000)
		return
	}
	a.addSoon("storm", 0, 1+a.IntN(1_000_000))
	a.sometimes(3, a.machineFault)
	a.waitAtLeast(1000)
	if a.IntN(3) == 0 {
		a.add("switchover", far)
		a.sometimes(2, a.crashes)
		a.waitAtLeast(1500)
		return
	}
	if a.IntN(3) == 0 && layout != "1+1+1" {
		a.add("lose-site", 1)
	} else {
		a.add("cut-site", far)
	}
	a.add("failover", far)
	a.wait(1000)
}
