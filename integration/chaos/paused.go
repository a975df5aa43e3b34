package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// PausedTimeout is each Raft timeout of a leader that is about to be paused. Timers cannot be stopped, so a long
// timeout imitates the clock of a paused virtual machine.
const PausedTimeout = 20 * time.Second

// pauseLeader cuts off a leader that does not notice, with as many followers as a minority has room for. The others
// elect a leader, write and go down. One of them returns with an old copy of its directory, or if lostLog is not 0,
// without its log. The old leader then resumes, and must commit nothing with that node's help.
func pauseLeader(r *run, leader *node, lostLog int) error {
	if r.reversion != nil || r.hasSites() {
		return errSkip
	}
	if err := mendBareNodes(r, nil, 0); err != nil {
		return err
	}

	others := where(r.members(), func(n *node) bool { return n != leader })
	majority := others[len(others)/2-1:]
	forgetful := majority[0]
	if err := errors.Join(takeImage(r, forgetful, 0), r.leadWithLongTimeout(leader)); err != nil {
		return err
	}

	across := func(from, to *node) bool { return slices.Contains(majority, from) != slices.Contains(majority, to) }
	if err := r.setLinks(Link{Cut: true}, across); err != nil {
		return err
	}
	if err := errors.Join(r.awaitRecords("writing", majority), r.halt(Kill, majority...)); err != nil {
		return err
	}
	for _, n := range majority {
		n.keptDown = true
	}

	lose := restoreOldCopy
	if lostLog != 0 {
		lose = loseLog
	}
	if err := lose(r, forgetful, 0); err != nil {
		return err
	}

	r.count("fault paused-leader")
	forgetful.keptDown = false
	if err := errors.Join(r.runFor(time.Second), r.setLinks(Link{}, across), r.runFor(PausedTimeout/2)); err != nil {
		return err
	}

	leader.pauses = false
	return r.halt(Kill, leader)
}

// leadWithLongTimeout restarts a node with PausedTimeout, and returns as soon as it leads. Its heartbeats are then too
// rare to keep the others from an election.
func (r *run) leadWithLongTimeout(n *node) error {
	n.pauses = true
	if err := r.halt(Stop, n); err != nil {
		return err
	}

	return r.retryUntilOK("handing over to "+n.name, func(ctx context.Context) error {
		return r.onBareNode(n, func(b *BareNode) error {
			if b.Status().Leader {
				return nil
			}
			_, err := b.TransferLeadership(ctx, n.name)
			return errors.Join(fmt.Errorf("%s does not lead", n.name), err)
		})
	})
}

func loseLog(r *run, n *node, _ int) error {
	return r.damage(n, func() error { return os.Remove(filepath.Join(n.dataDir(), "raft", "raft.db")) })
}
