package rejoin

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/server/memory"
	"github.com/lockstep-kms/lockstep/server/offline"
	"github.com/lockstep-kms/lockstep/storage"
)

// kept is a former state that this node has set aside. Its exported fields are the note of the storage.Aside.
type kept struct {
	aside   storage.Aside
	Since   int64            `json:"since"` // in Unix ms, by the cluster's clock
	Reach   membership.Reach `json:"reach"`
	Sponsor cluster.Peer     `json:"sponsor"` // the member that had this node join
}

// keptIn lists the former states in a data directory. Beside an error it returns those that it could read.
func keptIn(dir *storage.Dir) (all []kept, err error) {
	asides, err := dir.Asides()
	for _, a := range asides {
		k := kept{aside: a}
		failed := json.Unmarshal(a.Note, &k)
		if err = errors.Join(err, failed); failed == nil {
			all = append(all, k)
		}
	}
	return all, err
}

// Sponsors returns the members that had this node join again. Its configuration may name no node of their site.
func Sponsors(dir *storage.Dir) (all []cluster.Peer) {
	states, _ := keptIn(dir) // The configured peers remain, and FormerStates reports the damage.
	for _, k := range states {
		all = append(all, k.Sponsor)
	}
	return all
}

// settledAt returns the time from which the state's last 30 days count, or 0 while it must stay.
func (k kept) settledAt(v *fsm.View, name string) int64 {
	record, _, _ := membership.Find(v, name)
	for _, f := range record.FormerStates(v) {
		whole := f.Merged.Epoch == k.Reach.Epoch && f.Merged.Index >= k.Reach.Index // An older copy has the same id.
		if f.ID == k.aside.NodeID && f.Settled != 0 && (f.GivenUp || whole) {
			return max(f.Settled, k.Since)
		}
	}
	return 0
}

// expiry returns when the cluster will have observed membership.KeepFormer since the given time.
func expiry(v *fsm.View, from int64) int64 {
	return v.Clock().End(from, from+membership.KeepFormer.Milliseconds())
}

func hasExpired(v *fsm.View, from int64) bool {
	return !v.DeletionsHeld() && expiry(v, from) <= v.Clock().Seen
}

// FormerStates lists the states that this node has set aside.
func (n *Node) FormerStates() (all []ceremony.FormerState, err error) {
	states, err := keptIn(n.Dir)
	v := n.FSM.View()
	for _, k := range states {
		s := ceremony.FormerState{Path: k.aside.Path, Since: kms.Time(k.Since)}
		if from := k.settledAt(v, n.Name); from != 0 {
			s.Until = new(kms.Time(expiry(v, from)))
		}
		all = append(all, s)
	}
	return all, err
}

// KeepsUnsettled reports whether this node may have a former state that was neither merged nor given up.
func (n *Node) KeepsUnsettled() bool {
	all, err := n.FormerStates()
	return err != nil || slices.ContainsFunc(all, func(s ceremony.FormerState) bool { return s.Until == nil })
}

// readKept reads a state that was set aside. Reading locks its directory, so readers take turns.
func (n *Node) readKept(k kept) (*fsm.View, error) {
	n.reading.Lock()
	defer n.reading.Unlock()

	limit := memory.Expect(fsm.Size{}).Hard
	if last := n.refusals[k.aside.NodeID]; last.limit == limit && time.Now().Before(last.until) {
		return nil, last.err
	}

	var room memory.Allowance
	s, err := offline.ReadStateBeside(k.aside.Path, fsm.Loading{Shared: []*fsm.View{n.FSM.View()}, Fits: room.Fits})
	if errors.Is(err, fsm.ErrNoRoom) {
		err = rpc.Errorf(rpc.KindRefused, "reading %s %s", k.aside.Path, needsLimit(n.Name, room.Limit()))
		if n.refusals == nil {
			n.refusals = map[string]refusal{}
		}
		n.refusals[k.aside.NodeID] = refusal{err, limit, time.Now().Add(time.Minute)}
	}
	for _, problem := range s.Damage {
		n.Logger.Warn("the state from before the rejoin is damaged", "path", k.aside.Path, "problem", problem)
	}
	return s.View(), err
}

