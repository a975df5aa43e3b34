package chaos

import (
	"cmp"
	"slices"
	"time"
)

// withAuditFaults adds audit sinks and their faults to a finished schedule. It has its own random stream, and the other
// steps keep their times.
func withAuditFaults(s Schedule) Schedule {
	a := &scheduleBuilder{Rand: newRand(s.Seed, 31), nodes: s.Nodes}
	sinks := pick(a.Rand, nil, nil, []string{sinkCollector}, []string{sinkCollector}, []string{sinkCollector},
		[]string{sinkCollector, sinkOptOut}, []string{sinkCollector, sinkFile},
		[]string{sinkCollector, sinkFile, sinkRequireTwo})
	for _, action := range sinks {
		a.steps = append(a.steps, Step{Action: action})
	}
	var length time.Duration
	for _, step := range s.Steps {
		length += step.After
		step.After = length
		if step.Action == "empty" && a.IntN(2) == 0 {
			step.Action = "new-machine"
		}
		a.steps = append(a.steps, step)
	}
	node, begin := a.anyNode(), time.Duration(a.Int64N(length.Milliseconds()/2+1))*time.Millisecond
	overlap := func(oneIn int, story func()) {
		a.now = begin
		a.sometimes(oneIn, story)
	}
	if sinks != nil {
		overlap(1, func() { a.collectorOutage(node) })
	}
	// The scenarios with sites rely on the nodes that they leave running.
	if s.Sites == "" && a.IntN(3) == 0 {
		overlap(1, func() { a.auditDiskFault(node, slices.Contains(sinks, sinkFile)) })
		overlap(2, func() { a.restarts(node) })
	}
	slices.SortStableFunc(a.steps, func(x, y Step) int { return cmp.Compare(x.After, y.After) })
	return a.finish(s)
}

// collectorOutage stops a node's collector, or lets it hang. If it stops after hanging, it loses its buffers.
func (a *scheduleBuilder) collectorOutage(node int) {
	hangs := a.IntN(3) > 0
	if hangs {
		a.add("collector-hang", node, pick(a.Rand, 500, 5000, 1_000_000))
		a.wait(5000)
	}
	if !hangs || a.IntN(3) > 0 {
		a.add("collector-stop", node)
		a.wait(2000)
	}
	a.add("collector-start", node)
}

func (a *scheduleBuilder) auditDiskFault(node int, twoFiles bool) {
	if twoFiles && a.IntN(2) == 0 {
		a.add("second-file-full", node, a.IntN(3000))
	}
	if a.IntN(4) == 0 {
		a.add("audit-hang", node)
	} else {
		a.add("audit-full", node, pick(a.Rand, 0, a.IntN(3000)))
	}
	a.waitAtLeast(1500)
	a.add("audit-repair", node)
}

func (a *scheduleBuilder) restarts(node int) {
	for range 1 + a.IntN(2) {
		a.wait(2000)
		a.add(pick(a.Rand, "stop", "kill", "kill-at-record", "kill-at-record", "power-cut"), node)
		a.add("start", node)
	}
}
