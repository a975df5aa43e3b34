package cluster

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/internal/testutil/effort"
	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/server/cluster/rafttest"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// useDefaultTiming gives all nodes the timeouts of a real server.
func (c *simCluster) useDefaultTiming() {
	for _, n := range c.nodes {
		n.timing = Timing{HeartbeatTimeout: 350 * time.Millisecond, ElectionTimeout: 350 * time.Millisecond,
			PromotionDelay: time.Second, Checkpoint: time.Hour, SnapshotInterval: time.Hour}
		n.ticks = 0
	}
}

// lose returns the fate of a message that is lost with its connection if the condition holds, and otherwise passes.
func lose(condition bool) rafttest.Fate { return rafttest.Fate{Reset: condition, Drop: condition} }

func (n *testNode) server() raft.Server {
	return raft.Server{ID: raft.ServerID(n.r.nodeID), Address: raft.ServerAddress(n.name)}
}

// handOver makes next the leader.
func (c *simCluster) handOver(next *testNode) {
	c.t.Helper()
	c.until(next.name+" leads", func() bool {
		_, err := next.r.TransferLeadership(context.Background(), next.name)
		return err == nil && next.r.Status().Leader
	})
}

// A heartbeat of a later term must wait for Raft's main loop, which is kept in a write here.
func TestHeartbeatChangesNoTermBesideTheMainLoop(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		c.useDefaultTiming()
		c.run()
		leader := c.settled()
		busy, next := c.others(leader)[0], c.others(leader)[1]
		term, applied := leader.r.raft.CurrentTerm(), make(chan struct{})
		resume := sync.OnceFunc(func() { busy.faults.set(nil, nil); close(applied) })
		defer resume()
		busy.faults.set(applied, nil)
		leader.put("keeps the main loop busy")
		c.until("it is in the write", func() bool { return busy.faults.holds() > 0 })
		// The busy node cannot pass a vote request on, so it hears of the new term only by heartbeats.
		_ = leader.r.raft.Transfer(context.Background(), next.server())
		c.leader(leader.name)
		time.Sleep(time.Second) // The new leader sends ten heartbeats in this time.
		// Entering a term begins with forgetting the leader. The term itself would wait for the disk.
		if name, now := busy.r.raft.LeaderName(), busy.r.raft.CurrentTerm(); name != leader.name || now != term {
			t.Errorf("it follows %q in term %d, while its main loop is in term %d", name, now, term)
		}
		resume()
		c.writeEverywhere("afterwards")
	})
}

func TestSlowFollowersKeepTheirLeader(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		c.useDefaultTiming()
		c.run()
		leader := c.settled()
		term := leader.r.raft.CurrentTerm()
		for _, n := range c.others(leader) {
			n.faults.writeTime.Store(int64(300 * time.Millisecond))
		}
		var calls sync.WaitGroup
		var read atomic.Int64
		for i := range 200 {
			calls.Go(func() { _, _ = leader.r.Propose(context.Background(), leader.txn(fmt.Sprint(i), []byte("x"))) })
			calls.Go(func() {
				if leader.r.Confirm(context.Background()) == nil {
					read.Add(1)
				}
			})
			time.Sleep(100 * time.Millisecond)
		}
		calls.Wait()
		if now := leader.r.raft.CurrentTerm(); read.Load() != 200 || now != term {
			t.Errorf("%d of 200 reads succeed, in the terms %d to %d", read.Load(), term, now)
		}
	})
}

func TestCrashBetweenTheWritesOfAVoteInventsNone(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		c.run()
		c.settled()
		first, second, voter := c.nodes["node1"], c.nodes["node2"], c.nodes["node3"]
		for _, next := range []*testNode{second, first} {
			c.handOver(next)
			c.writeEverywhere("under " + next.name)
		}
		voter.faults.voteWritesLeft.Store(2)
		c.handOver(second)
		c.until("the vote is cut short", func() bool { return voter.r.raft.Trouble() != nil })
		c.kill(voter.name)
		c.waitDead(voter.name)

		log, err := storage.OpenLog(filepath.Join(voter.dir, "raft"), storage.LogOptions{})
		if err != nil {
			c.t.Fatal(err)
		}
		defer log.Close()
		term, _ := log.GetUint64([]byte("CurrentTerm"))
		voted, _ := log.GetUint64([]byte("LastVoteTerm"))
		if candidate, _ := log.Get([]byte("LastVoteCand")); voted == term || term != second.r.raft.CurrentTerm() {
			t.Errorf("in term %d, the disk has a vote for %s in term %d", term, candidate, voted)
		}
	})
}