// refusal keeps a node from filling its memory again at once for a saved state that did not fit.
type refusal struct {
	err   error
	limit int64 // the memory limit at that time
	until time.Time
}

// sealConfigOfKept remembers its result, because a share holder without an identity can make a member ask for it.
func (n *Node) sealConfigOfKept(k kept) ([]byte, error) {
	if config, ok := n.sealConfigs.Load(k.aside.NodeID); ok {
		return config.([]byte), nil
	}
	v, err := n.readKept(k)
	if err != nil {
		return nil, err
	}
	n.sealConfigs.Store(k.aside.NodeID, cluster.SealConfigOf(v))
	return cluster.SealConfigOf(v), nil
}

// RemoveExpired removes the former states whose time the cluster has seen pass, and returns their paths. A restore may
// have undone the merge, so nothing goes before an operator has released it. The node must be up to date.
func (n *Node) RemoveExpired() (removed []string, err error) {
	states, err := keptIn(n.Dir)
	v := n.FSM.View()
	for _, k := range states {
		from := k.settledAt(v, n.Name)
		if from == 0 || !hasExpired(v, from) {
			continue
		}
		if failed := n.Dir.RemoveAside(k.aside); failed != nil {
			return removed, failed
		}
		removed = append(removed, k.aside.Path)
	}
	return removed, err
}

// OpenFormer returns a backup of the former state with the given node id, from whichever node has it.
func (n *Node) OpenFormer(ctx context.Context, id string) (*ceremony.SnapshotAnswer, error) {
	name, _ := findFormer(n.FSM.View(), id)
	if name == "" {
		return nil, kms.Errorf(kms.CodeNotFound, "No node has this saved state; 'lockstep operator destruction "+
			"status' lists the saved states.")
	}
	backup, err := n.fetch(context.WithoutCancel(ctx), name, id) // The content is sent after the call has ended.
	if err != nil {
		return nil, kms.Errorf(kms.CodeUnavailable, "The saved state could not be fetched from node %s: %v.", name, err)
	}
	return &ceremony.SnapshotAnswer{Content: func(w io.Writer) error {
		_, err := io.Copy(w, backup)
		return err
	}}, nil
}

// findFormer returns the entry with the given node id, and the name of its record. That is "" if there is none.
func findFormer(v *fsm.View, id string) (name string, f membership.Former) {
	for name, record := range membership.All(v) {
		all := record.FormerStates(v)
		if i := slices.IndexFunc(all, func(f membership.Former) bool { return f.ID == id }); i >= 0 {
			return name, all[i]
		}
	}
	return "", f
}

// NoteMerged records that an operator has merged a whole backup, if that was made of a former state.
func (n *Node) NoteMerged(ctx context.Context, m *archive.Manifest) error {
	name, f := findFormer(n.FSM.View(), m.Node)
	covered := f.Merged.Index > m.Index || (f.Merged.Index == m.Index && f.Compared)
	if name == "" || f.Settled != 0 && covered {
		return nil
	}
	f = f.MergedInto(n.FSM.View(), membership.Reach{Epoch: m.Epoch, Index: m.Index})
	f.Settled = n.Cluster.Clock()
	f.Compared = true
	return n.Cluster.AmendRecord(ctx, name, eventSettled, func(record *membership.Node) { record.NoteFormer(f) })
}

// MergedUpTo returns the highest index of the epoch's former states that were merged whole, or 0.
func (n *Node) MergedUpTo(epoch uint64) (index uint64) {
	v := n.FSM.View()
	for _, record := range membership.All(v) {
		for _, f := range record.FormerStates(v) {
			if isMergedWhole(f) && f.Merged.Epoch == epoch {
				index = max(index, f.Merged.Index)
			}
		}
	}
	return index
}
