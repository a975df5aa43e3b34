package chaos

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"
)

// Random makes the schedule of a seed. Faults that are drawn one by one rarely line up to anything dangerous, so it draws stories, each
// of them an ordinary mishap or chore, and lets up to four of them happen at the same time. Every fifth seed has the
// careless operator.
func Random(seed uint64) Schedule {
	if seed%5 == 0 {
		return Careless(seed)
	}
	s := Schedule{Seed: seed, Nodes: 3, Release: ThisRelease}
	a := &author{Rand: rand.New(rand.NewPCG(seed, 0))}
	if a.IntN(5) == 0 {
		s.Nodes = 5
	}
	a.nodes = s.Nodes
	if a.IntN(10) == 0 {
		s.Release = earlierRelease(seed)
		a.together(a.upgrade, a.mishap)
	} else {
		a.together(a.stories()...)
	}
	if a.IntN(4) == 0 {
		a.together(a.stories()...)
	}
	return a.finish(s)
}

func earlierRelease(seed uint64) int { return 1 + newRand(seed, 6).IntN(ThisRelease-1) }

// finish puts the steps into a schedule, each with the pause before it.
func (a *author) finish(s Schedule) Schedule {
	s.Steps = a.steps
	for i := len(s.Steps) - 1; i > 0; i-- {
		s.Steps[i].After -= s.Steps[i-1].After
	}
	return s
}

// author writes a schedule. While it does, After counts from the beginning.
type author struct {
	*rand.Rand
	nodes int
	steps []Step
	now   time.Duration
}

func pick[T any](rng *rand.Rand, of ...T) T { return of[rng.IntN(len(of))] }

func (a *author) stories() []func() {
	all := []func(){pick(a.Rand, a.mishap, a.badDay, a.badDay, a.worstDay, a.worstDay, a.worstDay, a.blackout, a.blackout,
		a.staleLeader, a.isolation, a.isolation, a.chore, a.chore, a.disaster)}
	for range pick(a.Rand, 0, 1, 1, 2, 2, 3) { // too many, and no majority is left that could do wrong
		all = append(all, pick(a.Rand, a.mishap, a.mishap, a.mishap, a.chore))
	}
	return all
}

