package consensus

import (
	"context"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/transport"
)

// raftTransport wraps Raft's network transport and adds the behaviour that Raft leaves to its transport. Every call is
// addressed to a node id as well as a name, so that it cannot reach a node that has replaced the intended one. Votes
// are exchanged only between nodes that have not lost data. Pipelines are closed when Raft stops reading them
// (pipeline.go), and a follower that returns does not wait out a backoff (returning.go).
//
// The network transport is not embedded, so Raft can reach it only through the methods that are written here.
type raftTransport struct {
	network    *raft.NetworkTransport
	streams    *bulkLayer // the stream layer of network
	n          *Node
	followers  *followerWaiter
	heartbeats *heartbeatScheduler
}

func newRaftTransport(n *Node, network *raft.NetworkTransport, streams *bulkLayer) raftTransport {
	w := raftTransport{network: network, streams: streams, n: n, followers: newFollowerWaiter(n.ctx, n.leadsFollower)}
	w.heartbeats = &heartbeatScheduler{gap: HeartbeatGap(n.cfg.Raft.HeartbeatTimeout)}
	go w.filterIncoming()
	return w
}

// LocalAddr implements raft.Transport.
func (w raftTransport) LocalAddr() raft.ServerAddress { return w.network.LocalAddr() }

// EncodePeer implements raft.Transport.
func (w raftTransport) EncodePeer(id raft.ServerID, name raft.ServerAddress) []byte {
	return w.network.EncodePeer(id, name)
}

// DecodePeer implements raft.Transport.
func (w raftTransport) DecodePeer(name []byte) raft.ServerAddress { return w.network.DecodePeer(name) }

// header returns the header that Raft gives this node's messages.
func (n *Node) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: n.cfg.Raft.ProtocolVersion, ID: []byte(n.id), Addr: []byte(n.cfg.Name)}
}

// AppendEntriesPipeline implements raft.Transport.
func (w raftTransport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := w.network.AppendEntriesPipeline(id, incarnation(id, target))
	if err != nil {
		return nil, err
	}
	noteSent := func(q *raft.AppendEntriesRequest) { w.n.noteSent(id, q) }
	return newPacedPipeline(newPipeline(p), &w.n.signals, noteSent), nil
}

// AppendEntries implements raft.Transport.
func (w raftTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, q *raft.AppendEntriesRequest,
	a *raft.AppendEntriesResponse) error {
	capEntries(q)
	capCommitIndex(q)
	w.n.noteSent(id, q)
	follower := w.appendTo(id, target)
	call := func() error { return follower(q, a) }
	err := w.followers.append(id, q, func() error {
		if isHeartbeat(q) {
			return w.heartbeats.send(w.n.ctx, id, func() error {
				return w.streams.heartbeat(incarnation(id, target), call)
			})
		}
		return call()
	})
	if err != nil {
		return err
	}
	w.n.followersHeard.Store(id, w.n.cfg.Boot())
	if mismatch := !a.Success && a.NoRetryBackoff; mismatch {
		a.Success = w.n.followerHasLog(follower, *q, a.LastLog, q.PrevLogEntry+uint64(len(q.Entries)))
	}
	return checkStored(q, a)
}

func (w raftTransport) appendTo(id raft.ServerID, target raft.ServerAddress) appendFunc {
	return func(q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) error {
		return w.network.AppendEntries(id, incarnation(id, target), q, a)
	}
}

// InstallSnapshot implements raft.Transport.
func (w raftTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, q *raft.InstallSnapshotRequest,
	a *raft.InstallSnapshotResponse, data io.Reader) error {
	return w.followers.sendWhenReachable(id, q.Term, func() error {
		w.n.retainAfter(id, q)
		if w.n.followerIsPastSnapshot(w.appendTo(id, target), q) {
			a.Term, a.Success = q.Term, true
			return nil
		}
		return w.network.InstallSnapshot(id, incarnation(id, target), q, a, data)
	})
}

// TimeoutNow implements raft.Transport.
func (w raftTransport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, q *raft.TimeoutNowRequest,
	_ *raft.TimeoutNowResponse) error {
	return w.n.timeoutNow(raft.Server{ID: id, Address: target}, q)
}

