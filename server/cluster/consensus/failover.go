package consensus

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// Position describes how far a node's log reaches.
type Position struct {
	LastTerm  uint64 `cbor:"1,keyasint"`
	LastIndex uint64 `cbor:"2,keyasint"`
	Term      uint64 `cbor:"3,keyasint"` // the latest term that the node has seen
	Heard     uint64 `cbor:"4,keyasint"` // the highest index that another node has reported as applied
}

// Position returns the position of this node's log.
func (n *Node) Position() Position {
	end, snapshot := n.logAndSnapshotEnds()
	if end.Index < snapshot.Index || end.Term < snapshot.Term { // See lastEntry.
		end = snapshot
	}
	p := Position{LastTerm: end.Term, LastIndex: end.Index, Term: n.CurrentTerm()}
	n.progress.mu.Lock()
	defer n.progress.mu.Unlock()
	p.Heard = n.progress.m.heard()
	return p
}

// ForgetApplied drops what the other nodes have reported as applied. A failover may go on from a shorter log, and a
// node that had lost its own would then seem forgetful again each time that it has caught up.
func (n *Node) ForgetApplied() {
	n.progress.mu.Lock()
	defer n.progress.mu.Unlock()
	n.progress.m.Heard = n.progress.m.heard() // A failover that is repeated must still show the gap.
	for i := range n.progress.m.Others {
		n.progress.m.Others[i].Applied = 0
	}
	n.progress.dirty = true
}

// FollowerHeard returns the time, by Config.Boot, at which a node last responded to a heartbeat of this node. It
// returns 0 if it never did.
func (n *Node) FollowerHeard(id string) time.Duration {
	at, _ := n.followersHeard.Load(raft.ServerID(id))
	heard, _ := at.(time.Duration)
	return heard
}

// Replay returns the state that results from this node's whole log.
func (n *Node) Replay() (*fsm.View, error) { return n.replay(wholeLog) }

// Continue makes this node the only voter of a cluster that continues its log, while Raft keeps running. Every entry of
// the log counts as committed. It is followed by the command that first returns for the resulting state, and by a
// configuration with the given servers. term is the latest term that any of them has seen.
//
// Continue acts as a leader of a much later term would: it sends this node's Raft ordinary AppendEntries requests. The
// other servers then get the entries by replication. The caller must have shut out every real leader.
//
// Before they are applied, adopt receives the transactions that this node did not know to be committed, without their
// guards and writes.
func (n *Node) Continue(ctx context.Context, term uint64, servers []raft.Server, adopt func([]fsm.Txn),
	first func(*fsm.View) ([]byte, error)) error {
	// The random part keeps the entries of two failovers from the same log apart.
	term = max(term, n.CurrentTerm(), n.Position().LastTerm) + recoveryTermGap + randomMark()%recoveryTermGap
	if err := n.appendLocally(ctx, term, 0); err != nil { // From here on, Raft rejects requests that were in flight.
		return err
	}

	last := n.Position().LastIndex
	unconfirmed, err := n.unconfirmed(last)
	if err != nil {
		return err
	}
	adopt(unconfirmed)

	if err := n.appendLocally(ctx, term, last); err != nil {
		return err
	}
	command, err := first(n.fsm.View())
	if err != nil {
		return err
	}
	var next raft.Configuration
	for _, s := range servers {
		if s.Suffrage = raft.Nonvoter; string(s.ID) == n.id {
			s.Suffrage = raft.Voter
		}
		next.Servers = append(next.Servers, s)
	}
	// The log stores both entries in one transaction.
	err = n.appendLocally(ctx, term, last+2,
		&raft.Log{Index: last + 1, Term: term, Type: raft.LogCommand, Data: command},
		&raft.Log{Index: last + 2, Term: term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(next)})
	if err != nil {
		return err
	}
	return n.resumeElections()
}

// unconfirmed returns the ids and events of the transactions up to an index that this node has never applied.
func (n *Node) unconfirmed(last uint64) (all []fsm.Txn, _ error) {
	_, snapshot := n.logAndSnapshotEnds()
	for index := max(snapshot.Index, n.progress.noteApplied(n.fsm.View().Index())) + 1; index <= last; index++ {
		var entry raft.Log
		err := n.entries.GetLog(index, &entry)
		if errors.Is(err, raft.ErrLogNotFound) || (err == nil && entry.Type != raft.LogCommand) {
			continue // A snapshot has replaced a missing entry, so it was committed.
		} else if err != nil {
			return nil, err
		}

		command, _ := fsm.DecodeCommand(entry.Data) // The state machine reports a command that it cannot read.
		for _, t := range command.Txns {
			all = append(all, fsm.Txn{ID: t.ID, Event: t.Event})
		}
	}
	return all, nil
}

// appendLocally hands an AppendEntries request to this node's Raft, and waits until the committed entries are applied.
func (n *Node) appendLocally(ctx context.Context, term, commit uint64, entries ...*raft.Log) error {
	response := make(chan raft.RPCResponse, 1)
	q := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: n.cfg.Raft.ProtocolVersion},
		Term: term, Entries: entries, LeaderCommitIndex: commit}
	select {
	case n.incoming <- raft.RPC{Command: q, RespChan: response}:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case r := <-response:
		if a, _ := r.Response.(*raft.AppendEntriesResponse); a == nil || !a.Success {
			return errors.Join(rpc.Errorf(rpc.KindDisk, "node %s could not write its log", n.cfg.Name), r.Error)
		}
	case <-ctx.Done():
		return ctx.Err()
	}
	index, err := n.CommandIndex()
	if err != nil {
		return err
	}
	return n.fsm.Wait(ctx, index)
}
