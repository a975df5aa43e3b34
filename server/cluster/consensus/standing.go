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

// methodReportProgress is the RPC with which a node finds out whether it has lost data. The caller reports its start
// count and log position, and the receiver compares them with the caller's earlier reports.
const methodReportProgress = "replica.recall"

// progressReport is a node's report of its own progress, which the receiver compares with its records.
type progressReport struct {
	Starts  uint64 `cbor:"1,keyasint"`
	Mark    uint64 `cbor:"2,keyasint"`
	Applied uint64 `cbor:"3,keyasint"`
	Last    uint64 `cbor:"4,keyasint"` // index of the last entry in the sender's log or snapshot
}

type progressAnswer struct {
	Forgot bool   `cbor:"1,keyasint"`
	Starts uint64 `cbor:"2,keyasint"` // the recorded start count, if Forgot is set
	NodeID string `cbor:"3,keyasint"` // the responder's ID
	End    logEnd `cbor:"4,keyasint"` // the end of the responder's log
	Term   uint64 `cbor:"5,keyasint"` // the latest term that the responder has seen

	WriteTime time.Duration `cbor:"6,keyasint,omitempty"` // see electionTimer.writeTime
	Voters    []raft.Server `cbor:"7,keyasint,omitempty"` // the voters that the responder knows
}

// logEnd identifies the last entry of a log. In Raft, the log with the later logEnd is the more up-to-date.
type logEnd struct {
	Term  uint64 `cbor:"1,keyasint"`
	Index uint64 `cbor:"2,keyasint"`
}

func (e logEnd) before(o logEnd) bool {
	return e.Term < o.Term || e.Term == o.Term && e.Index < o.Index
}

// survey summarizes the responses of all other voters: the most up-to-date log and the latest term among them.
type survey struct {
	end  logEnd
	term uint64
}

// end returns the end of this node's log.
func (n *Node) end() logEnd {
	log, snapshot := n.logAndSnapshotEnds()
	if log.Index < snapshot.Index {
		return snapshot
	}
	return log
}

// logAndSnapshotEnds returns the last entry of Raft's log and the last entry of its snapshot.
func (n *Node) logAndSnapshotEnds() (log, snapshot logEnd) {
	stats := n.Stats() // Only Stats exposes the term of the last entry.
	number := func(key string) uint64 {
		n, _ := strconv.ParseUint(stats[key], 10, 64)
		return n
	}
	log = logEnd{Term: number("last_log_term"), Index: number("last_log_index")}
	snapshot = logEnd{Term: number("last_snapshot_term"), Index: number("last_snapshot_index")}
	return log, snapshot
}

// serveProgressReport handles a progress report from another node.
func (n *Node) serveProgressReport(ctx context.Context, p transport.Peer, q progressReport) (progressAnswer, error) {
	answer, unsaved := n.progress.checkPeerProgress(p.NodeID, q)
	if unsaved {
		// The call must return even if the disk hangs.
		if err := rpc.Within(ctx, func() error { return n.progress.save(ctx) }); err != nil {
			return progressAnswer{}, rpc.Errorf(rpc.KindDisk, "could not record on disk that node %s "+
				"has started: %v", p.Name,
				err)
		}
	}
	answer.NodeID, answer.End, answer.Term = n.id, n.end(), n.CurrentTerm()
	answer.WriteTime = n.elections.writeTime()
	answer.Voters = n.Voters()
	return answer, nil
}

