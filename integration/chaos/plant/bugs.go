package plant

import (
	"slices"

	"github.com/lockstep-kms/lockstep/integration/chaos/check"
)

// lost lists the rules that a lost change can break: it shows in the final state, in an earlier read, or as a
// ciphertext whose key is gone.
var lost = []check.Rule{check.Durable, check.Decrypts, check.Linearizable}

var kept = []check.Rule{check.Kept}

// misordered lists the rules that a wrong decision can break: it shows in a response, or only in the final state.
var misordered = []check.Rule{check.Linearizable, check.Durable}

// Bugs lists all bugs that can be planted. Where the product has two guards against a mistake, the bug removes both.
var Bugs = slices.Concat(productBugs, raftBugs)

var productBugs = []Bug{
	// Voters are identified by name only, so a node with an empty disk counts as the node that it replaces.
	{Name: "other-incarnation-votes", Rules: lost, edits: []edit{
		{"server/cluster/consensus/wire.go", "return transport.Incarnation(", "if BUG { return target }; OLD"},
		{"server/cluster/readindex.go", "answer.NodeID != string(s.ID)", "!BUG && OLD"},
	}},
	// A data directory is always trusted: the node does not notice that it is a copy, and the other nodes do not notice
	// that it went back in time.
	{Name: "old-copy-votes", Rules: lost, edits: []edit{
		{"server/cluster/consensus/memory.go", "k.m.Born != born", "!BUG && OLD"},
		{"server/cluster/consensus/memory.go", "restored || q.Last < was.Applied", "!BUG && (OLD)"},
	}},
	// A leader returns a read index whenever its own Raft says that it leads. It still queries the voters, but only for
	// their clocks.
	{Name: "read-without-majority", Rules: []check.Rule{check.Linearizable}, edits: []edit{
		{"server/cluster/readindex.go", "return index, n.verifyLeadership(g)",
			"if BUG && n.stillLeads(g) { go n.verifyLeadership(g); return index, nil }; OLD"},
	}},
	// A follower's lease starts at the last heartbeat, which says nothing about how much the follower has applied.
	{Name: "lease-from-last-contact", Rules: []check.Rule{check.Revocation}, edits: []edit{
		{"server/cluster/lease.go", "n.lease.Left() > 0", `func() bool {
			if BUG && n.leadership.Load() == nil && n.lease.Period().Bound > 0 {
				return time.Since(n.raft.LastContact()) < n.cfg.RevocationBound()
			}
			return OLD }()`},
	}},
	// A name is checked to be free, but the transaction has no guard for that, and may overwrite an existing revision.
	{Name: "dropped-guard", Rules: []check.Rule{check.Linearizable}, edits: []edit{
		{"service/catalog/reads.go", "v.widen()", `OLD; v.reads.records = slices.DeleteFunc(v.reads.records,
			func(r fsm.Ref) bool { _, live := v.state.Revision(r.Kind, r.ID); return BUG && !live })`},
		{"fsm/apply.go", "w.Revision <= e.revision", "OLD && !(BUG && w.Revision == e.revision)"},
	}},
	// Transaction ids are forgotten at the next command, so a later retry is applied again.
	{Name: "forgotten-retry", Rules: []check.Rule{check.Durable, check.Linearizable}, edits: []edit{
		{"fsm/apply.go", "s.logTime-m.stamp >= memoRetention(m.long)", "(BUG || OLD)"},
	}},
	// The option that skips fsync to make tests fast is left on.
	{Name: "log-without-fsync", Rules: lost, edits: []edit{
		{"storage/log.go", "NoSync: o.noSync", "OLD || BUG"},
	}},
	// A snapshot is renamed and its directory is synced, but its content is not. After a power cut, nodes find no
	// intact snapshot.
	{Name: "snapshot-without-fsync", Rules: []check.Rule{check.Recovers, check.Durable}, TraceText: "intact",
		edits: []edit{
			{"storage/snapshot.go", "platform.Sync(k.file)", "func() error { if BUG { return nil }; return OLD }()"},
		}},
	// A tombstone gets the time at which the node applies it, instead of the log time.
	{Name: "apply-reads-clock", Rules: []check.Rule{check.Agreement}, edits: []edit{
		{"fsm/apply.go", "old, replaced := s.setEntry(",
			"if BUG && w.Delete { e.stamp = plantedNow().UnixMilli() }; OLD"},
	}},
	// A call continues as soon as its audit record is queued, before the record is written.
	{Name: "answer-before-record", Rules: []check.Rule{check.Audited}, edits: []edit{
		{"audit/log.go", "g, err := l.enqueue(line)", "OLD; if BUG && err == nil { return nil }"},
	}},
	// A sealed node refuses callers without writing an audit record.
	{Name: "refusal-without-record", Rules: []check.Rule{check.Audited}, edits: []edit{
		{"service/gate/record.go", "blocked := r.appendRecord(&rec, changed)",
			"if BUG && kms.CodeOf(err) == kms.CodeSealed { return nil }; OLD"},
	}},
	// A call's change commits before anything is recorded about it.
	{Name: "change-before-intent", Rules: []check.Rule{check.Recorded}, edits: []edit{
		{"service/gate/propose.go", "if err := r.intend(txn.ID[:]", "if BUG { r.gate.Node.Propose(ctx, txn) }; OLD"},
	}},
	// The same for background work.
	{Name: "background-before-intent", Rules: []check.Rule{check.Recorded}, edits: []edit{
		{"audit/intent.go", "if err := l.Intend(transaction, events...)",
			"if BUG { done, err := propose(); propose = func() (bool, error) { return done, err } }; OLD"},
	}},
	// A change is acknowledged while its intent is only in the page cache.
	{Name: "answer-before-sync", Test: Test{"audit", "TestChangesWaitForOneSharedSync"}, edits: []edit{
		{"audit/intent.go", "waits := l.options.RequireFile", "OLD && !BUG"},
	}},
	// An intent is written, but not synced.
	{Name: "intent-not-synced", Rules: []check.Rule{check.Audited}, edits: []edit{
		{"audit/intent.go", "l.options.RequireFile && !events[0].NoSync", "OLD && !BUG"},
	}},
	// A response leaves once any sink has accepted its record, even a socket.
	{Name: "socket-is-a-record", Rules: []check.Rule{check.Audited}, edits: []edit{
		{"server/sinks.go", "RequireFile: cfg.Audit.RequireFile", "OLD && !BUG"},
	}},
	// The position in the chain and the gaps of the sinks are kept only in memory.
	{Name: "gaps-forgotten", Rules: []check.Rule{check.Verified}, edits: []edit{
		{"audit/state.go", "if previous.node == idOf(o.Node)", "OLD && !BUG"},
	}},
	// The verifier accepts a gap that any sink's notice fits.
	{Name: "sink-inferred-from-gap", Rules: []check.Rule{check.Verified}, edits: []edit{
		{"audit/verify/sinks.go", "isAboutTheseFiles(c *claim, g *gap) bool {", "OLD if BUG { return true }"},
	}},
	// A node takes over the anchor of the node that it replaces.
	{Name: "anchor-by-name", Rules: []check.Rule{check.Verified}, edits: []edit{
		{"server/anchor/anchor.go", "len(member.Retired) == 0", "BUG || OLD"},
	}},
	// A caller's permissions stay cached until the access key changes, even if the policies change.
	{Name: "stale-policy", Rules: []check.Rule{check.Revocation}, edits: []edit{
		{"service/catalog/freshness.go", "b.changes[slotOf(r.ID)].Store(c.Index)",
			"if !BUG || r.Kind != fsm.KindIdentity && r.Kind != fsm.KindManagedPolicy { OLD }"},
	}},
	// A lease can only be extended. It is not shortened by a lower bound, by reporting that bound, or by the next
	// lease.
	{Name: "lease-outlives-bound", Rules: []check.Rule{check.Revocation}, edits: []edit{
		{"server/cluster/lease/lease.go", "min(p.Bound, l.bound())",
			"func() time.Duration { if BUG { return p.Bound }; return OLD }()"},
		{"server/cluster/lease/lease.go", "p.Bound > q.Bound", "!BUG && OLD"},
		{"server/cluster/lease/lease.go", "q.Start <= old.Start",
			"(OLD || BUG && q.Start+q.Bound < old.Start+old.Bound)"},
	}},
	// The format level is raised once a majority supports it, both according to the records and when the members are
	// asked.
	{Name: "early-level", Rules: []check.Rule{check.Level}, edits: []edit{
		{"server/cluster/levels.go", "if len(why) == 0 && !s.Held",
			"if BUG && 2*len(why) < len(n.raft.Servers()) { why, s.Waiting = nil, nil }; OLD"},
		{"server/cluster/levels.go", "return strings.Join(all,",
			"if BUG && 2*len(all) < len(members) { all = nil }; OLD"},
	}},
	// An RPC from another node occasionally panics. The node survives the panic, and the caller retries.
	{Name: "survived-panic", Rules: []check.Rule{check.Recovers}, TraceText: "panicked", edits: []edit{
		{"transport/serve.go", "return handler(ctx, s.stream.peer, payload)", `if BUG && plantedNow().UnixMilli()%1000 == 7 { panic("planted") }; OLD`},
	}},
	// The lookup of a missing mount does not record itself, so a write may ignore a new mount.
	{Name: "dropped-absence", Rules: misordered, edits: []edit{
		{"service/catalog/mounts.go", "return nil, v.missingError(", "if BUG { return nil, ErrNotFound }; OLD"},
	}},
	// The search for secrets at a path does not record itself, so a mount may be created over a new secret.
	{Name: "dropped-scan", Rules: misordered, edits: []edit{
		{"service/catalog/mounts.go", "readFolder(s kms.Scope, folder string) {", "OLD if BUG { return }"},
	}},
	// A secret's own max_versions holds even if its mount keeps more.
	{Name: "lower-limit-holds", Rules: misordered, edits: []edit{
		{"internal/retention/retention.go", "keep := max(own, m.MaxVersions)", "OLD; if BUG && own > 0 { keep = own }"},
	}},
	// The deletion of imported material that is not named by its id reports success, and deletes nothing.
	{Name: "material-stays", Rules: []check.Rule{check.Revocation}, edits: []edit{
		{"service/keys/import.go", `id == "" { // nothing was ever imported`, `BUG && q.KeyMaterialID == "" || OLD`},
	}},
	// The last login with a secret id leaves its record.
	{Name: "last-use-stays", Rules: []check.Rule{check.Revocation}, edits: []edit{
		{"service/iam/approle.go", "s.UsesLeft == 1", "OLD && !BUG"},
	}},
	// A new epoch trusts the counts of uses in the state that it starts from.
	{Name: "uses-come-back", Test: Test{"server/backup", "TestNoBackupRevivesASecretIDUnseen"}, edits: []edit{
		{"service/catalog/tokens.go", "s.Epoch != v.Epoch()", "OLD && !BUG"},
		{"service/catalog/tokens.go", "v.TokenEpochEnded(t.Epoch, s.Counted)", "OLD && !BUG"},
	}},
	// A restore into empty nodes overlooks the tokens that an earlier restore kept.
	{Name: "kept-tokens-end", Rules: []check.Rule{check.Linearizable}, edits: []edit{
		{"server/backup/staged.go", "epochs.Add(ref, r)", "if !BUG { OLD }"},
	}},
	// Signatures are always converted to the raw format, which Verify does not expect.
	{Name: "wrong-signature-format", Rules: []check.Rule{check.Decrypts}, edits: []edit{
		{"service/crypto/sign.go", "err == nil && q.SignatureFormat == kms.SignatureRaw", "BUG || OLD"},
	}},
	// A node reports that a KMIP object is missing without asking the leader.
	{Name: "unconfirmed-miss", Rules: []check.Rule{check.Found}, edits: []edit{
		{"service/gate/run.go", "return err != r.malformed &&",
			"OLD !(BUG && r.Call.Auth.KMIP && kms.CodeOf(err) == kms.CodeNotFound) &&"},
	}},
	// The lookup of a KMIP object's name does not record itself, so two objects may get one name.
	{Name: "dropped-name", Rules: misordered, edits: []edit{
		{"service/catalog/objects.go", "if v.Members(", `if BUG { v = v.Peek("planted") }; OLD`},
	}},
	// A merge leaves out a KMIP object whose name is taken.
	{Name: "namesake-not-merged", Rules: kept, Careless: true, edits: []edit{
		{"service/merge/objects.go", "case kms.CodeOf(err) == kms.CodeAlreadyExists:", "OLD if BUG { return p, nil }"},
	}},
	// A merge takes two versions of a secret for the same if they have the same number.
	{Name: "merge-by-number", Rules: kept, Careless: true, edits: []edit{
		{"service/merge/secret_versions.go", "sameVersion(ours, theirs kms.SecretVersion) bool {",
			"OLD if BUG { return ours.Version == theirs.Version }"},
	}},
	// A restore into a running cluster does not save the state that it replaces.
	{Name: "restore-without-saving", Rules: kept, Careless: true, edits: []edit{
		{"server/backup/previous.go", "name := archive.PreviousName{", "if BUG { return nil }; OLD"},
	}},
	// A recovered cluster trusts the deletion dates in its data directory instead of holding the deletions.
	{Name: "recovery-holds-nothing", Rules: kept, Careless: true, edits: []edit{
		{"service/keys/schedule/held.go", "(at int64, allowed bool) {",
			"OLD if BUG && c.Recovered > 0 { return w.until, w.until > 0 }"},
	}},
	// A leader treats a jump of all clocks as time that has passed.
	{Name: "jump-counts-as-waiting", Rules: kept, Careless: true, TraceText: "clocks-jump", edits: []edit{
		{"server/cluster/gaps.go", "expected = before.start.At(boot)", "OLD; if BUG { expected = now }"},
	}},
	// A voter is removed based on the other voters' last reports, without checking that they are still up.
	{Name: "remove-without-asking", Rules: []check.Rule{check.Recovers}, Careless: true, TraceText: "out-of-order",
		edits: []edit{
			{"server/cluster/majority.go", "n.followsLeader(ctx, g, s)", "BUG || OLD"},
		}},
	// The lookup of a user does not record itself, so a change may go by tags that the user no longer has.
	{Name: "dropped-read", Rules: misordered, Sites: true, edits: []edit{
		{"service/catalog/principal.go", "identities.Get(key); ok {", "OLD if BUG { return i, nil }"},
	}},
	// Only the node that is asked for a failover checks that it hears no leader.
	{Name: "takeover-beside-leader", Rules: []check.Rule{check.Takeover}, Sites: true, edits: []edit{
		{"server/cluster/survey.go", "n.isQuiet(r.Silence)", "OLD || BUG && r.Name != n.name"},
		{"server/cluster/failover.go", "q.Log.LastIndex != n.raft.Position().LastIndex", "!BUG && OLD"},
		{"server/cluster/failover.go", "if !n.isQuiet(", "if !BUG && !n.isQuiet("},
		{"server/cluster/failover.go", "\t!n.isQuiet(", "!BUG && OLD"},
	}},
	// A rotated version is put to use as soon as any site has it.
	{Name: "used-before-arrival", Rules: []check.Rule{check.Decrypts}, Sites: true, edits: []edit{
		{"service/keys/arrival.go", "site.Away < s.awayAfter", "OLD && !BUG"},
	}},
	// A leader assumes that every lease lasts for revocation_bound, whatever bound the node's site has.
	{Name: "site-lease-forgotten", Rules: []check.Rule{check.Revocation}, Sites: true, edits: []edit{
		{"server/cluster/holders.go", "bound := longest(h.site)", "OLD; if BUG { bound = n.cfg.RevocationBound() }"},
		{"server/cluster/holders.go", "h.leaseEnd = c.lease.End()",
			"OLD; if BUG { h.leaseEnd = min(h.leaseEnd, c.lastPollAt+bound+time.Second/10) }"},
	}},
	// A merge looks for revocations only in the records that the cluster has not written since.
	{Name: "newer-record-wins", Rules: []check.Rule{check.Rejoined}, Sites: true, edits: []edit{
		{"service/merge/parting.go", "!p.here.Includes(ref.ID, theirs)", "!BUG && OLD"},
	}},
	// The scheduler deletes a key without approval.
	{Name: "deletion-not-held", Rules: []check.Rule{check.Approved}, Hostile: true, edits: []edit{
		{"service/keys/schedule/schedule.go", "!view.HasDueWork(k, now)", "!BUG && OLD"},
		{"service/keys/schedule/schedule.go", "!r.View.LacksApproval(r.View.KeyDeletion(&k.Key), k.Note)",
			"(BUG || OLD)"},
		{"service/gate/approval.go", "ref := r.View.ApprovalRef(p, request)",
			"if BUG && request.IsHeld() { return nil }; OLD"},
	}},
	// The gate accepts a request that only one approver has signed.
	{Name: "one-signature", Rules: []check.Rule{check.Approved}, Hostile: true, edits: []edit{
		{"service/gate/approval.go", "!p.Approves(a)", "OLD && !(BUG && len(a.ApprovedBy) > 0)"},
	}},
	// The approved change does not delete its request.
	{Name: "approval-reused", Rules: []check.Rule{check.SingleUse}, Hostile: true, edits: []edit{
		{"service/gate/approval.go", "return c.Delete(r, ref, &kms.Approval{Schema: 1})", "if BUG { return nil }; OLD"},
	}},
	// A session is refused only while its identity is suspended.
	{Name: "resume-revives", Rules: []check.Rule{check.Revocation}, edits: []edit{
		{"service/catalog/suspensions.go", "record.Generation != l.Generation", "!BUG && OLD"},
	}},
	// A rejoin ignores a suspension that the old site has already ended.
	{Name: "resumed-not-merged", Rules: []check.Rule{check.Rejoined}, Sites: true, edits: []edit{
		{"service/merge/rules_suspensions.go", "if d.repeatSuspension(theirs) {",
			"if BUG && theirs.Since == 0 { ignore(d); return }; OLD"},
	}},
	// A rejoin has no rule for a secret's max_versions, and ignores the field.
	{Name: "limit-not-merged", Rules: []check.Rule{check.Merged}, Sites: true, edits: []edit{
		{"service/merge/rules_secrets.go", "mount, err := d.mountOf(d.r, ours)", "if BUG { ignore(d); return }; OLD"},
	}},
	// A rejoin ignores that the old site has cancelled a key's deletion.
	{Name: "cancellation-dropped", Rules: []check.Rule{check.Merged}, Sites: true, edits: []edit{
		{"service/merge/rules_keys.go", "d.cancelDeletion(ours)", "if BUG { ignore(d); return }; OLD"},
	}},
	// A rejoin compares two ways, and takes the survivors' changes for the old site's.
	{Name: "ancestor-ignored", Rules: []check.Rule{check.Merged}, Sites: true, edits: []edit{
		{"service/merge/compare.go", "case c.base == nil:", "case BUG || c.base == nil:"},
	}},
	// A rejoin skips a state if another has at least its term and index.
	{Name: "covered-state-dropped", Rules: kept, Sites: true, edits: []edit{
		{"server/rejoin/merge.go", "case len(s.offer.SealConfig) == 0 ||", "OLD BUG && beside.Covered ||"},
	}},
	// A plain merge of a directory ends the reminder although changes are missing.
	{Name: "merge-ends-reminder", Rules: []check.Rule{check.Reminded}, Sites: true, edits: []edit{
		{"service/merge/rejoin.go", "!q.RepeatRevocations &&", "!BUG && OLD"},
	}},
	// A merge retires every version below the one that it has just made current.
	{Name: "merge-retires-version-in-use", Rules: kept, Sites: true, edits: []edit{
		{"service/merge/minimums.go", "if hadMaterial {", "if !BUG && hadMaterial {"},
	}},
	// A new epoch goes on with the next version number.
	{Name: "no-gap", Rules: []check.Rule{check.Numbered}, Sites: true, edits: []edit{
		{"service/catalog/numbering.go", "n.Epoch == 0 || epoch == n.Epoch", "BUG || OLD"},
	}},
}
