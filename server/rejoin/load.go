package rejoin

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/memory"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// loaded is a former state in memory, still encrypted. It shares the records that the cluster or a sibling has too.
type loaded struct {
	state    *fsm.FSM
	manifest *archive.Manifest
}

const mergeEach = "Otherwise merge one state at a time: stop each returning node, move its data directory aside, " +
	"start it empty, and run 'lockstep operator snapshot merge DIR --repeat-revocations'."

// read calls use with the decrypted records of a state.
func (r *run) read(ctx context.Context, s *state, use func(*catalog.View) error) error {
	l, err := r.load(ctx, s)
	if errors.Is(err, fsm.ErrNoRoom) {
		return err
	} else if err != nil {
		return kms.Errorf(kms.CodeUnavailable, "The state of node %s could not be read (%v). Run the command again.",
			s.node, err)
	}

	for _, t := range r.known() {
		if t.view != nil && r.loaded[t.offer.ID] == l {
			return use(t.view)
		}
	}
	return r.Read(ctx, l.state, l.manifest, r.request.KeyShares, use)
}

// load fetches a state, once for each request. Most states of an epoch are equal, and need the memory of only one.
func (r *run) load(ctx context.Context, s *state) (*loaded, error) {
	if l := r.loaded[s.offer.ID]; l != nil {
		return l, nil
	}
	backup, err := r.fetch(ctx, s.node, s.offer.ID)
	if err != nil {
		return nil, err
	}

	room := memory.Allowance{Catalogs: r.statesToDecrypt(s)}
	how := fsm.Loading{Shared: []*fsm.View{r.FSM.View()}, Fits: room.Fits}
	for _, other := range r.loaded {
		how.Shared = append(how.Shared, other.state.View())
	}
	state, m, err := archive.LoadStream(backup, how)
	switch {
	case errors.Is(err, fsm.ErrNoRoom):
		advice := "try again."
		if s.isRunning() {
			advice += " " + mergeEach
		}
		return nil, kms.Errorf(kms.CodeLimitExceeded, "Reading the state of node %s %s, and %s", s.node, r.needs(&room),
			advice).WithCause(err)
	case err != nil:
		return nil, cmp.Or(backup.failure(), err)
	case m.Epoch != s.reach().Epoch || m.Index != s.reach().Index:
		return nil, errors.New("the node's data changed during the operation")
	}

	l := &loaded{state, m}
	for _, other := range r.loaded {
		if other.manifest.Hash == m.Hash {
			l = other
		}
	}
	r.loaded[s.offer.ID] = l
	return l, nil
}

// statesToDecrypt estimates how many different states are yet to be decrypted, from s on. Counting them all at once
// lets a refusal name the memory for the whole rejoin.
func (r *run) statesToDecrypt(s *state) int64 {
	indexes := map[uint64]bool{s.reach().Index: true}
	for _, t := range r.known() {
		if t.offer != nil && r.merges(t.reach().Epoch) {
			indexes[t.reach().Index] = true
		}
	}
	for _, t := range r.known() {
		if t.view != nil {
			delete(indexes, t.reach().Index)
		}
	}
	return int64(len(indexes))
}

// needs says how much memory this node needs to load a state that room has refused.
func (n *Node) needs(room *memory.Allowance) string {
	return fmt.Sprintf("needs a memory limit of %d MiB on node %s. Raise the limit (MemoryMax= or --memory)",
		room.Limit()>>20, n.Name)
}
