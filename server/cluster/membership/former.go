package membership

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

// Former records the fate of the state of a node that was left behind. It outlasts that node's replacement and removal,
// because the state may have the only copy of an acknowledged key.
//
//	{1: node id, 2: site, 3: settled, 4: given up, 5: {1: epoch, 2: term, 3: index}, 6: restore, 7: name}
type Former struct {
	ID      string `cbor:"1,keyasint"`
	Site    string `cbor:"2,keyasint"`
	Settled int64  `cbor:"3,keyasint,omitempty"` // when it was merged or given up, in Unix ms; 0 if neither
	GivenUp bool   `cbor:"4,keyasint,omitempty"`
	Merged  Reach  `cbor:"5,keyasint"`           // what was merged; the term is 0 after a merge by hand
	Restore uint64 `cbor:"6,keyasint,omitempty"` // the epoch of the last restore that did not undo the merge
	// Name is set if the state is that of another node, which joined the old site and has no record here.
	Name string `cbor:"7,keyasint,omitempty"`
	// Compared is set once every change that the merge did not apply is recorded as an open item.
	Compared bool `cbor:"8,keyasint,omitempty"`
}

// KeepFormer is how long a node keeps a former state after it was settled. It equals the default waiting period for
// deleting a key.
const KeepFormer = 30 * 24 * time.Hour

// Unsettled returns the entry as it is before anything was merged or given up.
func (f Former) Unsettled() Former { return Former{ID: f.ID, Site: f.Site, Name: f.Name} }

// MergedInto returns the entry after the given part of its state was merged into v.
func (f Former) MergedInto(v *fsm.View, r Reach) Former {
	last, _ := v.Restored()
	f = f.Unsettled()
	f.Merged = r
	f.Restore = last.Epoch
	return f
}

// mayBeUndone reports whether a restore came after the merge, while the node still kept the state. Records of nodes
// outlast a restore, but what was merged may not.
func (f Former) mayBeUndone(v *fsm.View) bool {
	last, _ := v.Restored()
	end := v.Clock().End(f.Settled, f.Settled+KeepFormer.Milliseconds())
	return !f.GivenUp && last.Epoch != f.Restore && (f.Settled == 0 || v.RestoredAt() < end)
}

// MergedStates returns the entries of the former states that are merged into v.
func MergedStates(v *fsm.View) (all []Former) {
	for _, n := range All(v) {
		all = append(all, n.FormerStates(v)...)
	}
	return slices.DeleteFunc(all, func(f Former) bool { return f.Settled == 0 || f.GivenUp })
}

// KeepMerged returns the writes with which the restore that begins epoch keeps those merges settled that its backup
// includes. inBackup is the backup's MergedStates.
func KeepMerged(v *fsm.View, inBackup []Former, epoch uint64) (writes []fsm.Write, guards []fsm.Guard) {
	for _, name := range slices.Sorted(maps.Keys(All(v))) {
		n, revision, _ := Find(v, name)
		changed := false
		for i, f := range n.Former {
			if slices.ContainsFunc(inBackup, func(b Former) bool { b.Restore = f.Restore; return b == f }) {
				n.Former[i].Restore = epoch
				changed = true
			}
		}
		if changed && (!n.Removed || n.Fenced) { // A write would restart the lease of a removed node.
			writes = append(writes, nodeWrite(v, fsm.ID(name), rpc.Encode(n)))
			guards = append(guards, fsm.Guard{Kind: fsm.KindNode, ID: fsm.ID(name), Revision: revision})
		}
	}
	return writes, guards
}

// Reach says how far a state goes.
type Reach struct {
	Epoch uint64 `cbor:"1,keyasint" json:"epoch"`
	Term  uint64 `cbor:"2,keyasint" json:"term"`  // the term of the log's last entry
	Index uint64 `cbor:"3,keyasint" json:"index"` // the index of the last command
}

// Compare orders states by epoch, and within one as Raft orders the logs of candidates.
func (r Reach) Compare(s Reach) int {
	return cmp.Or(cmp.Compare(r.Epoch, s.Epoch), cmp.Compare(r.Term, s.Term), cmp.Compare(r.Index, s.Index))
}

// Covers reports whether s may be an earlier state of r's log, and so may allow what was revoked after it. That is no
// proof: a sole voter that returns from an old disk can pass both the term and the index of a log that it lacks.
func (r Reach) Covers(s Reach) bool {
	return r.Epoch == s.Epoch && r.Term >= s.Term && r.Index >= s.Index
}

// FormerStates returns what nodes of this name had when they were left behind. A node that is still left behind needs
// no stored entry, so failovers and recoveries write nothing for it, and those of level 3 count too.
func (n Node) FormerStates(v *fsm.View) []Former {
	all := slices.Clone(n.Former)
	for i, f := range all {
		if f.mayBeUndone(v) {
			all[i] = f.Unsettled()
		}
	}
	noted := slices.ContainsFunc(all, func(f Former) bool { return f.ID == n.NodeID })
	if n.LeftBehind && !noted {
		all = append(all, Former{ID: n.NodeID, Site: n.Site})
	}
	return all
}

// NoteFormer stores f in place of the entry with its id. Beyond maxRetired entries it forgets the oldest settled one.
func (n *Node) NoteFormer(f Former) {
	all := slices.DeleteFunc(slices.Clone(n.Former), func(old Former) bool { return old.ID == f.ID })
	if i := slices.IndexFunc(all, func(old Former) bool { return old.Settled != 0 }); i >= 0 && len(all) >= maxRetired {
		all = slices.Delete(all, i, i+1)
	}
	n.Former = append(all, f)
}

// FormerAfterJoin returns the entries that remain when the node with the given id joins under this name. If that node
// was left behind and is taken in as it is, its state is no former one any more.
func (n Node) FormerAfterJoin(v *fsm.View, id string) []Former {
	return slices.DeleteFunc(n.FormerStates(v), func(f Former) bool { return f.ID == id })
}

// Unmerged returns, by site, the sorted names of the nodes with a former state that was neither merged nor given up.
func Unmerged(v *fsm.View, records map[string]Node) map[string][]string {
	names := map[string][]string{}
	for _, n := range records {
		for _, f := range n.FormerStates(v) {
			if name := cmp.Or(f.Name, n.Name); f.Settled == 0 && !slices.Contains(names[f.Site], name) {
				names[f.Site] = append(names[f.Site], name)
				slices.Sort(names[f.Site])
			}
		}
	}
	return names
}
