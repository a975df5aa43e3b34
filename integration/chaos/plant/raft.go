package plant

import (
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/server/cluster/rafttest"
)

func invariants(all ...rafttest.Invariant) (rules []check.Rule) {
	for _, invariant := range all {
		rules = append(rules, check.Rule(invariant))
	}
	return rules
}

var (
	forked = invariants(rafttest.LogsMatch, rafttest.CommitsAgree, rafttest.LeaderComplete)
	stuck  = []check.Rule{check.Recovers}
)

const (
	inCluster   = "server/cluster"
	inConsensus = "server/cluster/consensus"
)

// in returns an edit of a file of package consensus.
func in(file, old, new string) edit { return edit{inConsensus + "/" + file, old, new} }

// off returns an edit that makes a function of package consensus return at once. The text that begins the function
// must end with its opening brace.
func off(file, beginning, results string) edit {
	return in(file, beginning, "OLD\nif BUG { return "+results+" }")
}

func ofConsensus(bugs []Bug) []Bug {
	for i := range bugs {
		bugs[i].Consensus = true
	}
	return bugs
}

// raftBugs takes out the workarounds of Raft, one at a time. server/cluster/consensus/DESIGN.md explains each.
var raftBugs = ofConsensus([]Bug{
	{Name: "heartbeat-beside-loop", Rules: invariants(rafttest.OneLeader, rafttest.TermsGrow), edits: []edit{
		in("heartbeat.go", "SetHeartbeatHandler(func(raft.RPC)) {\n\treceive := w.receiveHeartbeat",
			"SetHeartbeatHandler(own func(raft.RPC)) {\nreceive := w.receiveHeartbeat\nif BUG { receive = own }"),
	}},
	// The same mistake rarely gets as far as a second leader, so a test checks the step that allows one.
	{Name: "two-leaders", Test: Test{inCluster, "TestHeartbeatChangesNoTermBesideTheMainLoop"}, edits: []edit{
		in("heartbeat.go", "\tw.network.SetHeartbeatHandler(", "if BUG { receive = own }\nOLD"),
	}},
	{Name: "heartbeat-behind-disk", Rules: stuck, edits: []edit{
		in("heartbeat.go", "q.Term != term", "(BUG || OLD)"),
	}},
	{Name: "busy-node-hears-nothing", Test: Test{inCluster, "TestSnapshotCrossesASlowLinkBesidePolls"}, edits: []edit{
		in("heartbeat.go", "contact.heardAfter.Store(int64(time.Since(w.n.started)))", "if !BUG { OLD }"),
	}},
	{Name: "vote-term-first", Rules: invariants(rafttest.OneVote), edits: []edit{
		in("vote.go", "string(key) == voteTermKey", "!BUG && OLD"),
		in("vote.go", "string(key) != voteCandidateKey", "BUG || OLD"),
	}},
	{Name: "install-looks-like-loss", Test: Test{inConsensus, "TestStateAheadOfTheLogIsNoDataLoss"},
		edits: []edit{
			in("standing.go", "q.Last = max(n.LastIndex(), n.fsm.View().Index())",
				"OLD; if BUG { q.Last = n.LastIndex() }"),
		}},
	{Name: "fixed-election-timeout", Rules: stuck, edits: []edit{
		in("election.go", "e.setTimeout(max(e.configured, e.electionTime()))", "if !BUG { OLD }"),
	}},
	{Name: "elections-overlap", Test: Test{inConsensus, "TestNoElectionBeginsWhileOneIsUnderWay"}, edits: []edit{
		off("election.go", "func (e *electionTimer) checkIdle() error {", "nil"),
	}},
	{Name: "old-vote-counts", Test: Test{inConsensus, "TestVotesOfATermExpireTogether"}, edits: []edit{
		in("election.go", "time.Since(first) > e.longest", "!BUG && OLD"),
	}},
	{Name: "fixed-deadline", Rules: stuck, edits: []edit{
		in("bulk.go", "deadline.IsZero()", "BUG || OLD"),
	}},
	{Name: "unlimited-call", Test: Test{inCluster, "TestCatchingUpOutlastsResets"}, edits: []edit{
		off("bulk.go", "func capEntries(q *raft.AppendEntriesRequest) {", ""),
	}},
	{Name: "unthrottled", Rules: stuck, edits: []edit{
		off("throttle.go", "func (t *throttle) reserve(size int) (chunk int, wait time.Duration) {", "size, 0"),
	}},
	{Name: "log-outruns-snapshot", Test: Test{inCluster, "TestSnapshotCrossesASlowLinkBesidePolls"}, edits: []edit{
		off("retain.go", "func (n *Node) lastDeletable() uint64 {", "math.MaxUint64"),
	}},
	{Name: "timeout-forgotten", Test: Test{inCluster, "TestLargeCallsOnALinkWithoutASharedQueue"}, edits: []edit{
		in("throttle.go", "time.Since(t.timedOut) < timeoutMemory", "!BUG && OLD"),
	}},
	{Name: "lease-only-in-time", Test: Test{inCluster, "TestLaggingNodeKeepsItsLease"}, edits: []edit{
		{inCluster + "/lease.go", "p.Index <= reached", "!BUG && OLD"},
	}},
	{Name: "lease-returned-early", Test: Test{inCluster, "TestDrainingNodeIsAwaited"}, edits: []edit{
		{inCluster + "/readindex.go", "q.Sent = int64(p.request.Start)",
			"OLD; if BUG && n.resigned.Load() { q.Bound = 0 }"},
	}},
	{Name: "dead-call-lingers", Test: Test{inCluster, "TestLargeCallsOnALinkWithoutASharedQueue"}, edits: []edit{
		in("bulk.go", "c.throttle == t &&", "!BUG && OLD"),
	}},
	{Name: "endless-snapshot-read", Test: Test{inCluster, "TestLeaderFallsSilentInASnapshot"}, edits: []edit{
		in("incoming_snapshot.go", "end(os.ErrDeadlineExceeded)", "if !BUG { OLD }"),
	}},
	{Name: "unknown-candidate-refused", Test: Test{inCluster, "TestVoteForACandidateThatWasPromotedUnseen"},
		edits: []edit{off("candidate.go", "func (n *Node) vouchFor(candidate *raft.RPCHeader, log logEnd) {", "")}},
	{Name: "copy-votes-twice", Test: Test{inCluster, "TestOldCopyDoesNotLeadItsTermAgain"}, edits: []edit{
		in("standing.go", "c.term != 0 &&", "!BUG && OLD"),
	}},
	{Name: "copy-trusted-too-soon", Test: Test{inCluster, "TestOldCopyDoesNotLeadItsTermAgain"}, edits: []edit{
		in("standing.go", "end.Term >= known.term", "(BUG || OLD)"),
	}},
	{Name: "forgetful-node-commits", Rules: append([]check.Rule{check.Durable}, forked...), edits: []edit{
		off("quorum.go", "func (n *Node) mayFollow(leader raft.Server, term uint64) error {", "nil"),
	}},
	{Name: "unchecked-node-commits", Test: Test{inConsensus, "TestNodeFollowsOnlyALeaderThatItHasAsked"},
		edits: []edit{in("quorum.go", "doubt == NoDoubt && checked", "doubt == NoDoubt && (BUG || checked)")}},
	{Name: "copy-asks-former-voters", Test: Test{inCluster, "TestOldCopyAsksTheVotersThatItDoesNotKnow"},
		edits: []edit{in("standing.go", "answer.Voters = n.Voters()", "if !BUG { OLD }")}},
	{Name: "lease-across-terms", Test: Test{inCluster, "TestPollOfAnEarlierTermGivesNoLease"}, edits: []edit{
		{inCluster + "/lease.go", "p.term != n.raft.CurrentTerm()", "!BUG && OLD"},
	}},
	{Name: "newcomer-never-votes", Test: Test{inCluster, "TestFormingGoesOn"}, edits: []edit{
		in("wire.go", "if n.HasServer(n.id) || n.Doubt() == DoubtDataLost {",
			"if BUG && !n.HasServer(n.id) && c.log.Index > formationEntry { return raft.ErrNotVoter }\nOLD"),
	}},
	{Name: "candidate-keeps-leader", Test: Test{inCluster, "TestFailedSuccessorVotesForAnother"}, edits: []edit{
		off("candidate.go", "func (n *Node) ignoreFormerLeader(request any) {", ""),
	}},
	{Name: "hung-leader-stays", Test: Test{inCluster, "TestNewLeaderWithAHangingLogGivesWay"}, edits: []edit{
		in("node.go", "n.cfg.Transport.CutRaft(n.withdrawn.Load() || !errors.Is(err, storage.ErrDiskLow))",
			"if !BUG { OLD }"),
	}},
	{Name: "disk-error-panics", Rules: stuck, TraceText: "panic", edits: []edit{
		in("node.go", "n.store.Arm()", "if !BUG { OLD }"),
	}},
	{Name: "uncapped-commit", Test: Test{inConsensus, "TestEveryWayIsConfined"}, edits: []edit{
		off("confine.go", "func capCommitIndex(q *raft.AppendEntriesRequest) {", ""),
	}},
	{Name: "superseded-log-kept", Rules: forked, edits: []edit{
		off("superseded.go", "func (n *Node) dropSuperseded(snapshot logEnd) {", ""),
	}},
	{Name: "no-rebase-on-snapshot", Test: Test{inConsensus, "TestMeetAtSnapshot"}, edits: []edit{
		off("meet.go", "func rebaseOnSnapshot(q *raft.AppendEntriesRequest, snapshot logEnd) {", ""),
	}},
	{Name: "full-disk-is-mismatch", Test: Test{inConsensus, "TestOnlyAMismatchSendsTheLeaderBack"}, edits: []edit{
		in("meet.go", "return errNotStored", "if BUG { return nil }; OLD"),
	}},
	{Name: "no-probe-at-last-entry", Test: Test{inCluster, "TestAnswersLostBeforeASnapshot"}, edits: []edit{
		in("meet.go", "last < index ||", "BUG || OLD"),
	}},
	{Name: "stale-snapshot-installed", Test: Test{inConsensus, "TestSnapshotIsTakenAgain"}, edits: []edit{
		off("install.go", "func (n *Node) checkSnapshotNotStale(end logEnd) error {", "nil"),
	}},
	{Name: "applied-entries-cut", Test: Test{inConsensus, "TestAppliedEntriesAreNotCutOff"}, edits: []edit{
		in("log.go", "from <= applied", "!BUG && OLD"),
	}},
	{Name: "snapshot-not-inspected", Test: Test{inCluster, "TestOldDirectoryBesideARecoveredNode"}, edits: []edit{
		in("install.go", "atRisk == 0", "BUG || OLD"),
	}},
	{Name: "own-log-not-compared", Test: Test{inCluster, "TestTheLastCopySurvivesARevertedMajority"}, edits: []edit{
		in("install.go", "here.Index() < atRisk", "!BUG && OLD"),
	}},
	{Name: "last-copy-overwritten", Rules: []check.Rule{check.Durable}, edits: []edit{
		in("install.go", "applied := n.progress.noteApplied(here.Index())", "OLD\nif BUG { applied = here.Index() }"),
	}},
	{Name: "honest-node-quarantined", Rules: stuck, TraceText: "is quarantined", edits: []edit{
		in("conflict.go", "entry.Index > applied", "!BUG && OLD"),
	}},
	{Name: "conflict-looks-like-lag", Test: Test{inCluster, "TestTheLastCopySurvivesARevertedMajority"}, edits: []edit{
		in("conflict.go", "deposed ||", "BUG || OLD"),
	}},
	{Name: "install-is-a-conflict", Test: Test{inConsensus, "TestSupersededEntryIsNoConflict"}, edits: []edit{
		in("state.go", "s.n.restoredIndex.Store(end.Index)", "if !BUG { OLD }"),
	}},
	{Name: "snapshots-by-count", Test: Test{inConsensus, "TestSnapshotIsDueByBytes"}, edits: []edit{
		in("compact.go", "b.threshold > 0 &&", "!BUG && OLD"),
	}},
	{Name: "log-kept-by-count", Test: Test{inConsensus, "TestLogIsKeptByBytes"}, edits: []edit{
		in("compact.go", "n.cfg.TrailingBytes <= 0", "BUG || OLD"),
	}},
	{Name: "upload-counts-at-once", Test: Test{inConsensus, "TestUploadedBackupCountsWhenItIsDropped"}, edits: []edit{
		in("state.go", "bytes -= s.View().StagedBytes() - staged", "if !BUG { OLD }"),
	}},
	{Name: "snapshot-index-falls", Test: Test{inConsensus, "TestOwnSnapshotThatWasOvertaken"}, edits: []edit{
		in("compact.go", "at.Index < kept[0].Index &&", "!BUG && OLD"),
	}},
	{Name: "damaged-snapshot-sent", Test: Test{inConsensus, "TestSnapshotThatGoesBadIsWrittenAnew"}, edits: []edit{
		in("sending.go", "if !s.n.isRunning() {", "if BUG || !s.n.isRunning() {"),
		in("sending.go", "err != nil && s.n.isRunning()", "!BUG && OLD"),
	}},
	{Name: "pipeline-left-open", Rules: stuck, edits: []edit{
		in("pipeline.go", "!a.Success || a.Term > f.Request().Term", "!BUG && (OLD)"),
	}},
	{Name: "transfer-repeated", Rules: stuck, edits: []edit{
		in("transfer.go", "last == term", "!BUG && OLD"),
	}},
	{Name: "shutdown-spins", Test: Test{inConsensus, "TestFailedCallTakesTimeDuringShutdown"}, edits: []edit{
		in("returning.go", "time.Sleep(emptyRoundPause)", "if !BUG { OLD }"),
	}},
	{Name: "dropped-request-spins", Test: Test{inConsensus, "TestRepeatedlyDroppedRequestsTakeTime"}, edits: []edit{
		in("pace.go", "time.Sleep(emptyRoundPause)", "if !BUG { OLD }"),
	}},
	{Name: "missing-snapshot-spins", Test: Test{inConsensus, "TestMissingSnapshotTakesTime"}, edits: []edit{
		in("sending.go", "err != nil || len(all) == 0", "!BUG && (OLD)"),
		in("sending.go", "time.Sleep(emptyRoundPause)\n\t}\n\treturn meta",
			"if !BUG { time.Sleep(emptyRoundPause) } }; return meta"),
	}},
	{Name: "timeout-now-waits", Test: Test{inCluster, "TestFailedHandOversLeaveTheLeaderWorking"}, edits: []edit{
		in("transfer.go", "\treturn rpc.Within(ctx, func() error {\n\t\treturn n.netTransport",
			"if BUG { ctx = n.ctx }\nOLD"),
	}},
	{Name: "future-awaited-for-ever", Test: Test{inCluster, "TestFutureOfAHangingLogIsGivenUp"}, edits: []edit{
		{inCluster + "/leader.go", "return rpc.Within(ctx, f.Error)", "if BUG { return f.Error() }; OLD"},
	}},
	{Name: "backoff-waited-out", Test: Test{inConsensus, "TestReturningFollowerIsCaughtUpAtOnce"}, edits: []edit{
		off("returning.go", "func (t *followerWaiter) await(id raft.ServerID, term uint64) {", ""),
	}},
	{Name: "commits-not-announced", Test: Test{inConsensus, "TestCommitsAreToldAtOnce"}, edits: []edit{
		off("pace.go", "func (p *pacedPipeline) announceCommits() {", ""),
	}},
	{Name: "pipeline-never-rests", Test: Test{inConsensus, "TestPipelineRestsOnlyWithNothingToSay"}, edits: []edit{
		off("pace.go", "func (p *pacedPipeline) isIdle() bool {", "false"),
	}},
	{Name: "heartbeats-apart", Test: Test{inConsensus, "TestHeartbeatsLeaveOnTheBeatAndNeverLater"}, edits: []edit{
		in("pulse.go", "p.due.Store(id, next)", "if !BUG { OLD }"),
	}},
	{Name: "failover-without-gap", Rules: append(invariants(rafttest.OneLeader), forked...), edits: []edit{
		in("failover.go", "term = max(term, n.CurrentTerm(), n.Position().LastTerm) + recoveryTermGap + "+
			"randomMark()%recoveryTermGap",
			"if BUG { term = max(term, n.CurrentTerm()) + 1 } else { OLD }"),
	}},
	{Name: "recovery-without-gap", Test: Test{inCluster, "TestOldDirectoryBesideARecoveredNode"}, edits: []edit{
		in("recover.go", "return log.SetUint64([]byte(currentTermKey), term+recoveryTermGap)",
			"if BUG { return nil }; OLD"),
	}},
	{Name: "superseded-log-recovered", Test: Test{inConsensus, "TestRecoveryLeavesOutWhatASnapshotHasSuperseded"},
		edits: []edit{in("superseded.go", "entry.Term < snapshot.Term", "!BUG && OLD")}},
	{Name: "snapshot-read-past-size", Test: Test{"storage", "TestSnapshotRoundTrip"}, edits: []edit{
		{"storage/snapshot.go", "return io.NewSectionReader(r, start, stateSize), nil",
			"if BUG { stateSize += snapshotFooterSize }; OLD"},
		{"storage/snapshot.go", "state := io.LimitReader(f, meta.Size)", "OLD; if BUG { state = f }"},
	}},
	// Raft's own check counts non-voters, and heartbeats that were already in flight.
	{Name: "read-by-verify-leader", Test: Test{inCluster, "TestOldHeartbeatsConfirmNoRead"}, edits: []edit{
		{inCluster + "/readindex.go", "\tindex, err := n.raft.CommandIndex()",
			"if BUG { go n.verifyLeadership(g); index, _ := n.raft.CommandIndex(); " +
				"return index, await(g.ctx, n.raft.VerifyLeader()) }\nOLD"},
	}},
})
