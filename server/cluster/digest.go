package cluster

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

const (
	splitReason = "the nodes' states differ and no majority agrees: writes are blocked until an operator " +
		"determines which state is correct"
	keptCheckpoints = 4
)

// verdict is the result of comparing the voters' state digests at one checkpoint. A checkpoint is a log entry at which
// every node computes a digest of its state.
type verdict struct {
	Index    uint64 `cbor:"1,keyasint"` // index of the checkpoint; 0 if there is no verdict
	Majority []byte `cbor:"2,keyasint"` // the digest of a majority of the voters; nil if there is none yet
	Split    bool   `cbor:"3,keyasint"` // whether digests differ and none has a majority
}

// digests holds the state digests that voters reported, by checkpoint index and node id. A leader keeps only the newest
// few checkpoints.
type digests map[uint64]map[string][32]byte

func (d digests) note(id string, index uint64, digest []byte) {
	if index == 0 || len(digest) != 32 {
		return
	}
	if d[index] == nil {
		if len(d) >= keptCheckpoints {
			oldest := index
			for i := range d {
				oldest = min(oldest, i)
			}
			if oldest == index {
				return
			}
			delete(d, oldest)
		}
		d[index] = map[string][32]byte{}
	}
	d[index][id] = [32]byte(digest)
}

// judge compares the digests that the voters reported for the checkpoint at index. A digest needs a majority of all
// voters, including those that have not reported, because agreement within a minority proves nothing. If the digests
// differ and none has a majority, judge sets Split, but not while a voter's digest is still awaited.
func (d digests) judge(index uint64, voters []string, awaited func(id string) bool) verdict {
	count, open := map[[32]byte]int{}, false
	for _, id := range voters {
		if digest, ok := d[index][id]; ok {
			count[digest]++
		} else {
			open = open || awaited(id)
		}
	}
	for digest, n := range count {
		if n > len(voters)/2 {
			return verdict{Index: index, Majority: digest[:]}
		}
	}
	return verdict{Index: index, Split: len(count) > 1 && !open}
}

// newest returns the index of the latest checkpoint that any node reported.
func (d digests) newest() (index uint64) {
	for i := range d {
		index = max(index, i)
	}
	return index
}

// statusReport builds this node's status report for the leader.
func (n *Node) statusReport() pollRequest {
	bound := n.ownBound()
	common := n.noteCommonBound()
	v := n.fsm.View()
	q := pollRequest{
		Bound: bound.Milliseconds(), Sealed: bound == 0, Applied: v.Index(),
		Trouble: n.unhealthyReason(), LowOnSpace: n.isLowOnSpace(), Quarantined: n.whyQuarantined() != "",
		SiteBound: bound > common, Lag: n.lag(), Began: v.Began(),
	}
	if n.leaseReturned.Load() {
		q.Bound = 0
	}
	index, digest := v.Checkpoint()
	if index == 0 {
		return q
	}
	q.CheckIndex, q.CheckDigest = index, digest[:]
	return q
}

// unhealthyReason returns the reason why this node should not lead, or "" if it is healthy.
func (n *Node) unhealthyReason() string {
	if why := n.whyQuarantined(); why != "" {
		return why
	}
	if why := n.diskTrouble(); why != "" {
		return why
	}
	if d := n.raft.Doubt(); d != consensus.NoDoubt {
		return d.String()
	}
	if n.resigned.Load() {
		return stoppingReason
	}
	return n.cfg.UnfitReason()
}

// recordDigest records the state digest that a member reported in q, and returns the result of comparing all digests
// for the same log index.
func (n *Node) recordDigest(g *leadership, id string, q pollRequest) verdict {
	if q.CheckIndex == 0 {
		return verdict{}
	}
	voters := n.voterIDs()
	g.mu.Lock()
	defer g.mu.Unlock()
	// A quarantined node is already known to differ from the others, so its digest is left out of the comparison.
	if q.Quarantined {
		delete(g.digests[q.CheckIndex], id)
	} else {
		g.digests.note(id, q.CheckIndex, q.CheckDigest)
	}
	return g.digests.judge(q.CheckIndex, voters, n.digestExpected(g))
}

