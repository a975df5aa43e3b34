package consensus

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// methodRecall is asked by anyone of anyone: do you remember more of me than this?
const methodRecall = "replica.recall"

// recallRequest is what a node tells of itself: "do you remember more of me than this?"
type recallRequest struct {
	Starts  uint64 `cbor:"1,keyasint"`
	Mark    uint64 `cbor:"2,keyasint"`
	Applied uint64 `cbor:"3,keyasint"`
	Last    uint64 `cbor:"4,keyasint"` // index of the last entry that is in its log or snapshot
}

type recallAnswer struct {
	Forgot bool   `cbor:"1,keyasint"`
	Starts uint64 `cbor:"2,keyasint"` // what is remembered, when Forgot
	NodeID string `cbor:"3,keyasint"` // who answers
	End    logEnd `cbor:"4,keyasint"` // of the log of who answers
	Term   uint64 `cbor:"5,keyasint"` // the latest that it has seen
}

// logEnd is the last entry of a log; Raft calls the log with the later one the more up-to-date.
type logEnd struct {
	Term  uint64 `cbor:"1,keyasint"`
	Index uint64 `cbor:"2,keyasint"`
}

func (e logEnd) before(o logEnd) bool {
	return e.Term < o.Term || e.Term == o.Term && e.Index < o.Index
}

// survey is what all other voters together know: the most up-to-date log among them, and the latest term.
type survey struct {
	end  logEnd
	term uint64
}

// end returns the end of this node's log.
func (n *Node) end() logEnd {
	log, snapshot := n.ends()
	if log.Index < snapshot.Index {
		return snapshot
	}
	return log
}

// ends returns the last entry that Raft has logged, and the last one of its snapshot.
func (n *Node) ends() (log, snapshot logEnd) {
	stats := n.Stats() // the only place where Raft tells the term of the last entry
	number := func(key string) uint64 {
		n, _ := strconv.ParseUint(stats[key], 10, 64)
		return n
	}
	log = logEnd{Term: number("last_log_term"), Index: number("last_log_index")}
	snapshot = logEnd{Term: number("last_snapshot_term"), Index: number("last_snapshot_index")}
	return log, snapshot
}

// serveRecall answers another node.
func (n *Node) serveRecall(ctx context.Context, p transport.Peer, q recallRequest) (recallAnswer, error) {
	answer, unsaved := n.memory.recall(p.NodeID, q)
	if unsaved {
		if err := rpc.Within(ctx, func() error { return n.memory.save(ctx) }); err != nil { // a disk may hang, and this call must end
			return recallAnswer{}, rpc.Errorf(rpc.KindDisk, "the start of node %s could not be noted: %v", p.Name, err)
		}
	}
	answer.NodeID, answer.End, answer.Term = n.id, n.end(), n.CurrentTerm()
	return answer, nil
}

// ask asks a node whether it remembers more of this node than is here. An error means that it does, or that it did not say.
func (n *Node) ask(ctx context.Context, s raft.Server) (recallAnswer, error) {
	q, answer, err := n.askOnce(ctx, s)
	if err == nil && answer.Forgot { // perhaps a later question of this node was there first, and told more
		q, answer, err = n.askOnce(ctx, s)
	}
	switch {
	case rpc.UnknownMethod(err):
		return recallAnswer{}, nil // an earlier release remembers nothing
	case err != nil:
		return recallAnswer{}, err
	case !answer.Forgot, n.isAlone():
		return answer, nil
	}
	if n.memory.objection(q, answer.Starts, n.cfg.Boot()) { // Introduce saves it; until then the next start hears it anew
		n.log.Error("this node has forgotten what it acknowledged", "says", s.Address, "consequence", Forgot.String())
		n.cfg.Forgot(string(s.Address), Forgot.String())
	}
	return recallAnswer{}, rpc.Errorf(rpc.KindRefused, "%s", Forgot)
}

func (n *Node) askOnce(ctx context.Context, s raft.Server) (recallRequest, recallAnswer, error) {
	q := n.memory.pace()
	q.Last = n.LastIndex()
	answer, err := rpc.Call[recallAnswer](ctx, n.cfg.Transport, string(s.Address), methodRecall, q)
	return q, answer, err
}

// isAlone reports whether this node is the only voter, as after Recover: then a person has decided that its data counts,
// whatever others remember.
func (n *Node) isAlone() bool {
	voters := n.Voters()
	return len(voters) == 1 && string(voters[0].ID) == n.id
}

const remindEvery = 4 // looks of Introduce that nobody holds up, between two that also say how far this node has come

// Introduce tells the others that this node has started and how far it is, and keeps what they tell, until the node closes. No vote
// passes before everyone was asked once. A disk that hangs holds it up.
func (n *Node) Introduce() {
	told := map[raft.Server]recallRequest{}
	n.tellAll(told, true)
	close(n.introduced)
	last := n.cfg.Boot()
	for every := n.cfg.Remind; tick.Wait(n.ctx, every); {
		far := n.cfg.Boot()-last >= (remindEvery-1)*n.cfg.Remind
		if far {
			last = n.cfg.Boot()
			n.memory.applied(n.fsm.View().Index())
			if err := n.memory.save(context.Background()); err != nil && n.ctx.Err() == nil {
				n.log.Warn("what the others told of themselves could not be noted", "error", err)
			}
		}
		every = n.cfg.Remind
		if news := n.tellAll(told, far); far && !news && n.memory.doubt() == Sure {
			every *= remindEvery
		}
		if n.memory.doubt() == Copied && n.Has(n.id) { // without an election nobody else would ask
			ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Ask)
			if _, err := n.askVoters(ctx); err != nil {
				n.log.Debug("not all voters say yet what they remember", "error", err)
			}
			cancel()
		}
	}
}

