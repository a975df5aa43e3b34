package rejoin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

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

	room := memory.Allowance{Catalogs: r.statesToDecrypt(s), Budget: r.budget}
	how := fsm.Loading{Shared: []*fsm.View{r.FSM.View()}, Fits: room.Fits}
	for _, other := range r.loaded {
		how.Shared = append(how.Shared, other.state.View())
	}
	state, m, err := archive.LoadStream(backup, how)
	switch {
	case errors.Is(err, fsm.ErrNoRoom):
		return nil, r.noRoomError(s, r.Name, memory.Expect(r.FSM.View().Size()), room.Limit(), room.Load())
	case err != nil:
		return nil, cmp.Or(backup.failure(), err)
	case m.Epoch != s.reach().Epoch || m.Index != s.reach().Index:
		return nil, errors.New("the node's data changed during the operation")
	}

	if err := r.checkMembersHaveRoom(ctx, s, room.Load()); err != nil {
		return nil, err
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

// checkMembersHaveRoom checks the other members, which receive what a merge adds.
func (r *run) checkMembersHaveRoom(ctx context.Context, s *state, l fsm.Load) error {
	if l.Lacked.Bytes <= memory.SmallBackup {
		return nil
	}

	members, _ := r.Budgets(ctx)
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if limit := members[name].LimitToAdd(l.Lacked); limit > 0 && name != r.Name {
			return r.noRoomError(s, name, members[name], limit, l)
		}
	}
	return nil
}

// noRoomError also gives the cost of merging the directories. That needs less only if their states differ. A node that
// has rejoined is a member again, and must not be stopped.
func (r *run) noRoomError(s *state, node string, budget memory.Budget, limit int64, l fsm.Load) error {
	other := ""
	if s.isRunning() {
		other = " Alternatively, stop node " + s.node + ", move its data directory aside, and run 'lockstep operator " +
			"snapshot merge DIR --repeat-revocations'. Then start the node, and run the rejoin again."

		budget.Used += memory.CostOf(l.Lacked)
		if needed := budget.LimitToRestore(l.Whole); needed > 0 {
			other += fmt.Sprintf(" That needs up to %d MiB on every member.", needed>>20)
		}
	}
	return kms.Errorf(kms.CodeLimitExceeded, "Reading the state of node %s %s, and try again.%s", s.node,
		needsLimit(node, limit), other).WithCause(fsm.ErrNoRoom)
}

func needsLimit(node string, limit int64) string {
	return fmt.Sprintf("needs a memory limit of %d MiB on node %s. Raise the limit (MemoryMax= or --memory)",
		limit>>20, node)
}
