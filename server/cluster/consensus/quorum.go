package consensus

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// A follower keeps a deposed leader from committing and from serving reads, by remembering the later term. A node that
// has lost data may have lost that term too. It therefore counts in no leader's quorum until it has learned a term that
// is as late as any that it can have forgotten (DESIGN.md, "A node that forgot").

// SeenTerm returns the latest term that this node may have seen. It returns an error if the node cannot tell, and so
// must not count toward the quorum of the named leader.
func (n *Node) SeenTerm(leader string) (uint64, error) {
	_, checked := n.checkedBy.Load(raft.ServerAddress(leader)) // first, because the check may raise a doubt
	checked = checked && n.checkFirstReportsDone() == nil
	doubt, confirmedTerm := n.progress.standing()
	term, surveyed := n.CurrentTerm(), n.voterSurvey.Load()
	switch {
	case doubt == NoDoubt && checked:
		return term, nil
	case doubt == NoDoubt:
		return 0, rpc.Errorf(rpc.KindNoQuorum, "node %s has not yet checked its data with the others", n.cfg.Name)
	case confirmedTerm != 0:
		return max(term, confirmedTerm), nil
	case doubt == DoubtCopied && surveyed != nil:
		return max(term, surveyed.term), nil
	}
	return 0, rpc.Errorf(rpc.KindNoQuorum, "%s", doubt)
}

// mayFollow returns nil if this node may acknowledge a request of the leader of a term.
func (n *Node) mayFollow(leader raft.Server, term uint64) error {
	if term < n.CurrentTerm() {
		return nil // Raft's own rejection deposes that leader.
	}

	seen, err := n.SeenTerm(string(leader.Address))
	if err == nil && term < seen {
		return rpc.Errorf(rpc.KindNoQuorum, "another voter has seen the later term %d", seen)
	}
	return err
}

// checkWithLeader asks a leader whether this node has lost data, unless that node has responded since this one started.
func (n *Node) checkWithLeader(leader raft.Server) {
	if _, checked := n.checkedBy.Load(leader.Address); checked {
		return
	}

	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.ReportTimeout)
	defer cancel()
	_, _ = n.reportProgress(ctx, leader) // The next heartbeat tries again.
}

// NoteConfirmed is told that a quorum has confirmed the leader of a term, after this node asked at the given time (by
// Config.Boot). A node that may have lost data was not in that quorum, and can follow that leader from now on.
func (n *Node) NoteConfirmed(term uint64, asked time.Duration) {
	// A candidate may still count a vote that this node gave before it lost data. Use only a response that was
	// requested so long after the loss was noticed that such votes have expired.
	n.progress.noteConfirmed(term, asked-n.cfg.voteLifetime())
}

// CatchUp lets a node that may have lost data vote again, once it has committed the whole log of a confirmed leader.
// The parameter last is the end of that log, or 0 if the leader did not report it. asked is as for NoteConfirmed.
func (n *Node) CatchUp(ctx context.Context, last uint64, asked time.Duration) {
	since, open := n.progress.doubtSince()
	if !open || last == 0 || asked-since < n.cfg.voteLifetime() {
		return
	}
	for n.CommitIndex() < last {
		if !transport.Pause(ctx, rpc.RetryGap) {
			return
		}
	}
	if err := errors.Join(n.resumeElections(), n.progress.clearDoubt()); err != nil {
		n.log.Warn("this node has caught up but could not record its new status on disk", "error", err)
		return
	}
	n.log.Info("this node has caught up with the leader and votes again")
}