// reportProgress reports this node's progress to node s. It returns an error if s remembers more progress, which means
// that this node has lost data. It also returns an error if s does not respond.
func (n *Node) reportProgress(ctx context.Context, s raft.Server) (progressAnswer, error) {
	q, answer, err := n.reportProgressOnce(ctx, s)
	// Retry, because a later request from this node may have arrived first and reported more progress.
	if err == nil && answer.Forgot {
		q, answer, err = n.reportProgressOnce(ctx, s)
	}
	if err != nil {
		return progressAnswer{}, err
	}

	defer n.checkedBy.Store(s.Address, true) // last, so that SeenTerm finds the doubt
	if !answer.Forgot || n.isOnlyVoter() {
		return answer, nil
	}
	// The loss is recorded only in memory here, and RunProgressReports saves it later. If the node stops before that, s
	// reports the loss again at the next start.
	if n.progress.recordDataLoss(q, answer.Starts, n.cfg.Boot()) {
		n.log.Error("this node has lost data that it had acknowledged",
			"says", s.Address, "consequence", DoubtDataLost.String())
		n.cfg.OnDataLoss(string(s.Address), DoubtDataLost.String())
	}
	return progressAnswer{}, rpc.Errorf(rpc.KindRefused, "%s", DoubtDataLost)
}

func (n *Node) reportProgressOnce(ctx context.Context, s raft.Server) (progressReport, progressAnswer, error) {
	q := n.progress.ownProgress()
	// The state shows a leader's snapshot, which is on disk, before Raft counts it as the end of the log.
	q.Last = max(n.LastIndex(), n.fsm.View().Index())
	answer, err := rpc.Call[progressAnswer](ctx, n.cfg.Transport, string(s.Address), methodReportProgress, q)
	n.elections.noteWriteTime(answer.WriteTime)
	return q, answer, err
}

// isOnlyVoter reports whether this node is the only voter, as it is after Recover. An operator has then decided that
// its data is authoritative, regardless of the records of other nodes.
func (n *Node) isOnlyVoter() bool {
	voters := n.Voters()
	return len(voters) == 1 && string(voters[0].ID) == n.id
}

const ticksPerAppliedReport = 4 // RunProgressReports reports the applied index on every fourth tick.

// RunProgressReports tells the other nodes that this node has started and how far it has applied the log. It also saves
// their reports periodically, and runs until the node closes. No vote is given or requested until every node has been
// asked once. A hung disk blocks RunProgressReports.
func (n *Node) RunProgressReports() {
	told := map[raft.Server]progressReport{}
	n.reportToAll(told, true)
	close(n.firstReportsDone)
	last := n.cfg.Boot()
	for every := n.cfg.ReportInterval; tick.Wait(n.ctx, every); {
		withApplied := n.cfg.Boot()-last >= (ticksPerAppliedReport-1)*n.cfg.ReportInterval
		if withApplied {
			last = n.cfg.Boot()
			n.progress.noteApplied(n.fsm.View().Index())
			if err := n.progress.save(context.Background()); err != nil && n.ctx.Err() == nil {
				n.log.Warn("the progress reported by other nodes could not be saved", "error", err)
			}
		}
		every = n.cfg.ReportInterval
		if news := n.reportToAll(told, withApplied); withApplied && !news && n.progress.doubt() == NoDoubt {
			every *= ticksPerAppliedReport
		}
		// Ask the voters whether this copied directory is up to date. Otherwise the node would ask only at the next
		// election.
		if n.progress.doubt() == DoubtCopied && n.HasServer(n.id) {
			ctx, cancel := context.WithTimeout(n.ctx, n.cfg.ReportTimeout)
			if _, err := n.askVoters(ctx); err != nil {
				n.log.Debug("not all voters have reported the progress that they recorded", "error", err)
			}
			cancel()
		}
	}
}

