package cluster

import (
	"bytes"
	"fmt"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

const (
	splitReason  = "the nodes' states differ and no majority agrees: nothing is written until an operator finds out which is right"
	keptCheckups = 4
)

// verdict is what the leader says of the digests at one checkpoint.
type verdict struct {
	Index    uint64 `cbor:"1,keyasint"` // of the checkpoint; 0: nothing to say
	Majority []byte `cbor:"2,keyasint"` // digest that a majority of the voters has; nil: none, or not yet
	Split    bool   `cbor:"3,keyasint"` // digests differ and none has a majority
}

// digests is what the voters reported: checkpoint index, node id, digest. A leader keeps the newest
// few checkpoints.
type digests map[uint64]map[string][32]byte

func (d digests) note(id string, index uint64, digest []byte) {
	if index == 0 || len(digest) != 32 {
		return
	}
	if d[index] == nil {
		if len(d) >= keptCheckups {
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

// judge decides over one checkpoint. A majority is one of all voters, heard of or not: a minority
// that agrees with itself proves nothing. It is a split only once nobody's report is awaited.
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

// newest is the last checkpoint that anyone reported.
func (d digests) newest() (index uint64) {
	for i := range d {
		index = max(index, i)
	}
	return index
}

// report is how this node is, for the leader.
func (n *Node) report() pollRequest {
	bound := n.ownBound()
	n.longBound.note(bound, n.clock.Boot())
	v := n.fsm.View()
	q := pollRequest{
		Bound: bound.Milliseconds(), Sealed: bound == 0, Applied: v.Index(),
		Trouble: n.unhealthyReason(), Quarantined: n.quarantined() != "",
	}
	index, digest := v.Checkpoint()
	if index == 0 {
		return q
	}
	q.CheckIndex, q.CheckDigest = index, digest[:]
	return q
}

// illness says why this node should not lead, or "".
func (n *Node) unhealthyReason() string {
	if why := n.quarantined(); why != "" {
		return why
	}
	if why := n.diskTrouble(); why != "" {
		return why
	}
	if d := n.raft.Doubt(); d != consensus.Sure {
		return d.String()
	}
	if n.resigned.Load() {
		return stoppingReason
	}
	return n.cfg.Unfit()
}

// verdict notes a member's digest and answers with what is known of its checkpoint.
func (n *Node) verdict(g *leadership, id string, q pollRequest) verdict {
	if q.CheckIndex == 0 {
		return verdict{}
	}
	voters := n.voterIDs()
	g.mu.Lock()
	defer g.mu.Unlock()
	if q.Quarantined { // judged already: it neither counts nor makes a split
		delete(g.digests[q.CheckIndex], id)
	} else {
		g.digests.note(id, q.CheckIndex, q.CheckDigest)
	}
	return g.digests.judge(q.CheckIndex, voters, n.awaited(g))
}

// awaited says of a voter whether its digest is still to come: it is alive and well. g.mu is held.
func (n *Node) awaited(g *leadership) func(id string) bool {
	now := n.clock.Boot()
	return func(id string) bool {
		c := g.members[id]
		if c == nil {
			return now-g.since <= n.timing.Contact
		}
		return now-c.last <= n.timing.Contact && c.report.Trouble == ""
	}
}

// judge looks at the newest checkpoint as the leader: a split stops writes, until a majority shows.
func (n *Node) judge(g *leadership) {
	voters := n.voterIDs()
	g.mu.Lock()
	index := g.digests.newest()
	v := g.digests.judge(index, voters, n.awaited(g))
	g.mu.Unlock()
	if index != 0 {
		n.heedSplit(v)
	}
}

func (n *Node) heedSplit(v verdict) {
	switch {
	case v.Split && n.split.CompareAndSwap(false, true):
		n.log.Error("digests have no majority", "checkpoint", v.Index, "consequence", splitReason)
		n.tell(Event{Name: EventSplit, Reason: splitReason})
	case v.Majority != nil && n.split.CompareAndSwap(true, false):
		n.log.Info("a majority of the digests agrees again", "checkpoint", v.Index)
		n.tell(Event{Name: EventSplitEnded})
	}
}

// heed acts on the leader's verdict over the digest in q: a node whose state is not the majority's
// quarantines itself.
func (n *Node) heed(q pollRequest, v verdict) {
	n.heedSplit(v)
	if v.Index != 0 && v.Index == q.CheckIndex && v.Majority != nil && !bytes.Equal(v.Majority, q.CheckDigest) {
		n.quarantine(fmt.Sprintf("at checkpoint %d the state of this node differs from the majority's, so it serves nothing", v.Index))
	}
}

// keepAdvice is what to do with the directory of a node that differs from the others. It never costs the last copy of
// anything: the majority may be the ones that are wrong.
const keepAdvice = "its data directory may be the only one that has what the others lack: stop the node, move the directory away and keep it, start the node to let it join anew, and compare the two with 'lockstep operator fsck --compare'"

// quarantine takes this node out of service until the process ends.
func (n *Node) quarantine(why string) {
	why += "; " + keepAdvice
	if n.quarantineReason.CompareAndSwap(nil, &why) {
		n.log.Error("this node is quarantined", "reason", why)
		n.tell(Event{Name: EventQuarantined, Reason: why})
	}
	n.dropLease()
}

// quarantined says why this node is quarantined, or "". One whose state machine has stopped is too.
func (n *Node) quarantined() string {
	if err := n.fsm.Err(); err != nil {
		return "the state machine has stopped: " + err.Error()
	}
	if why := n.quarantineReason.Load(); why != nil {
		return *why
	}
	return ""
}

// Sound returns nil unless this node's state is known to be wrong; then KindQuarantined.
func (n *Node) Sound() error {
	if why := n.quarantined(); why != "" {
		return rpc.Errorf(rpc.KindQuarantined, "%s", why)
	}
	return nil
}

// checkpoint marks an index for the digests to be compared at, when something changed since the last.
func (n *Node) checkpoint(g *leadership) {
	now := n.clock.Boot()
	g.mu.Lock()
	due := now-g.checked >= n.timing.Checkpoint
	if due {
		g.checked = now
	}
	g.mu.Unlock()
	v := n.fsm.View()
	if last, _ := v.Checkpoint(); !due || last == v.Index() {
		return
	}
	command := fsm.EncodeCheckpoint(n.stamp(g))
	n.tasks.Go(func() {
		if _, err := n.apply(g.ctx, command); err != nil && g.ctx.Err() == nil {
			n.log.Warn("proposing a checkpoint failed", "error", err)
		}
	})
}
