package consensus

import (
	"context"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/transport"
)

// wire is Raft's network transport with what Raft leaves to its transport: every call is for one incarnation of a node,
// votes pass only between nodes of which none has forgotten anything, pipelines end (pipeline.go), and who was away is not made
// to wait (returning.go).
type wire struct {
	*raft.NetworkTransport
	n         *Node
	calls     chan raft.RPC // what the others ask, votes judged
	followers *returning
	pulse     *pulse
}

func newWire(n *Node, t *raft.NetworkTransport) wire {
	w := wire{NetworkTransport: t, n: n, calls: make(chan raft.RPC), followers: newReturning(n.ctx, n.leadsFollower)}
	w.pulse = &pulse{gap: HeartbeatGap(n.cfg.Raft.HeartbeatTimeout)}
	go w.screen()
	return w
}

// AppendEntriesPipeline implements raft.Transport.
func (w wire) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := w.NetworkTransport.AppendEntriesPipeline(id, incarnation(id, target))
	if err != nil {
		return nil, err
	}
	return newPaced(newPipeline(p), &w.n.pace), nil
}

// AppendEntries implements raft.Transport.
func (w wire) AppendEntries(id raft.ServerID, target raft.ServerAddress, q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) error {
	confine(q)
	follower := w.to(id, target)
	call := func() error { return follower(q, a) }
	err := w.followers.append(id, q, func() error {
		if isHeartbeat(q) {
			return w.pulse.send(w.n.ctx, id, call)
		}
		return call()
	})
	if err != nil {
		return err
	}
	if mismatch := !a.Success && a.NoRetryBackoff; mismatch {
		a.Success = w.n.hasAlready(follower, *q, a.LastLog, q.PrevLogEntry+uint64(len(q.Entries)))
	}
	return notStored(q, a)
}

func (w wire) to(id raft.ServerID, target raft.ServerAddress) ask {
	return func(q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) error {
		return w.NetworkTransport.AppendEntries(id, incarnation(id, target), q, a)
	}
}

// InstallSnapshot implements raft.Transport.
func (w wire) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, q *raft.InstallSnapshotRequest, a *raft.InstallSnapshotResponse, data io.Reader) error {
	return w.followers.carry(id, q.Term, func() error {
		if w.n.isPast(w.to(id, target), q) {
			a.Term, a.Success = q.Term, true
			return nil
		}
		return w.NetworkTransport.InstallSnapshot(id, incarnation(id, target), q, a, data)
	})
}

// TimeoutNow implements raft.Transport.
func (w wire) TimeoutNow(id raft.ServerID, target raft.ServerAddress, q *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse) error {
	return w.n.timeoutNow(raft.Server{ID: id, Address: target}, q)
}

// RequestVote implements raft.Transport.
func (w wire) RequestVote(id raft.ServerID, target raft.ServerAddress, q *raft.RequestVoteRequest, a *raft.RequestVoteResponse) error {
	if err := w.n.mayAsk(id, logEnd{q.LastLogTerm, q.LastLogIndex}); err != nil {
		return err
	}
	return w.NetworkTransport.RequestVote(id, incarnation(id, target), q, a)
}

// RequestPreVote implements raft.WithPreVote.
func (w wire) RequestPreVote(id raft.ServerID, target raft.ServerAddress, q *raft.RequestPreVoteRequest, a *raft.RequestPreVoteResponse) error {
	if err := w.n.mayAsk(id, logEnd{q.LastLogTerm, q.LastLogIndex}); err != nil {
		return err
	}
	return w.NetworkTransport.RequestPreVote(id, incarnation(id, target), q, a)
}

func incarnation(id raft.ServerID, target raft.ServerAddress) raft.ServerAddress {
	return transport.Incarnation(string(target), string(id))
}

// Consumer implements raft.Transport.
func (w wire) Consumer() <-chan raft.RPC { return w.calls }