// reportToAll sends this node's progress to every node that has not received it since this node started. The map told
// holds the last report that each node has received. If withApplied is true, nodes whose last report has an older
// applied index get a new report too. The result is true if any node needed a report.
func (n *Node) reportToAll(told map[raft.Server]progressReport, withApplied bool) bool {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.ReportTimeout)
	defer cancel()
	pace := n.progress.ownProgress()
	open := slices.DeleteFunc(n.otherNodes(), func(s raft.Server) bool {
		last, heard := told[s]
		return heard && (last == pace || !withApplied && last.Mark == pace.Mark)
	})
	heard := make([]bool, len(open))
	var wg sync.WaitGroup
	for i, s := range open {
		wg.Go(func() {
			_, err := n.reportProgress(ctx, s)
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

// otherNodes returns the other members and any further expected peers, one entry per name.
func (n *Node) otherNodes() []raft.Server {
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

// candidacy is what a request for a vote says of its candidate.
type candidacy struct {
	term uint64 // 0 for a pre-vote, which binds nobody
	log  logEnd
}

// checkVoteAllowed returns nil if a vote may be exchanged between this node and another, in either direction.
func (n *Node) checkVoteAllowed(other raft.Server, c candidacy) error {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Raft.ElectionTimeout)
	defer cancel()
	switch n.progress.doubt() {
	case DoubtDataLost:
		return rpc.Errorf(rpc.KindRefused, "%s", DoubtDataLost)
	case DoubtCopied:
		known, err := n.askVoters(ctx)
		if err != nil {
			return rpc.Errorf(rpc.KindRefused, "%s: %v", DoubtCopied, err)
		}
		if c.log.before(known.end) {
			return rpc.Errorf(rpc.KindRefused, "another voter has a later log than the candidate, and this node's "+
				"data may be an old copy")
		}
		if c.term != 0 && c.term <= known.term {
			return rpc.Errorf(rpc.KindRefused, "this node may have voted in term %d after its data was copied", c.term)
		}
	}
	if n.isVoter(other.ID) {
		_, err := n.reportProgress(ctx, other)
		return err
	}
	// A candidate with a later log may have been promoted without this node's knowledge. One that runs release 1 does
	// not answer with its id, and may mean an earlier node of this name.
	if n.end().before(c.log) {
		if answer, err := n.reportProgress(ctx, other); err != nil || answer.NodeID == string(other.ID) {
			return err
		}
	}
	return rpc.Errorf(rpc.KindRefused, "node ID %s is not a voter", other.ID)
}

// askVoters asks all other voters where their logs end, and caches a successful result until the node restarts. The
// most up-to-date of those logs contains every entry that this node may have lost. The exception is an entry that all
// voters have lost, which cannot be detected.
func (n *Node) askVoters(ctx context.Context) (survey, error) {
	if known := n.voterSurvey.Load(); known != nil {
		return *known, nil
	}

	// An old copy lacks the voters that were added since, so those of the most up-to-date log are asked too.
	var known survey
	asked := map[raft.ServerID]bool{raft.ServerID(n.id): true}
	for voters := n.Voters(); len(voters) > 0; {
		answers, err := n.reportToVoters(ctx, voters)
		if err != nil {
			return survey{}, err
		}
		for _, s := range voters {
			asked[s.ID] = true
		}

		voters = nil
		for _, a := range answers {
			known.term = max(known.term, a.Term)
			if known.end.before(a.End) {
				known.end = a.End
				voters = slices.DeleteFunc(a.Voters, func(s raft.Server) bool { return asked[s.ID] })
			}
		}
		if !n.end().before(known.end) {
			break // This node's own list of voters is the latest.
		}
	}

	n.voterSurvey.Store(&known)
	// If this node's own log is the most up-to-date and reaches into the latest term, it has forgotten no entry, and no
	// vote that could still matter.
	if end := n.end(); !end.before(known.end) && end.Term >= known.term {
		return known, n.progress.clearDoubt()
	}
	return known, nil
}

// reportToVoters returns the responses of the given voters other than this node, or an error if one is missing.
func (n *Node) reportToVoters(ctx context.Context, voters []raft.Server) ([]progressAnswer, error) {
	voters = slices.DeleteFunc(slices.Clone(voters), func(s raft.Server) bool { return string(s.ID) == n.id })
	answers, errs := make([]progressAnswer, len(voters)), make([]error, len(voters))
	var wg sync.WaitGroup
	for i, s := range voters {
		wg.Go(func() {
			answers[i], errs[i] = n.reportProgress(ctx, s)
			if errs[i] == nil && answers[i].NodeID != string(s.ID) {
				errs[i] = rpc.Errorf(rpc.KindRefused,
					"node %s has lost, or cannot verify, the data that it had as a voter", s.Address)
			}
		})
	}
	wg.Wait()
	return answers, errors.Join(errs...)
}