// tellAll tells everyone who has not heard of this start; with far, also who has not heard how far this node is. It reports whether there was anyone.
func (n *Node) tellAll(told map[raft.Server]recallRequest, far bool) bool {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Ask)
	defer cancel()
	pace := n.memory.pace()
	open := slices.DeleteFunc(n.others(), func(s raft.Server) bool {
		last, heard := told[s]
		return heard && (last == pace || !far && last.Mark == pace.Mark)
	})
	heard := make([]bool, len(open))
	var wg sync.WaitGroup
	for i, s := range open {
		wg.Go(func() {
			_, err := n.ask(ctx, s)
			heard[i] = err == nil
		})
	}
	wg.Wait()
	for i, s := range open {
		if heard[i] {
			told[s] = pace
		}
	}
	return len(open) > 0
}

// others lists the other members, and who else is expected, by name.
func (n *Node) others() []raft.Server {
	var all []raft.Server
	known := map[raft.ServerAddress]bool{raft.ServerAddress(n.cfg.Name): true}
	for _, s := range n.Servers() {
		if !known[s.Address] {
			known[s.Address] = true
			all = append(all, raft.Server{ID: s.ID, Address: s.Address})
		}
	}
	for _, name := range n.cfg.Peers {
		if address := raft.ServerAddress(name); !known[address] {
			known[address] = true
			all = append(all, raft.Server{Address: address})
		}
	}
	return all
}

// standing returns nil when a vote may pass between this node and the member with that id, in either direction. log is the
// candidate's.
func (n *Node) standing(id raft.ServerID, log logEnd) error {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Raft.ElectionTimeout)
	defer cancel()
	switch n.memory.doubt() {
	case Forgot:
		return rpc.Errorf(rpc.KindRefused, "%s", Forgot)
	case Copied:
		known, err := n.askVoters(ctx)
		if err != nil {
			return rpc.Errorf(rpc.KindRefused, "%s: %v", Copied, err)
		}
		if log.before(known.end) {
			return rpc.Errorf(rpc.KindRefused, "another voter has a later log than the candidate, and this node's may be an old copy")
		}
	}
	for _, s := range n.Voters() {
		if s.ID == id {
			_, err := n.ask(ctx, s)
			return err
		}
	}
	return rpc.Errorf(rpc.KindRefused, "node id %s is no voter", id)
}

// askVoters asks every other voter, once in a start. Whatever this node may have forgotten is in the most up-to-date log
// among them, or was forgotten by all: nothing is left that could tell.
func (n *Node) askVoters(ctx context.Context) (survey, error) {
	if known := n.surveyed.Load(); known != nil {
		return *known, nil
	}
	voters := slices.DeleteFunc(n.Voters(), func(s raft.Server) bool { return string(s.ID) == n.id })
	answers, errs := make([]recallAnswer, len(voters)), make([]error, len(voters))
	var wg sync.WaitGroup
	for i, s := range voters {
		wg.Go(func() {
			answers[i], errs[i] = n.ask(ctx, s)
			if errs[i] == nil && answers[i].NodeID != string(s.ID) {
				errs[i] = rpc.Errorf(rpc.KindRefused, "node %s has not the data that it had as a voter, or cannot tell", s.Address)
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return survey{}, err
	}
	var known survey
	for _, a := range answers {
		known.term = max(known.term, a.Term)
		if known.end.before(a.End) {
			known.end = a.End
		}
	}
	n.surveyed.Store(&known)
	if !n.end().before(known.end) { // this log is the most up-to-date itself
		return known, n.memory.settle()
	}
	return known, nil
}

// SeenTerm is the latest term that this node knows of, for a leader that asks. A node that may have forgotten a later one is no part
// of the majority behind that leader, until it has asked all voters.
func (n *Node) SeenTerm() (uint64, error) {
	term := n.CurrentTerm()
	if d := n.memory.doubt(); d != Sure {
		known := n.surveyed.Load()
		if d == Forgot || known == nil {
			return 0, rpc.Errorf(rpc.KindNoQuorum, "%s", d)
		}
		term = max(term, known.term)
	}
	return term, nil
}

// CatchUp ends a doubt once everything is here that a leader had, up to the index last of its log, when it was asked for a read
// index at the boot time asked; 0: it did not say. A node that has forgotten does not confirm the leader's term, so the majority
// behind that leader was one without it.
func (n *Node) CatchUp(ctx context.Context, last uint64, asked time.Duration) {
	since, open := n.memory.open()
	// A vote that this node gave before it forgot counts for as long as its candidate waits for others.
	if !open || last == 0 || asked-since < n.cfg.Contact {
		return
	}
	for n.CommitIndex() < last {
		if !transport.Pause(ctx, rpc.RetryGap) {
			return
		}
	}
	if err := n.memory.settle(); err != nil {
		n.log.Warn("this node has caught up but could not note it", "error", err)
		return
	}
	n.log.Info("this node has caught up with the leader and votes again")
}
