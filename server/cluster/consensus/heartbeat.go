package consensus

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Raft offers its transport a handler for heartbeats that runs beside the main loop, so that they need not wait for the
// disk. That handler changes the term and the role. A candidate can then enter a later term, count a vote of its old
// term, and lead beside the later term's leader (hashicorp/raft issue 695). The transport therefore never calls it.

// leaderContact holds what the transport knows of the heartbeats that this node receives.
type leaderContact struct {
	heardAfter atomic.Int64 // time from Node.started to the last heartbeat
	queued     atomic.Bool  // a heartbeat that was already answered waits for Raft's main loop
}

// SetHeartbeatHandler implements raft.Transport. It installs receiveHeartbeat in place of Raft's handler.
func (w raftTransport) SetHeartbeatHandler(func(raft.RPC)) {
	receive := w.receiveHeartbeat
	w.network.SetHeartbeatHandler(func(asked raft.RPC) {
		select {
		case <-w.n.running:
			w.n.cfg.Probe.Receive(asked, receive)
		case <-w.n.ctx.Done():
			asked.Respond(nil, raft.ErrTransportShutdown)
		}
	})
}

// receiveHeartbeat answers a heartbeat of the current term at once, so that followers with slow disks do not cost their
// leader its majority. It only reads Raft's state. The main loop gets the heartbeat afterwards, as if the network had
// delayed it. The response proves nothing: a leader uses it only for the time of its last contact.
//
// A node that may not follow the leader responds with an error, so that a leader without another majority steps down.
// Raft still gets the heartbeat, because the node must know whom to ask for a confirmation.
func (w raftTransport) receiveHeartbeat(asked raft.RPC) {
	q := asked.Command.(*raft.AppendEntriesRequest)
	contact, term := &w.n.leaderContact, w.n.CurrentTerm()
	if q.Term < term {
		// The main loop would refuse too, but may be reading a snapshot that the sender holds back for this response.
		asked.Respond(&raft.AppendEntriesResponse{RPCHeader: w.n.header(), Term: term, LastLog: w.n.LastIndex()}, nil)
		return
	}
	contact.heardAfter.Store(int64(time.Since(w.n.started)))

	leader := w.sender(q.RPCHeader)
	w.n.checkWithLeader(leader)
	err := w.n.mayFollow(leader, q.Term)
	if q.Term != term && err == nil {
		w.forward(asked)
		return
	}
	asked.Respond(&raft.AppendEntriesResponse{RPCHeader: w.n.header(), Term: term, LastLog: w.n.LastIndex(),
		Success: err == nil}, err)
	if contact.queued.CompareAndSwap(false, true) {
		go func() {
			defer contact.queued.Store(false)
			w.forward(raft.RPC{Command: q, RespChan: make(chan raft.RPCResponse, 1)})
		}()
	}
}

// LeaderSilence returns the time since this node last heard from a leader, or else since it started. Raft's own time of
// last contact stands still while the main loop is busy, for example with a snapshot.
func (n *Node) LeaderSilence() time.Duration {
	if n.State() == raft.Leader {
		return 0
	}
	sinceHeartbeat := time.Since(n.started) - time.Duration(n.leaderContact.heardAfter.Load())
	return min(time.Since(n.LastContact()), sinceHeartbeat)
}