// digestExpected returns a function that reports whether a voter's digest is still expected, which is the case if the
// voter is alive and healthy. The caller must hold g.mu.
func (n *Node) digestExpected(g *leadership) func(id string) bool {
	now := n.clock.Boot()
	return func(id string) bool {
		c := g.members[id]
		if c == nil {
			return now-g.electedAt <= n.timing.Contact
		}
		return now-c.lastPollAt <= n.timing.Contact && c.report.Trouble == ""
	}
}

// compareDigests compares the newest state digests that the leader has received. If they differ and none has a
// majority, writes are blocked until a majority agrees again.
func (n *Node) compareDigests(g *leadership) {
	voters := n.voterIDs()
	g.mu.Lock()
	index := g.digests.newest()
	v := g.digests.judge(index, voters, n.digestExpected(g))
	g.mu.Unlock()
	if index != 0 {
		n.updateSplit(v)
	}
}

func (n *Node) updateSplit(v verdict) {
	switch {
	case v.Split && n.digestSplit.CompareAndSwap(false, true):
		n.log.Error("no majority of the nodes agrees on the state digest",
			"checkpoint", v.Index, "consequence", splitReason)
		n.emit(Event{Name: EventSplit, Reason: splitReason})
	case v.Majority != nil && n.digestSplit.CompareAndSwap(true, false):
		n.log.Info("a majority of the nodes agrees on the state digest again", "checkpoint", v.Index)
		n.emit(Event{Name: EventSplitEnded})
	}
}

// applyVerdict acts on the leader's verdict about the digest in q. If this node's state differs from the majority's,
// the node quarantines itself.
func (n *Node) applyVerdict(q pollRequest, v verdict) {
	n.updateSplit(v)
	if v.Index != 0 && v.Index == q.CheckIndex && v.Majority != nil && !bytes.Equal(v.Majority, q.CheckDigest) {
		n.quarantine(fmt.Sprintf(
			"at checkpoint %d the state of this node differs from the majority's, so it refuses all requests", v.Index))
	}
}

// quarantineAdvice tells the operator what to do with the data directory of a node that differs from the others. The
// advice never destroys the last copy of any data, because the majority may be wrong.
const quarantineAdvice = "its data directory may hold the only copy of some data: stop the node, move the directory " +
	"away and keep it. Never restart the node with that directory. Start it with an empty one to let it join again, " +
	"and recover the keys that only the old directory has with 'lockstep operator snapshot merge DIR'. 'lockstep " +
	"operator fsck --compare' lists the other differences: repeat any revocations among them"

// quarantine takes this node out of service until the process ends.
func (n *Node) quarantine(why string) { n.quarantineWith(why, quarantineAdvice) }

func (n *Node) quarantineWith(why, advice string) {
	why = strings.ToValidUTF8(why, "?") + "; " + advice // Other nodes reject a report with invalid text.
	if n.quarantineReason.CompareAndSwap(nil, &why) {
		n.log.Error("this node is quarantined", "reason", why)
		n.emit(Event{Name: EventQuarantined, Reason: why})
	}
	n.lease.Drop()
}

// whyQuarantined returns the reason why this node is quarantined, or "". A node whose state machine has stopped also
// counts as quarantined.
func (n *Node) whyQuarantined() string {
	if err := n.fsm.Err(); err != nil {
		return "the state machine has stopped: " + err.Error()
	}
	if why := n.quarantineReason.Load(); why != nil {
		return *why
	}
	return ""
}

// CheckQuarantine returns a KindQuarantined error if this node's state is known to be wrong, and otherwise nil.
func (n *Node) CheckQuarantine() error {
	if why := n.whyQuarantined(); why != "" {
		return rpc.Errorf(rpc.KindQuarantined, "%s", why)
	}
	return nil
}

// maybeCheckpoint periodically proposes a checkpoint, at which the nodes compare their digests. It does nothing if the
// state has not changed since the last checkpoint.
func (n *Node) maybeCheckpoint(g *leadership) {
	now := n.clock.Boot()
	g.mu.Lock()
	due := now-g.lastCheckpoint >= n.timing.Checkpoint
	if due {
		g.lastCheckpoint = now
	}
	g.mu.Unlock()
	v := n.fsm.View()
	if last, _ := v.Checkpoint(); !due || last == v.Index() {
		return
	}
	command := fsm.EncodeCheckpoint(n.nextTimestamp(g))
	n.tasks.Go(func() {
		if _, err := n.apply(g.ctx, command); err != nil && g.ctx.Err() == nil {
			n.log.Warn("proposing a checkpoint failed", "error", err)
		}
	})
}
