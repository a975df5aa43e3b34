package plant

import "github.com/lockstep-kms/lockstep/integration/chaos/check"

// A change that is lost shows in the end, in a read before that, or in a ciphertext under a key that is gone.
var lost = []check.Rule{check.Durable, check.Decrypts, check.Linearizable}

var kept = []check.Rule{check.Kept}

// Bugs are all that can be planted. Where the product guards against a mistake twice, the bug takes out both guards.
var Bugs = []Bug{
	// Voters are known by their names, so a node with an empty disk counts as the one that it replaces.
	{Name: "other-incarnation-votes", Rules: lost, edits: []edit{
		{"server/cluster/consensus/wire.go", "return transport.Incarnation(", "if BUG { return target }; OLD"},
		{"server/cluster/readindex.go", "answer.NodeID != string(s.ID)", "!BUG && OLD"},
	}},
	// A data directory is trusted: the node does not notice a copy, and the others do not notice that it went back.
	{Name: "old-copy-votes", Rules: lost, edits: []edit{
		{"server/cluster/consensus/memory.go", "k.m.Born != born", "!BUG && OLD"},
		{"server/cluster/consensus/memory.go", "restored || q.Last < was.Applied", "!BUG && (OLD)"},
	}},
	// A leader gives a read index as long as its own Raft says that it leads. It still asks the voters, for their clocks.
	{Name: "read-without-majority", Rules: []check.Rule{check.Linearizable}, edits: []edit{
		{"server/cluster/readindex.go", "return index, n.verify(g)", "if BUG && n.stillLeads(g) { go n.verify(g); return index, nil }; OLD"},
	}},
	// A follower's lease counts from the last heartbeat, which says nothing of what it has applied.
	{Name: "lease-from-last-contact", Rules: []check.Rule{check.Revocation}, edits: []edit{
		{"server/cluster/lease.go", "return max(0, l.sent+",
			"if BUG && n.leadership.Load() == nil { return max(0, n.cfg.Bound()-time.Since(n.raft.LastContact())) }; OLD"},
	}},
	// A name is found to be free, but the transaction does not depend on that, and may write the revision that is there.
	{Name: "dropped-guard", Rules: []check.Rule{check.Linearizable}, edits: []edit{
		{"service/gate/change.go", "c.Guard(catalog.Absent(ref))", "if !BUG { OLD }"},
		{"fsm/apply.go", "w.Revision <= e.revision", "OLD && !(BUG && w.Revision == e.revision)"},
	}},
	// The ids of transactions are forgotten with the next command, so a retry after that is applied again.
	{Name: "forgotten-retry", Rules: []check.Rule{check.Durable, check.Linearizable}, edits: []edit{
		{"fsm/apply.go", "s.logTime-m.stamp >= memory(m.long)", "(BUG || OLD)"},
	}},
	// The option that makes tests fast is left on.
	{Name: "log-without-fsync", Rules: lost, edits: []edit{
		{"storage/log.go", "NoSync: o.noSync", "OLD || BUG"},
	}},
	// A snapshot is renamed and its directory is synced, but its content is not. After a blackout, nodes find none intact.
	{Name: "snapshot-without-fsync", Rules: []check.Rule{check.Recovers, check.Durable}, Sign: "intact", edits: []edit{
		{"storage/snapshot.go", "platform.Sync(k.file)", "func() error { if BUG { return nil }; return OLD }()"},
	}},
	// A tombstone gets the time at which the node applies it, instead of the log's.
	{Name: "apply-reads-clock", Rules: []check.Rule{check.Agreement}, edits: []edit{
		{"fsm/apply.go", "old, replaced := s.records[w.Kind].Set(", "if BUG && w.Delete { e.stamp = plantedNow().UnixMilli() }; OLD"},
	}},
	// A call goes on once its record is queued.
	{Name: "answer-before-record", Rules: []check.Rule{check.Audited}, edits: []edit{
		{"audit/log.go", "g, err := l.enqueue(line)", "OLD; if BUG && err == nil { return nil }"},
	}},
	// A sealed node turns callers away without a record.
	{Name: "refusal-without-record", Rules: []check.Rule{check.Audited}, edits: []edit{
		{"service/gate/record.go", "blocked := r.gate.Audit.Append(&rec)", "if BUG && kms.CodeOf(err) == kms.CodeSealed { return nil }; OLD"},
	}},
	// A caller's permissions stay cached until the access key changes, whatever becomes of the policies.
	{Name: "stale-policy", Rules: []check.Rule{check.Revocation}, edits: []edit{
		{"service/catalog/catalog.go", "s.view.Store(b.publish(batch.View))", `before := s.view.Load(); OLD
			for i, now := 0, s.view.Load(); BUG && before != nil && i < len(now.known); i++ {
				if cached := before.known[i].Load(); cached != nil {
					was, _ := before.credentials.Get(cached.AccessKeyID)
					if is, _ := now.credentials.Get(cached.AccessKeyID); is == was {
						now.known[i].Store(cached)
					}
				}
			}`},
	}},
	// A lease is only ever extended: neither a lower bound, nor its report, nor the next lease cuts it short.
	{Name: "lease-outlives-bound", Rules: []check.Rule{check.Revocation}, edits: []edit{
		{"server/cluster/lease.go", "min(l.bound, n.cfg.Bound())", "func() time.Duration { if BUG { return l.bound }; return OLD }()"},
		{"server/cluster/lease.go", "l.bound > bound", "!BUG && OLD"},
		{"server/cluster/lease.go", "p.sent > old.sent", "OLD && !(BUG && p.sent+p.bound < old.sent+old.bound)"},
	}},
	// A majority that knows a level is enough, both by the records and at the roll call.
	{Name: "early-level", Rules: []check.Rule{check.Level}, edits: []edit{
		{"server/cluster/levels.go", "if len(why) == 0 && !s.Held", "if BUG && 2*len(why) < len(n.raft.Servers()) { why, s.Waiting = nil, nil }; OLD"},
		{"server/cluster/levels.go", "return strings.Join(all,", "if BUG && 2*len(all) < len(members) { all = nil }; OLD"},
	}},
	// Now and then a call of another node panics. The node survives that, and the caller tries again.
	{Name: "survived-panic", Rules: []check.Rule{check.Recovers}, Sign: "panicked", edits: []edit{
		{"transport/serve.go", "return handler(ctx, s.stream.peer, payload)", `if BUG && plantedNow().UnixMilli()%1000 == 7 { panic("planted") }; OLD`},
	}},
	// A restore into a running cluster saves nothing of the state that it replaces.
	{Name: "restore-without-saving", Rules: kept, Careless: true, edits: []edit{
		{"server/backup/previous.go", "name := archive.PreviousName{", "if BUG { return nil }; OLD"},
	}},
	// A recovered cluster goes by the dates of the deletions that its directory has.
	{Name: "recovery-holds-nothing", Rules: kept, Careless: true, edits: []edit{
		{"service/keys/held.go", "(at int64, allowed bool) {",
			"OLD if BUG && c.Recovered > 0 { return w.until, w.until > 0 }"},
	}},
	// A leader takes a jump of all clocks for time that has passed.
	{Name: "jump-counts-as-waiting", Rules: kept, Careless: true, Sign: "clocks-jump", edits: []edit{
		{"server/cluster/gaps.go", "expected = before.start.At(boot)", "OLD; if BUG { expected = now }"},
	}},
	// A voter is taken out by the last reports of the others, and nobody asks whether they are still there.
	{Name: "remove-without-asking", Rules: []check.Rule{check.Recovers}, Careless: true, Sign: "out-of-order",
		edits: []edit{
			{"server/cluster/majority.go", "n.follows(ctx, g, s)", "BUG || OLD"},
		}},
}