// screen hands on what the others ask until the node closes. Requests for a vote are judged beside the others, since
// that takes a question to the candidate.
func (w wire) screen() {
	select {
	case <-w.n.running: // what is judged needs Raft, which is being made
	case <-w.n.ctx.Done():
		return
	}
	for {
		select {
		case asked := <-w.NetworkTransport.Consumer():
			switch q := asked.Command.(type) {
			case *raft.AppendEntriesRequest:
				confine(q) // its leader may run an earlier release
				if w.n.mayMissSnapshot(q) {
					_, snapshot := w.n.ends()
					meetAtSnapshot(q, snapshot)
				}
				w.pass(asked)
			case *raft.RequestVoteRequest:
				go w.judge(asked, w.sender(q.RPCHeader), logEnd{q.LastLogTerm, q.LastLogIndex}, &raft.RequestVoteResponse{})
			case *raft.RequestPreVoteRequest:
				go w.judge(asked, w.sender(q.RPCHeader), logEnd{q.LastLogTerm, q.LastLogIndex}, &raft.RequestPreVoteResponse{})
			case *raft.InstallSnapshotRequest:
				if err := w.n.mayInstall(logEnd{q.LastLogTerm, q.LastLogIndex}); err != nil {
					go func() {
						_, _ = io.Copy(io.Discard, asked.Reader) // the connection goes on behind it
						asked.Respond(&raft.InstallSnapshotResponse{}, err)
					}()
					continue
				}
				w.pass(asked)
			default:
				w.pass(asked)
			}
		case <-w.n.ctx.Done():
			return
		}
	}
}

func (w wire) pass(asked raft.RPC) {
	select {
	case w.calls <- asked:
	case <-w.n.ctx.Done():
		asked.Respond(nil, raft.ErrTransportShutdown)
	}
}

func (w wire) sender(h raft.RPCHeader) raft.Server {
	return raft.Server{ID: raft.ServerID(h.ID), Address: w.DecodePeer(h.Addr)}
}

// judge passes a request for a vote on, or answers with no, which is an answer without a vote.
func (w wire) judge(asked raft.RPC, candidate raft.Server, log logEnd, no any) {
	if err := w.n.mayVote(candidate, log); err != nil {
		w.n.log.Info("no vote is given", "candidate", candidate.Address, "because", err)
		asked.Respond(no, nil)
		return
	}
	w.n.overlookFormerLeader(asked.Command)
	w.pass(asked)
}

// formationEntry is the index of the entry that forms a cluster. A log that ends there holds nothing that was acknowledged.
const formationEntry = 1

// mayVote returns nil when this node may give candidate a vote; log is the end of the candidate's.
//
// A node that is not in its own configuration is new, or came back empty. It votes for a cluster that is being formed. A later
// request of release 1 may be meant for whom it replaces, whose log it does not have. One of a later release is for this very
// node, so it is in the candidate's configuration; it has nothing yet when the first leader stopped before it had sent anything.
func (n *Node) mayVote(candidate raft.Server, log logEnd) error {
	if err := n.isIntroduced(); err != nil {
		return err
	}
	if n.Has(n.id) {
		return n.standing(candidate.ID, log)
	}
	if log.Index <= formationEntry {
		return nil
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Raft.ElectionTimeout)
	defer cancel()
	if answer, err := n.ask(ctx, candidate); err != nil || answer.NodeID != string(candidate.ID) {
		return fmt.Errorf("node %s, id %s, has not been taken into the cluster yet", n.cfg.Name, n.id)
	}
	return nil
}

// mayAsk returns nil when this node, a candidate, may ask a voter for its vote.
func (n *Node) mayAsk(voter raft.ServerID, log logEnd) error {
	if err := n.isIntroduced(); err != nil || log.Index <= formationEntry {
		return err
	}
	return n.standing(voter, log)
}

func (n *Node) isIntroduced() error {
	select {
	case <-n.introduced:
		return nil
	default:
		return fmt.Errorf("node %s has just started and still asks the others what they remember of it", n.cfg.Name)
	}
}