// RequestVote implements raft.Transport.
func (w raftTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, q *raft.RequestVoteRequest,
	a *raft.RequestVoteResponse) error {
	voter := raft.Server{ID: id, Address: target}
	if err := w.n.mayRequestVote(voter, candidacy{q.Term, logEnd{q.LastLogTerm, q.LastLogIndex}}); err != nil {
		return err
	}
	return w.n.elections.requestVote(q.Term, func() error {
		return w.network.RequestVote(id, incarnation(id, target), q, a)
	})
}

// RequestPreVote implements raft.WithPreVote.
func (w raftTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, q *raft.RequestPreVoteRequest,
	a *raft.RequestPreVoteResponse) error {
	voter := raft.Server{ID: id, Address: target}
	if err := w.n.mayRequestVote(voter, candidacy{log: logEnd{q.LastLogTerm, q.LastLogIndex}}); err != nil {
		return err
	}
	if err := w.n.elections.checkIdle(); err != nil {
		return err
	}
	return w.network.RequestPreVote(id, incarnation(id, target), q, a)
}

// incarnation returns the transport address that reaches the node called target only if that node has the given id.
func incarnation(id raft.ServerID, target raft.ServerAddress) raft.ServerAddress {
	return transport.Incarnation(string(target), string(id))
}

// Consumer implements raft.Transport.
func (w raftTransport) Consumer() <-chan raft.RPC { return w.n.incoming }

// filterIncoming passes all incoming RPCs except heartbeats to receive, until the node closes.
func (w raftTransport) filterIncoming() {
	select {
	case <-w.n.running: // The checks need Raft, which is still being created.
	case <-w.n.ctx.Done():
		return
	}
	for receive := w.receive; ; {
		select {
		case asked := <-w.network.Consumer():
			w.n.cfg.Probe.Receive(asked, receive)
		case <-w.n.ctx.Done():
			return
		}
	}
}

// receive checks an RPC and forwards it to Raft. Vote requests are checked in their own goroutines, because the check
// makes a call to the candidate.
func (w raftTransport) receive(asked raft.RPC) {
	switch q := asked.Command.(type) {
	case *raft.AppendEntriesRequest:
		capCommitIndex(q) // The leader may run an earlier release.
		if err := w.n.mayFollow(w.sender(q.RPCHeader), q.Term); err != nil {
			asked.Respond(&raft.AppendEntriesResponse{}, err)
			return
		}
		if w.n.mayMissSnapshot(q) {
			if err := w.n.compareWithLeader(q.Term, logEnd{q.PrevLogTerm, q.PrevLogEntry}, q.Entries...); err != nil {
				asked.Respond(&raft.AppendEntriesResponse{}, err)
				return
			}
			_, snapshot := w.n.logAndSnapshotEnds()
			rebaseOnSnapshot(q, snapshot)
		}
		w.forward(asked)
	case *raft.RequestVoteRequest:
		go w.filterVoteRequest(asked, q)
	case *raft.RequestPreVoteRequest:
		go w.filterPreVoteRequest(asked, q)
	case *raft.InstallSnapshotRequest:
		err := w.n.mayFollow(w.sender(q.RPCHeader), q.Term)
		if err == nil {
			err = w.n.mayInstall(q.Term, logEnd{q.LastLogTerm, q.LastLogIndex})
		}
		if err != nil {
			go func() {
				// Drain the snapshot, because the connection is reused.
				_, _ = io.Copy(io.Discard, asked.Reader)
				asked.Respond(&raft.InstallSnapshotResponse{}, err)
			}()
			return
		}
		w.forward(w.n.watchSnapshot(asked, q.Size))
	default:
		w.forward(asked)
	}
}

// forward hands an RPC to Raft's main loop. No RPC reaches Raft in another way.
func (w raftTransport) forward(asked raft.RPC) {
	select {
	case w.n.incoming <- asked:
	case <-w.n.ctx.Done():
		asked.Respond(nil, raft.ErrTransportShutdown)
	}
}

