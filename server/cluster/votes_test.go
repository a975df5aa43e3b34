package cluster

import (
	"context"
	"testing"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// A demoted member stays without a vote until it is promoted, even if the leader changes or the member returns without
// its data.
func TestVotesAreTakenAndGiven(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		old := c.settled()
		ctx := context.Background()
		if _, err := c.follower().r.SetVote(ctx, old.name, false); err != nil { // Demote the leader itself.
			t.Fatal(err)
		}
		next := c.leader(old.name)
		votes := func(n *testNode) bool { return memberOf(t, next, n.name).Voter }
		if m := memberOf(t, next, old.name); m.Voter || !m.Demoted {
			t.Fatalf("the demoted node: %+v", m)
		}
		next.put("x")
		c.until("it still serves", func() bool { return old.r.Lease() == nil })
		old.kill()
		old.wipe()
		old.start()
		c.until("it is back, and stable for long enough to be promoted", func() bool {
			g := next.r.leadership.Load()
			if g == nil {
				return false
			}
			g.mu.Lock()
			defer g.mu.Unlock()
			m := g.members[old.r.nodeID]
			return m != nil && m.lastPollAt-m.firstPollAt > 2*next.timing.PromotionDelay
		})
		if votes(old) {
			t.Error("a node that was demoted got a vote by coming back empty")
		}
		_, err := next.r.SetVote(ctx, "nobody", true)
		wantKind(t, err, rpc.KindNotFound)
		if _, err := old.r.SetVote(ctx, old.name, true); err != nil {
			t.Fatal(err)
		}
		c.until("it votes again", func() bool { return votes(old) })
		next.put("y")
	})
}

// A voter cannot be demoted if the majority needs its vote, or if it is the last voter.
func TestNeededVotesStay(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		leader := c.settled()
		ctx := context.Background()
		far, near := c.others(leader)[0], c.others(leader)[1]
		c.isolate(far.name, true)
		c.until("one member is out of contact", func() bool {
			return !leader.r.inContact(leader.r.leadership.Load(), far.r.nodeID)
		})
		_, err := leader.r.SetVote(ctx, near.name, false)
		wantKind(t, err, rpc.KindRefused)
		for _, name := range []string{far.name, near.name} {
			if _, err := leader.r.SetVote(ctx, name, false); err != nil {
				t.Fatal(err)
			}
		}
		_, err = near.r.SetVote(ctx, leader.name, false)
		wantKind(t, err, rpc.KindRefused)
		leader.put("x")
	})
}

// If the leader does not respond to an operator's request, the error does not blame this node, and says that the
// request may have been carried out.
func TestOrdersWithoutAnAnswer(t *testing.T) {
	for name, order := range map[string]func(context.Context, *Node) error{
		"vote":  func(ctx context.Context, r *Node) error { _, err := r.SetVote(ctx, r.name, true); return err },
		"lead":  func(ctx context.Context, r *Node) error { _, err := r.TransferLeadership(ctx, ""); return err },
		"level": func(ctx context.Context, r *Node) error { _, err := r.TakeLevel(ctx); return err },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, 3, func(c *simCluster) {
				c.run(names(3)...)
				asker := c.others(c.settled())[0]
				c.until("it knows every member's release", func() bool { return len(asker.r.levelsSeen(nil).Waiting) == 0 })
				c.cut(asker.name, false, true, true)
				wantKind(c.t, order(context.Background(), asker.r), rpc.KindOutcomeUnknown)
			})
		})
	}
}

// Leadership moves to the named node, or to some other node if none is named. It never moves to a node that could not
// lead.
func TestLeadershipIsTransferred(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T) {
		c := newCluster(t, names(3)...)
		c.start()
		first := c.settled()
		ctx := context.Background()
		named, third := c.others(first)[0], c.others(first)[1]
		third.opened.sealed.Store(true)
		c.until("the leader knows that one is sealed", func() bool { return memberOf(t, first, third.name).Sealed })
		_, err := named.r.TransferLeadership(ctx, third.name)
		wantKind(t, err, rpc.KindRefused)
		_, err = named.r.TransferLeadership(ctx, "nobody")
		wantKind(t, err, rpc.KindNotFound)
		for _, name := range []string{named.name, named.name, ""} {
			leader, err := third.r.TransferLeadership(ctx, name)
			if want := map[string]string{"": first.name, named.name: named.name}[name]; err != nil || leader != want {
				t.Fatalf("%q: %q leads, %v", name, leader, err)
			}
			c.until(leader+" leads", func() bool { return c.nodes[leader].r.Status().Leader })
		}
		first.put("x")
	})
}

// A transfer has failed if the old leader still leads, or if a node other than the named one does.
func TestTransferNeedsItsSuccessor(t *testing.T) {
	threeVoters(t, func(c *simCluster, leader, first, second *testNode) {
		_, err := leader.r.awaitSuccessor(context.Background(), "")
		wantKind(c.t, err, rpc.KindNotLeader)
		_, err = first.r.awaitSuccessor(context.Background(), second.name)
		wantKind(c.t, err, rpc.KindNotLeader)
		said, err := leader.r.TransferLeadership(context.Background(), first.name)
		if seen := leader.r.raft.LeaderName(); err != nil || said != first.name || seen != said {
			c.t.Errorf("%q is said to lead, and the old leader follows %q: %v", said, seen, err)
		}
	})
}