// A follower deletes the log that a snapshot has replaced, slowly, when its leader dies. It has lost nothing, and its
// vote is needed.
func TestLeaderDiesDuringAnInstall(t *testing.T) {
	t.Parallel()
	for seed := range uint64(effort.Pick(4, 20)) {
		simulate(t, seed, 3, func(c *simCluster) {
			c.useDefaultTiming()
			for _, n := range c.nodes {
				n.timing.TrailingLogs = 1
			}
			c.run()
			leader := c.settled()
			slow := c.others(leader)[0]
			c.raft.SetFaults(func(m rafttest.Message) rafttest.Fate { return lose(m.To == slow.name && !m.Call) })
			var last uint64
			for i := range 10 {
				last = leader.put(fmt.Sprint(i)).Index
			}
			c.snapshot(leader.name)
			slow.faults.deletionTime.Store(int64(2500 * time.Millisecond))
			c.raft.SetFaults(nil)
			c.until("the snapshot is restored", func() bool { return slow.opened.OpenedIndex() >= last })
			c.kill(leader.name)
			c.leader(leader.name)
			if doubt := slow.r.raft.Doubt(); doubt != consensus.NoDoubt {
				t.Error(doubt)
			}
		})
	}
}

// timeToLeader kills the leader, and returns how long the others take to have a leader that serves.
func (c *simCluster) timeToLeader(old *testNode) time.Duration {
	c.t.Helper()
	c.kill(old.name)
	begun := time.Now()

	// A split vote is repeated after up to two election timeouts, which can be most of the harness's patience.
	leads := func(n *testNode) bool { return n.r.Status().Leader }
	for time.Since(begun) < 4*old.timing.ElectionTimeout && !slices.ContainsFunc(c.running(), leads) {
		transport.Pause(context.Background(), 5*time.Millisecond)
	}

	c.leader(old.name)
	return time.Since(begun)
}

func TestElectionOnSlowDisks(t *testing.T) {
	t.Parallel()
	for _, play := range []struct {
		size, slow int // how many nodes there are, and how many of the survivors are slow
		write      time.Duration
	}{{3, 2, 200}, {3, 2, 500}, {3, 1, 500}, {5, 4, 500}, {5, 2, 500}, {3, 2, 1000}} {
		t.Run(fmt.Sprintf("%d of %d at %d ms", play.slow, play.size, play.write), func(t *testing.T) {
			t.Parallel()
			var took []time.Duration
			for seed := range uint64(effort.Pick(4, 100)) {
				simulate(t, seed, play.size, func(c *simCluster) {
					c.useDefaultTiming()
					for _, n := range c.nodes {
						if play.write > 500 { // The manual advises this timeout.
							n.timing.ElectionTimeout = 10 * play.write * time.Millisecond
						}
					}
					c.run()
					leader := c.settled()
					for _, n := range c.others(leader)[:play.slow] {
						n.faults.writeTime.Store(int64(play.write * time.Millisecond))
					}
					if seed%2 == 1 { // The slow nodes then lack an entry, and cannot be elected.
						leader.put("last")
					}
					took = append(took, c.timeToLeader(leader)) // This fails if it takes too long.
				})
			}
			t.Log(took)
		})
	}
}

// Once there is a leader again, nothing is left of the longer timeouts.
func TestElectionAfterDisksHaveRecovered(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		c.useDefaultTiming()
		c.run()
		old := c.settled()
		for _, n := range c.others(old) {
			n.faults.writeTime.Store(int64(500 * time.Millisecond))
		}
		c.timeToLeader(old)
		for _, n := range c.nodes {
			n.faults.writeTime.Store(0)
		}
		c.waitAllVoters()
		for _, n := range c.nodes {
			if timeout := n.r.raft.ReloadableConfig().ElectionTimeout; timeout != n.timing.ElectionTimeout {
				t.Errorf("%s keeps an election timeout of %v", n.name, timeout)
			}
		}
	})
}

