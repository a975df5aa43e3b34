package server

import (
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/storage"
)

// A node that is restarted in a loop looks healthy, or merely sealed, whenever it responds. So it counts its own runs.
// Rolling restarts stop a node on request, and seldom. A supervisor's failing probe does so too, but often.
const (
	restartPeriod = time.Hour
	manyCrashes   = 3
	manyRestarts  = 12
	settledAfter  = 10 * time.Minute // longer than Kubernetes' longest pause between restarts
	maxRuns       = 1000
)

// recordRun notes that the node is up, and returns the function that notes a stop on request.
func (n *node) recordRun() (stopped func()) {
	runs := n.dir.Runs()
	runs = append(runs[max(0, len(runs)-maxRuns):], storage.Run{Started: time.Now()})
	// The run before the period's first stays, because it says how that one came about.
	isRecent := func(r storage.Run) bool { return time.Since(r.Started) < restartPeriod }
	runs = runs[max(0, slices.IndexFunc(runs, isRecent)-1):]
	n.runs.Store(&runs)
	_ = n.dir.SaveRuns(runs) // The node reports a failing disk elsewhere.

	return func() {
		ended := slices.Clone(runs)
		ended[len(ended)-1].Stopped = true
		saved := make(chan error, 1)
		go func() { saved <- n.dir.SaveRuns(ended) }()
		select {
		case <-saved:
		case <-time.After(time.Second): // A hung disk must not keep the node from stopping.
		}
	}
}

func (n *node) restartWarning() string {
	runs := n.runs.Load()
	if runs == nil {
		return ""
	}
	return describeRestarts(*runs, time.Now())
}

// describeRestarts returns a warning if the last of the runs is likely to end like the others, or else "".
func describeRestarts(runs []storage.Run, now time.Time) string {
	earlier, current := runs[:len(runs)-1], runs[len(runs)-1]
	crashes := 0
	for _, r := range earlier {
		if !r.Stopped {
			crashes++
		}
	}
	isLoop := crashes >= manyCrashes || len(earlier) >= manyRestarts
	if !isLoop || now.Sub(current.Started) >= settledAfter {
		return ""
	}
	return fmt.Sprintf("this node has restarted %s within an hour, %d of them after it crashed or was killed",
		text.Count(len(earlier), "time"), crashes)
}