// together tells the first story, and begins the others somewhere within it. Node 1 is the leader at the outset.
func (a *author) together(stories ...func()) {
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

// wait lets up to so many milliseconds pass.
func (a *author) wait(ms int) { a.now += time.Duration(a.IntN(ms)) * time.Millisecond }

// last lets at least so many milliseconds pass, and up to twice as many.
func (a *author) last(ms int) {
	a.now += time.Duration(ms) * time.Millisecond
	a.wait(ms)
}

// add puts a step behind a pause that is mostly short.
func (a *author) add(action string, node int, amount ...int) {
	a.wait(pick(a.Rand, 3, 20, 200, 500, 1200))
	a.steps = append(a.steps, Step{a.now, action, node, append(amount, 0)[0]})
}

func (a *author) each(nodes []int, actions ...string) {
	for _, i := range a.Perm(len(nodes)) {
		a.add(pick(a.Rand, actions...), nodes[i])
	}
}

func (a *author) any() int {
	return pick(a.Rand, 1, 1+a.IntN(a.nodes), 1+a.IntN(a.nodes), 1+a.IntN(a.nodes))
}

func (a *author) shuffled() []int {
	nodes := a.Perm(a.nodes)
	for i := range nodes {
		nodes[i]++
	}
	return nodes
}

var (
	endings = []string{"stop", "kill", "power-cut", "torn-write", "kill-at-answer", "kill-at-answer"}
	losses  = []string{"empty", "empty", "old-copy", "old-image", "flip"}
)

func (a *author) mishap() { a.befall(a.any()) }

// befall is one fault of one node, and mostly its end.
func (a *author) befall(node int) {
	end := "heal"
	switch a.IntN(12) {
	case 0, 1, 2:
		a.add(pick(a.Rand, endings...), node)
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
		a.add("reset", a.any())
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

// prepare takes the images that the losses of nodes need, and returns the losses.
func (a *author) prepare(nodes []int) (lose func()) {
	loss := pick(a.Rand, losses...)
	if loss == "old-copy" || loss == "old-image" {
		a.each(nodes, "image")
	}
	if loss == "old-image" {
		a.add("mend", 0)
	}
	return func() {
		for _, node := range nodes {
			a.add(loss, node)
			loss = pick(a.Rand, losses...)
		}
	}
}

// badDay ends some nodes, has some of them lose data, and starts all in some order.
func (a *author) badDay() {
	down := a.shuffled()[:1+a.IntN(a.nodes)]
	lose := a.prepare(down[:min(len(down), 1+a.IntN(a.nodes/2))])
	a.each(down, endings...)
	lose()
	a.each(down, "start")
	a.wait(4000)
}

// worstDay has a bare majority go on without the others, and then end. All but one of it lose data, and meet those that were away before
// the one that remembers is back.
func (a *author) worstDay() {
	order, few := a.shuffled(), a.nodes/2
	away, forget, remember := order[:few], order[few:2*few], order[2*few:]
	lose := a.prepare(forget)
	a.each(away, "kill")
	a.last(1000)
	a.each(order[few:], endings...)
	a.last(700) // some endings wait for their moment
	lose()
	a.each(order[:2*few], "start")
	a.last(1500)
	a.each(remember, "start")
}

// blackout takes the power from all machines at once, or from each within a write.
func (a *author) blackout() {
	a.last(1500)
	how := pick(a.Rand, "power-cut", "torn-write")
	for _, node := range a.shuffled() {
		a.steps = append(a.steps, Step{a.now, how, node, 0})
	}
	a.now += time.Second // none is back before the last has gone
	a.each(a.shuffled(), "start")
}

// staleLeader keeps a leader from noticing that it was deposed: Raft's main loop waits for the disk, from the next change on.
func (a *author) staleLeader() {
	a.add("disk-hang", 1)
	a.last(200)
	a.add("cut", 1)
	a.last(2500)
	a.add("heal", 1)
	a.add("disk-repair", 1)
}

// isolation leaves a node behind for longer than its lease, at times just after the bound was lowered. With a bad disk it still hears
// the leader.
func (a *author) isolation() {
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
	a.last(3500)
	a.add(end, node)
}

// chore is something that operators do.
func (a *author) chore() {
	switch action := pick(a.Rand, "seal", "seal-cluster", "remove", "replace", "demote", "transfer", "rekey", "bound", "replica"); action {
	case "bound":
		a.add(action, 0, 1000+a.IntN(4000))
	case "replica":
		a.add(action, 0)
		a.wait(3000)
		a.befall(a.nodes + 1)
	default:
		a.add(action, a.any())
	}
	a.wait(pick(a.Rand, 30, 3000))
}

// disaster is what needs a backup, or a person's decision.
func (a *author) disaster() {
	a.add("backup", a.any())
	a.wait(2000)
	a.add(pick(a.Rand, "restore", "restore", "lose-all", "lose-majority"), a.any())
	a.wait(2000)
}

// upgrade goes from node to node, with an impatient operator, who may ask for the level even while a node is down for its turn.
func (a *author) upgrade() {
	order := a.shuffled()
	for i, node := range order {
		slow := i > 0 && a.IntN(3) > 0
		if slow {
			a.add("stop", node)
			a.last(300)
			a.add("take-level", order[a.IntN(i)])
			a.last(400)
		}
		if a.add("upgrade", node); slow {
			a.add("start", node)
		}
		a.wait(2000)
		a.add(pick(a.Rand, "take-level", "take-level", "take-level", "take-level", "downgrade"), node)
	}
}