// A voter misses the promotion of another, and then the leader dies. Only the promoted node has the whole log.
func TestVoteForACandidateThatWasPromotedUnseen(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		for _, n := range c.nodes {
			n.timing.PromotionDelay = time.Hour // The test promotes the node itself.
		}
		c.run()
		first := c.settled()
		promoted, behind := c.others(first)[0], c.others(first)[1]
		must := func(f raft.Future) {
			if err := f.Error(); err != nil {
				c.t.Fatal(err)
			}
		}
		must(first.r.raft.DemoteVoter(promoted.server().ID, 0, 0))
		c.writeEverywhere("all know of the demotion")
		c.raft.SetFaults(func(m rafttest.Message) rafttest.Fate {
			// This outlasts the leader, because a request that it has sent may arrive after its death.
			return lose(m.From == first.name && m.To == behind.name && m.Kind == rafttest.Entries)
		})
		must(first.r.raft.AddVoter(promoted.server().ID, promoted.server().Address, 0, 0))
		first.put("with its vote")
		c.kill(first.name)
		if leader := c.leader(first.name); leader != promoted {
			t.Errorf("got the leader %s, want %s", leader.name, promoted.name)
		}
	})
}

// A leader whose very first write hangs is not ready, so it cannot hand over. It goes on sending heartbeats.
func TestNewLeaderWithAHangingLogGivesWay(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		c.run()
		old := c.settled()
		hung, resume := c.others(old)[0], make(chan struct{})
		defer close(resume)
		c.writeEverywhere("before")
		hung.faults.set(resume, nil)
		_ = old.r.raft.Transfer(context.Background(), hung.server())
		c.until("it is elected", func() bool { return hung.r.raft.State() == raft.Leader })
		c.leader(hung.name).put("after")
	})
}

// A leader is deposed without hearing of it, while responses to its heartbeats are still on their way. Those must not
// confirm a read.
func TestOldHeartbeatsConfirmNoRead(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		c.useDefaultTiming()
		c.run()
		old := c.settled()
		next := c.others(old)[0]
		c.writeEverywhere("before")
		handingOver := false
		c.raft.SetFaults(func(m rafttest.Message) rafttest.Fate {
			switch {
			case m.Kind == rafttest.TimeoutNow && !m.Response: // Each follower gets one more heartbeat meanwhile.
				handingOver = true
				return rafttest.Fate{Hold: 110 * time.Millisecond}
			case !handingOver || m.To != old.name || m.Call:
				return rafttest.Fate{}
			case m.Response:
				return rafttest.Fate{Hold: 200 * time.Millisecond}
			}
			return lose(true)
		})
		go func() { _ = old.r.raft.Transfer(context.Background(), next.server()) }()
		c.leader(old.name).put("after")
		if old.r.raft.State() != raft.Leader {
			c.t.Fatal("the old leader has stepped down too early")
		}
		wantKind(t, old.r.Confirm(context.Background()), rpc.KindCannotConfirm)
	})
}

// A node wins an election, and is put back to a copy from before it, while no other node has any entry of that term.
// Its voters would repeat their votes. The monitor fails the test if it leads in that term again.
func TestOldCopyDoesNotLeadItsTermAgain(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 3, func(c *simCluster) {
		c.run()
		old := c.settled()
		copied := c.others(old)[0]
		c.writeEverywhere("before")
		c.saveImage(copied.name)
		term := old.r.raft.CurrentTerm() + 1
		c.raft.SetFaults(func(m rafttest.Message) rafttest.Fate {
			isElection := m.Kind == rafttest.PreVote || m.Kind == rafttest.Vote
			isOfTerm := m.Kind == rafttest.Entries && m.Term == term
			return lose(!m.Response && (isOfTerm || isElection && m.From != copied.name))
		})
		_ = old.r.raft.Transfer(context.Background(), copied.server())
		c.until("it leads", func() bool { return copied.r.raft.State() == raft.Leader })
		c.restore(copied.name)
		c.run(copied.name)
		c.until("it leads again", func() bool { return copied.r.raft.State() == raft.Leader })
		if now := copied.r.raft.CurrentTerm(); now <= term {
			t.Errorf("it leads in term %d for the second time", now)
		}
		c.raft.SetFaults(nil)
		c.waitAllVoters()
	})
}

// Raft completes no future while its log hangs, and forgets some when it stops.
func TestFutureOfAHangingLogIsGivenUp(t *testing.T) {
	t.Parallel()
	simulate(t, 1, 1, func(c *simCluster) {
		c.run()
		leader, resume := c.settled(), make(chan struct{})
		defer close(resume)
		synctest.Wait() // If an earlier write hung, Barrier would block instead of returning a future.
		leader.faults.set(resume, nil)
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		var ended atomic.Bool
		go func() { ended.Store(await(ctx, leader.r.raft.Barrier(0)) != nil) }()
		c.until("the wait ends", ended.Load)
	})
}
