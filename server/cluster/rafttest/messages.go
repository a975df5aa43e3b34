package rafttest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/transport"
)

// These are the kinds of Raft's messages. The kind of any other call is the name of its method.
const (
	Heartbeat  = "heartbeat"
	Entries    = "entries"
	PreVote    = "pre-vote"
	Vote       = "vote"
	Snapshot   = "snapshot"
	TimeoutNow = "timeout-now"
)

// Message is a request, or the response to one.
type Message struct {
	From, To string // the names of its sender and its receiver
	Kind     string
	Response bool
	Call     bool   // it belongs to a call of Lockstep's own, not to Raft
	Term     uint64 // the term of Raft's request, or 0
	Bytes    int    // of the entries in a request
	ToTerm   uint64 // the term that its receiver has stored
}

// Fate is what happens to a message. The zero value lets it pass.
type Fate struct {
	Hold  time.Duration // it arrives this much later
	Drop  bool          // it never arrives
	Reset bool          // the caller gets an error at once; a request still arrives, unless it is dropped
}

// Faults decides the fate of a message. It is called for one message at a time, and must not block. The fate of a
// response is decided together with that of its request.
type Faults func(Message) Fate

// SetFaults replaces the faults of all messages from now on. With nil, they all pass.
func (m *Monitor) SetFaults(f Faults) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.faults = f
}

// fates returns the fates of a request and of its response. The caller holds mu.
func (m *Monitor) fates(request Message) (there, back Fate) {
	if m.faults == nil {
		return Fate{}, Fate{}
	}
	there = m.fate(request)
	if !there.Drop && !there.Reset {
		response := request
		response.From, response.To, response.Response = request.To, request.From, true
		response.Bytes = 0
		back = m.fate(response)
	}
	return there, back
}

func (m *Monitor) fate(message Message) Fate {
	if receiver := m.running[message.To]; receiver != nil {
		message.ToTerm = receiver.term
	}
	f := m.faults(message)
	if f != (Fate{}) {
		m.counts["message-fault"]++
		m.tracef("raft: %+v meets %+v", message, f)
	}
	return f
}

var errReset = errors.New("the connection was reset")

func describe(request any) (kind string, term uint64) {
	switch q := request.(type) {
	case *raft.AppendEntriesRequest:
		if q.PrevLogEntry == 0 && len(q.Entries) == 0 && q.LeaderCommitIndex == 0 {
			return Heartbeat, q.Term
		}
		return Entries, q.Term
	case *raft.RequestVoteRequest:
		return Vote, q.Term
	case *raft.RequestPreVoteRequest:
		return PreVote, q.Term
	case *raft.InstallSnapshotRequest:
		return Snapshot, q.Term
	}
	return TimeoutNow, 0
}

// Receive implements consensus.Probe.
func (p *Probe) Receive(asked raft.RPC, deliver func(raft.RPC)) {
	kind, term := describe(asked.Command)
	header := asked.Command.(raft.WithRPCHeader).GetRPCHeader()
	request := Message{From: string(header.Addr), To: p.name, Kind: kind, Term: term}
	if q, ok := asked.Command.(*raft.AppendEntriesRequest); ok {
		for _, entry := range q.Entries {
			request.Bytes += len(entry.Data)
		}
	}
	var there, back Fate
	p.locked(func() {
		p.checkRequest(request, string(header.ID))
		there, back = p.m.fates(request)
	})
	if there == (Fate{}) && back == (Fate{}) && kind != Vote {
		deliver(asked)
		return
	}
	go p.carry(request, asked, deliver, there, back)
}

// checkRequest checks that only the leader of a term acts as its leader.
func (p *Probe) checkRequest(q Message, senderID string) {
	sender := p.m.disks[senderID]
	if sender == nil || sender.histories[q.Term] == nil || q.Kind == PreVote || q.Kind == TimeoutNow {
		return
	}
	h := sender.histories[q.Term]
	p.m.byTerm[q.Term] = h
	if q.Kind == Snapshot {
		p.m.counts["snapshot-sent"]++
	}
	if leader := h.leaders[q.Term]; q.Kind != Vote && leader != nil && leader.id != senderID {
		p.m.violated(OneLeader, "%s sends %s in term %d, whose leader is %s", q.From, q.Kind, q.Term, leader.name)
	}
}

// carry takes a request to Raft and its response back, each with its fate. Like a slow network, it keeps the later
// requests of the same connection waiting.
func (p *Probe) carry(request Message, asked raft.RPC, deliver func(raft.RPC), there, back Fate) {
	response := make(chan raft.RPCResponse, 1)
	arrived := raft.RPC{Command: asked.Command, Reader: asked.Reader, RespChan: response}
	if there.Reset {
		if asked.Reader != nil { // A snapshot can be read only until the response.
			state, _ := io.ReadAll(asked.Reader)
			arrived.Reader = bytes.NewReader(state)
		}
		asked.Respond(nil, errReset)
	}
	if there.Drop || !transport.Pause(p.ctx, there.Hold) {
		return
	}
	deliver(arrived)
	var r raft.RPCResponse
	select {
	case r = <-response:
	case <-p.ctx.Done():
		return
	}
	if a, _ := r.Response.(*raft.RequestVoteResponse); a != nil && a.Granted {
		p.locked(func() { p.checkGrant(vote{request.Term, request.From}) })
	}
	switch {
	case there.Reset:
	case back.Reset:
		asked.Respond(nil, errReset)
	case !back.Drop && transport.Pause(p.ctx, back.Hold):
		asked.RespChan <- r
	}
}

// callTimeout is how long a call whose message was dropped takes to fail, if its caller waits for that long.
const callTimeout = 10 * time.Second

// Intercept implements transport.Intercept. A request that is held still arrives after its caller has given up.
func (p *Probe) Intercept(ctx context.Context, to, method string, payload []byte, send transport.Send) ([]byte, error) {
	var there, back Fate
	p.locked(func() { there, back = p.m.fates(Message{From: p.name, To: to, Kind: method, Call: true}) })
	if there == (Fate{}) && back == (Fate{}) || ctx.Err() != nil {
		return send(ctx, payload)
	}
	type result struct {
		answer []byte
		err    error
	}
	reset := result{err: &transport.CallError{Sent: true, Err: errReset}}
	results, payload := make(chan result, 2), bytes.Clone(payload)
	if there.Reset {
		results <- reset
	}
	go func() {
		if there.Drop {
			return
		}
		time.Sleep(there.Hold)
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		defer cancel()
		answer, err := send(ctx, payload)
		if back.Reset {
			results <- reset
		} else if !back.Drop {
			time.Sleep(back.Hold)
			results <- result{answer, err}
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	select {
	case r := <-results:
		return r.answer, r.err
	case <-ctx.Done():
		return nil, &transport.CallError{Sent: true, Err: ctx.Err()}
	}
}
