package fsm

// View is an immutable snapshot of the state after a command. It is safe for concurrent use.
type View struct{ t tables }

// Index returns the Raft index of the last command applied; other log entries do not move it.
func (v *View) Index() uint64 { return v.t.index }

// Epoch returns a number that increases with each restore or recovery of the cluster. Indexes are comparable only
// within one epoch.
func (v *View) Epoch() uint64 { return v.t.epoch }

// LogTime returns the highest timestamp in the log so far, in ms. It decreases only when it is explicitly set back (see
// SetBackID).
func (v *View) LogTime() int64 { return v.t.logTime }

// Get returns a live record.
func (v *View) Get(kind Kind, id ID) (Record, bool) {
	r, ok := v.GetAny(kind, id)
	if !ok || r.Deleted {
		return Record{}, false
	}
	return r, true
}

// Revision returns a record's revision, or 0 if there is no record, and reports whether the record is live. It does not
// copy the body.
func (v *View) Revision(kind Kind, id ID) (revision uint64, live bool) {
	if !kind.valid() {
		return 0, false
	}
	e, ok := v.t.records[kind].Get(id)
	if !ok {
		return 0, false
	}
	return e.revision, !e.deleted()
}

// GetAny is like Get, but also returns tombstones.
func (v *View) GetAny(kind Kind, id ID) (Record, bool) {
	if !kind.valid() {
		return Record{}, false
	}
	e, ok := v.t.records[kind].Get(id)
	if !ok {
		return Record{}, false
	}
	return e.record(), true
}

// Ascend calls visit for each live record of the kind, in byte order of the ids, until visit returns false. It starts
// at the given id, inclusive, or at the first record if that id is empty.
func (v *View) Ascend(kind Kind, from ID, visit func(ID, Record) bool) {
	if !kind.valid() {
		return
	}
	v.t.records[kind].Ascend(from, func(id ID, e *entry) bool {
		return e.deleted() || visit(id, e.record())
	})
}

// Count returns the number of records of the kind, tombstones included.
func (v *View) Count(kind Kind) int {
	if !kind.valid() {
		return 0
	}
	return v.t.records[kind].Len()
}

// Scope returns the index of the last command that wrote a record in the scope, and the number of live records in the
// scope. Both are 0 for an empty scope.
func (v *View) Scope(id ScopeID) (revision, members uint64) {
	sc, _ := v.t.scopes.Get(id)
	return sc.revision, sc.members
}

// Floor returns the revision that every write of the kind must exceed. The floor rises to the revision of each
// tombstone that is dropped, so that revisions are never reused. A restore or recovery also raises it.
func (v *View) Floor(kind Kind) uint64 {
	if !kind.valid() {
		return 0
	}
	return v.t.floor(kind)
}

// NextRevision returns a valid revision for the next write of a record: higher than the record's revision, the kind's
// floor and the view's index. The transaction still needs a Guard to detect concurrent writes. A lagging node may write
// the same record with a lower revision, and this write would then overwrite that change unnoticed.
func (v *View) NextRevision(kind Kind, id ID) uint64 {
	old, _ := v.Revision(kind, id)
	if !kind.Clear() && v.t.epoch != FirstEpoch {
		// A kind has no floor if its level was taken during the epoch, but Lineage needs revisions to show their epoch.
		old = max(old, v.t.epoch)
	}
	return max(old, v.Index(), v.Floor(kind)) + 1
}

// Txn looks up an id among the recently applied transactions. It returns Repeated with the original outcome if the
// request matches, or Mismatch if the id was used for a different request. It reports false if the id is not
// remembered.
func (v *View) Txn(id TxnID, request [32]byte) (Outcome, bool) {
	m, ok := v.t.memos.Get(id)
	if !ok {
		return Outcome{}, false
	}
	return m.repeatOutcome(request, v.t.index), true
}

// Remembered returns the number of applied transactions that the state remembers in order to recognize retries.
func (v *View) Remembered() int { return v.t.memos.Len() }

// Checkpoint returns the index of the last checkpoint command that this node applied, and the digest of this node's
// state at that index. The index is 0 if the node has applied no such command since it started or restored a snapshot.
// Snapshots do not carry the checkpoint, because each node must compute its own digest.
func (v *View) Checkpoint() (index uint64, digest [32]byte) {
	return v.t.checkpoint.Index, v.t.checkpoint.Digest
}

// Deleted returns the ids of the tombstones of a kind, in order of deletion.
func (v *View) Deleted(kind Kind) (all []ID) {
	v.t.tombstones.All(func(t tombstone, _ struct{}) bool {
		if t.kind == kind {
			all = append(all, t.id)
		}
		return true
	})
	return all
}

// Tombstones returns the number of tombstones and the log time of the oldest tombstone, in ms.
func (v *View) Tombstones() (n int, oldest int64) {
	t, _, _ := v.t.tombstones.Min()
	return v.t.tombstones.Len(), t.stamp
}
