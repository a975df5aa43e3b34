package chaos

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// A schedule of consensus runs on the same machines, with the same faults and the same robot as any other. Its nodes
// are bare: they have no API, keys or audit trail, so their time goes into elections. Users write and read plain
// records.

// BareNode is a running node of a schedule of consensus.
type BareNode struct {
	*cluster.Node
	State *fsm.FSM
}

// records holds what the users of bare nodes have written. Its fields are guarded by run.mu.
type records struct {
	serial       int
	acknowledged []string
	// forks counts the beginnings and ends of failovers. A write that overlaps one, or that a node acknowledges which
	// was left behind, need not be in the history that goes on.
	forks      int
	leftBehind []*node
	lost       string // the first evidence of a lost write
}

var errDown = errors.New("the node is down")

// onBareNode calls f with the node that runs on n's machine.
func (r *run) onBareNode(n *node, f func(*BareNode) error) error {
	bare := r.world.(Simulation).BareNode(n.index)
	if bare == nil {
		return fmt.Errorf("%s: %w", n.name, errDown)
	}
	if err := f(bare); err != nil {
		return fmt.Errorf("%s: %w", n.name, err)
	}
	return nil
}

func (r *run) playConsensus() error {
	if _, simulated := r.world.(Simulation); !simulated {
		return errors.New("schedules of consensus run only in simulation")
	}
	if err := r.prepareNodes(); err != nil {
		return err
	}
	r.level = level.Newest
	r.sites.voting = []string{""}
	for _, n := range r.nodes {
		n.votes = !n.replica
	}
	r.startWatching()
	if err := r.healAll(); err != nil {
		return fmt.Errorf("setting the cluster up: %w", err)
	}
	r.users.do(r.useRecords)
	if err := r.runSteps(); err != nil {
		return err
	}
	if r.reversion != nil {
		return r.judgeReversion()
	}

	r.users.stop()
	return r.healAll()
}

// useRecords writes and reads at random nodes, without waiting for the results.
func (r *run) useRecords(ctx context.Context) {
	rng := newRand(r.schedule.Seed, 5)
	for gap := pick(rng, 60, 150, 400); transport.Pause(ctx, time.Duration(rng.IntN(2*gap))*time.Millisecond); {
		n, writes := pick(rng, r.members()...), rng.IntN(4) > 0
		r.users.Go(func() { // The monitor judges a read from inside the node.
			if writes {
				_ = r.writeRecord(ctx, n, 1)
			} else {
				_ = r.onBareNode(n, func(b *BareNode) error { return b.Confirm(ctx) })
			}
		})
	}
}

// writeRecord writes a new record of the given size through n.
func (r *run) writeRecord(ctx context.Context, n *node, size int) error {
	r.mu.Lock()
	r.records.serial++
	id, forks := fmt.Sprint("record-", r.records.serial), r.records.forks
	r.mu.Unlock()
	return r.onBareNode(n, func(b *BareNode) error {
		v := b.State.View()
		t := &fsm.Txn{Event: "test.written", Based: b.LogNow(), Request: sha256.Sum256([]byte(id)),
			Writes: []fsm.Write{{Kind: fsm.KindSetting, ID: fsm.ID(id), Term: 1, Body: make([]byte, size),
				Revision: max(v.Index(), v.Floor(fsm.KindSetting)) + 1}}}
		rand.Read(t.ID[:])
		out, err := b.Propose(ctx, t)
		if err != nil {
			return err
		}
		if out.Status != fsm.Applied && out.Status != fsm.Repeated {
			return fmt.Errorf("the write ends with %+v", out)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.counts["call write"]++
		if forks == r.records.forks && !slices.Contains(r.records.leftBehind, n) {
			r.records.acknowledged = append(r.records.acknowledged, id)
		}
		return nil
	})
}

// awaitRecords waits until each of the nodes has passed checkRecords. A node that has passed writes no more, because
// repeated checks could outrun a node with a slow disk.
func (r *run) awaitRecords(what string, nodes []*node) error {
	for _, n := range nodes {
		if err := r.retryUntilOK(what, func(ctx context.Context) error { return r.checkRecords(ctx, n) }); err != nil {
			return err
		}
	}
	return nil
}

// checkRecords returns an error unless a node reads, writes and has a lease. It notes a lost write.
func (r *run) checkRecords(ctx context.Context, n *node) error {
	r.mu.Lock()
	due := slices.Clone(r.records.acknowledged)
	r.mu.Unlock()
	err := r.onBareNode(n, func(b *BareNode) error {
		if err := b.Confirm(ctx); err != nil {
			return err
		}
		if i := slices.IndexFunc(due, b.lacks); i >= 0 {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.records.lost = fmt.Sprintf("%s is up to date, and lacks %s", n.name, due[i])
		}
		return b.Lease()
	})
	if err != nil {
		return err
	}
	return r.writeRecord(ctx, n, 1)
}

func (b *BareNode) lacks(id string) bool {
	_, found := b.State.View().Get(fsm.KindSetting, fsm.ID(id))
	return !found
}

// bareHealth returns what the robot needs to know of a bare node's health.
func (r *run) bareHealth(n *node) (h *client.Health, err error) {
	err = r.onBareNode(n, func(b *BareNode) error {
		s := b.Status()
		h = &client.Health{Leader: s.Leader, LeaderName: s.LeaderName, AppliedIndex: s.Applied, Warning: s.Reason}
		if strings.Contains(s.DiskTrouble, storage.ErrFailed.Error()) {
			h.Reason = "disk"
		}
		return nil
	})
	return h, err
}

// recoverBareNodes is healAll's wait for bare nodes. Those that a failover has left behind first meet the others, and
// then start empty.
func (r *run) recoverBareNodes() error {
	if old := r.leftBehind(); len(old) > 0 {
		if err := errors.Join(r.runFor(time.Second), r.halt(Kill, old...)); err != nil {
			return err
		}
		for _, n := range old {
			n.leftBehind = false
			if err := os.RemoveAll(n.dataDir()); err != nil {
				return err
			}
		}
	}
	if err := r.awaitRecords("coming back", r.members()); err != nil {
		return err
	}
	return r.retryUntilOK("voting again", func(ctx context.Context) error {
		if r.pendingActions.Load() > 0 {
			return errors.New("the operator still waits for an answer")
		}
		return r.onBareNode(r.nodes[0], func(b *BareNode) error { return r.checkBareVotes(ctx, b) })
	})
}

// checkBareVotes checks that every member is healthy and votes as intended, and promotes those that were demoted.
func (r *run) checkBareVotes(ctx context.Context, b *BareNode) error {
	members, err := b.Members(ctx)
	if err != nil {
		return err
	}
	if len(members) != len(r.members()) {
		return fmt.Errorf("the members are %+v", members)
	}
	for _, m := range members {
		if m.Demoted {
			_, err := b.SetVote(ctx, m.Name, true)
			return errors.Join(fmt.Errorf("%s is demoted", m.Name), err)
		}
		if !m.Healthy || !m.Voter && !r.hasSites() || m.Site == "" && r.hasSites() {
			return fmt.Errorf("the member is %+v", m)
		}
	}
	return nil
}