func (w raftTransport) sender(h raft.RPCHeader) raft.Server {
	return raft.Server{ID: raft.ServerID(h.ID), Address: w.DecodePeer(h.Addr)}
}

// filterVoteRequest forwards a vote request to Raft if this node may vote.
func (w raftTransport) filterVoteRequest(asked raft.RPC, q *raft.RequestVoteRequest) {
	candidate, log := w.sender(q.RPCHeader), logEnd{q.LastLogTerm, q.LastLogIndex}
	if err := w.n.mayVote(candidate, candidacy{q.Term, log}); err != nil {
		w.deny(asked, &raft.RequestVoteResponse{}, candidate, err)
		return
	}
	w.n.ignoreFormerLeader(q)
	w.n.vouchFor(&q.RPCHeader, log)
	w.forward(asked)
}

// filterPreVoteRequest forwards a pre-vote request to Raft if this node may vote and no election is under way.
func (w raftTransport) filterPreVoteRequest(asked raft.RPC, q *raft.RequestPreVoteRequest) {
	candidate, log := w.sender(q.RPCHeader), logEnd{q.LastLogTerm, q.LastLogIndex}
	err := w.n.mayVote(candidate, candidacy{log: log})
	if err == nil {
		err = w.n.elections.checkIdle()
	}
	if err != nil {
		w.deny(asked, &raft.RequestPreVoteResponse{}, candidate, err)
		return
	}
	w.n.ignoreFormerLeader(q)
	w.n.vouchFor(&q.RPCHeader, log)
	response := make(chan raft.RPCResponse, 1)
	w.forward(raft.RPC{Command: q, RespChan: response})
	select {
	case r := <-response:
		if a, _ := r.Response.(*raft.RequestPreVoteResponse); a != nil && a.Granted {
			w.n.elections.notePreVote()
		}
		asked.RespChan <- r
	case <-w.n.ctx.Done():
		asked.Respond(nil, raft.ErrTransportShutdown)
	}
}

// deny responds to a candidate with denial, which grants no vote.
func (w raftTransport) deny(asked raft.RPC, denial any, candidate raft.Server, why error) {
	w.n.log.Info("a request for a vote was refused", "candidate", candidate.Address, "because", why)
	asked.Respond(denial, nil)
}

// formationEntry is the index of the entry that forms a cluster. A log that ends there holds no acknowledged data.
const formationEntry = 1

// mayVote returns nil if this node may vote for candidate.
//
// A node that is missing from its own Raft configuration is either new or has come back with an empty directory. It
// votes freely while a cluster is being formed. After that, it votes only for candidates on release 2 or later.
//
// Such a candidate addresses its request to a node id, which proves that the candidate counts this very node as a
// voter. (A voter's log can be empty if the first leader stopped before sending anything.) A candidate on release 1
// uses only the name, and may mean an earlier node of that name, whose log this node does not have.
func (n *Node) mayVote(candidate raft.Server, c candidacy) error {
	if err := n.checkFirstReportsDone(); err != nil {
		return err
	}
	if n.HasServer(n.id) || n.Doubt() == DoubtDataLost {
		return n.checkVoteAllowed(candidate, c)
	}
	if c.log.Index <= formationEntry {
		return nil
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Raft.ElectionTimeout)
	defer cancel()
	if answer, err := n.reportProgress(ctx, candidate); err != nil || answer.NodeID != string(candidate.ID) {
		return fmt.Errorf("node %s (ID %s) has not joined the cluster yet", n.cfg.Name, n.id)
	}
	return nil
}

// mayRequestVote returns nil if this node, as a candidate, may ask a voter for its vote.
func (n *Node) mayRequestVote(voter raft.Server, c candidacy) error {
	if err := n.checkFirstReportsDone(); err != nil || c.log.Index <= formationEntry {
		return err
	}
	return n.checkVoteAllowed(voter, c)
}

func (n *Node) checkFirstReportsDone() error {
	select {
	case <-n.firstReportsDone:
		return nil
	default:
		return fmt.Errorf("node %s has just started and is still checking its data with the other nodes", n.cfg.Name)
	}
}
