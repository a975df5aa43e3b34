package operator

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// A deleted key is removed from the state at once, but its encrypted material remains in older copies of the state:
// Raft logs, snapshots and backups. Nodes do not search these copies for a key. Each node reports only the time of its
// oldest copies, and any key that was deleted after that time is assumed to be in them.

const (
	// questionCopies is the message type of copiesQuestion. See gate.AskMembers.
	questionCopies = 5

	maxDeletedKeys = 100              // maximum number of keys in a response
	maxClockSkew   = 10 * time.Second // how far a node's clock may differ from log time
)

// parseDeletedKey parses the identifier of a key that may no longer exist, in any account and region.
func parseDeletedKey(r *gate.Request, member, key string) (err error) {
	if r.Key, err = kms.ParseKeyRef(key); err == nil && r.Key.Alias != "" {
		err = kms.Errorf(kms.CodeValidation,
			"Aliases are deleted with their key. Specify a deleted key by its ID or ARN.")
	}
	r.Note(member, key)
	return err
}

// copiesQuestion asks a member for the age of its oldest Raft log entries, snapshots and backups.
type copiesQuestion struct{}

func (c controls) handleCopiesQuestion(_ context.Context, s *gate.Gate, _ *catalog.View, _ *copiesQuestion) (
	any, error) {
	return c.cluster.Copies(), nil
}

func (c controls) destructionStatus(r *gate.Request, _ *ceremony.DestructionStatusRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	keys, others, err := r.View.DeletedKeys(r.Key, maxDeletedKeys)
	if err != nil {
		return nil, err
	}
	if r.Key.ID != "" && len(keys) == 0 {
		found, err := c.findDeletionInTrail(r)
		if err != nil {
			return nil, err
		}
		keys = append(keys, found)
	}
	copies, nodes, err := c.askCopyAges(r)
	if err != nil {
		return nil, err
	}
	answer := &ceremony.DestructionStatusAnswer{Keys: make([]ceremony.DeletedKey, len(keys)), Others: others, Nodes: nodes}
	answer.Ancestor = c.cluster.Ancestor()
	brought := r.View.BroughtAt()
	for i, k := range keys {
		d := &answer.Keys[i]
		*d = ceremony.DeletedKey{ARN: kms.ARN(r.Partition, k.Scope, "key/"+k.ID), DeletedAt: kms.Time(k.At), InUse: k.InUse, Left: []ceremony.LeftCopy{}}
		var until int64
		d.Keyring, until = r.View.Keyring(k.Term)
		d.KeyringUntil = optionalTime(until)
		for _, c := range copies {
			d.Left = append(d.Left, remainingCopies(&c, k.At, brought)...)
		}
	}
	return answer, nil
}

// remainingCopies returns one node's copies of the state that may still contain a deleted key. The parameter deleted is
// the time of the deletion, and every older copy counts. A restore can write the key to the Raft log again. The log and
// the snapshots therefore also count if they predate the last restore (restoredAt).
func remainingCopies(c *ceremony.Copies, deleted, restoredAt int64) (all []ceremony.LeftCopy) {
	from := func(oldest, to int64) bool { return oldest > 0 && oldest <= to }
	if from(c.Log, max(deleted, restoredAt)) {
		all = append(all, ceremony.LeftCopy{Node: c.Node, Copy: ceremony.CopyLog})
	}
	if from(c.Snapshots, max(deleted, restoredAt)) {
		all = append(all, ceremony.LeftCopy{Node: c.Node, Copy: ceremony.CopySnapshots})
	}
	made := deleted + maxClockSkew.Milliseconds()
	switch {
	case from(c.Kept, made):
		all = append(all, ceremony.LeftCopy{Node: c.Node, Copy: ceremony.CopyBackups})
	case from(c.Backups, made):
		all = append(all, ceremony.LeftCopy{Node: c.Node, Copy: ceremony.CopyBackups,
			Until: optionalTime(deleted + c.Keep)})
	}
	// A previous state is a state that a restore replaced. It counts whatever its age, because the key may never have
	// been deleted in that state.
	if n := len(c.Previous); n > 0 {
		all = append(all, ceremony.LeftCopy{Node: c.Node, Copy: ceremony.CopyPreviousState,
			Until: &c.Previous[n-1].Until})
	}
	for _, s := range c.Former { // The same holds for a state that was left behind.
		all = append(all, ceremony.LeftCopy{Node: c.Node, Copy: ceremony.CopyFormerState, Until: s.Until})
	}
	return all
}

func optionalTime(ms int64) *time.Time {
	if ms == 0 {
		return nil
	}
	t := kms.Time(ms)
	return &t
}

// askCopies returns the members, and the reports of those that respond.
func (c controls) askCopies(r *gate.Request) (copies []ceremony.Copies, members []kms.Member, err error) {
	if members, err = r.Cluster.Members(r.Ctx); err != nil {
		return nil, nil, err
	}
	own := make(chan ceremony.Copies, 1)
	go func() { own <- c.cluster.Copies() }() // The call runs in a goroutine, because a disk may hang.
	take := func(c ceremony.Copies) bool { copies = append(copies, c); return true }
	if _, err := gate.AskMembers(r, questionCopies, &copiesQuestion{}, take); err != nil {
		return nil, nil, err
	}
	select {
	case c := <-own:
		take(c)
	case <-r.Ctx.Done():
	}
	return copies, members, nil
}

// askCopyAges asks every node for the age of its oldest Raft log entries, snapshots and backups. The result copies has
// only the nodes that could tell. For each other node, its entry in the result nodes gives the reason.
func (c controls) askCopyAges(r *gate.Request) (copies []ceremony.Copies, nodes []ceremony.NodeCopies, err error) {
	copies, members, err := c.askCopies(r)
	if err != nil {
		return nil, nil, err
	}
	for _, m := range members {
		n := ceremony.NodeCopies{Node: m.Name}
		i := slices.IndexFunc(copies, func(c ceremony.Copies) bool { return c.Node == m.Name })
		switch {
		case i >= 0 && !copies[i].Trouble:
			c := copies[i]
			n.Log, n.Snapshots, n.Backups = optionalTime(c.Log), optionalTime(c.Snapshots),
				optionalTime(oldest(c.Backups, c.Kept))
			n.PreviousStates = c.Previous
			n.FormerStates = c.Former
		case i >= 0:
			n.Reason = "see the node's log"
		case m.Sealed:
			n.Reason = "it is sealed"
		default:
			n.Reason = "it does not respond"
		}
		nodes = append(nodes, n)
	}
	slices.SortFunc(nodes, func(a, b ceremony.NodeCopies) int { return cmp.Compare(a.Node, b.Node) })
	copies = slices.DeleteFunc(copies, func(c ceremony.Copies) bool {
		return c.Trouble || !slices.ContainsFunc(members, func(m kms.Member) bool { return m.Name == c.Node })
	})
	slices.SortFunc(copies, func(a, b ceremony.Copies) int { return cmp.Compare(a.Node, b.Node) })
	return copies, nodes, nil
}

// oldest returns the earlier of two times, ignoring a time of 0.
func oldest(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// findDeletionInTrail searches the audit trail for the time of a key's deletion. It is for keys that were deleted so
// long ago that no tombstone is left.
func (c controls) findDeletionInTrail(r *gate.Request) (catalog.DeletedKey, error) {
	s := r.Scope
	if r.Key.Scope.Region != "" {
		s = r.Key.Scope
	}
	k := catalog.DeletedKey{Scope: s, ID: r.Key.ID}
	raw, err := kms.KeyIDBytes(k.ID)
	if err != nil {
		return k, err
	}
	regions := []string{s.Region}
	if kms.IsMultiRegionID(k.ID) { // The material lasts until the key is deleted in every region.
		regions = r.Regions()
	}
	silent := 0
	for _, region := range regions {
		at := kms.Scope{Account: s.Account, Region: region}
		arn := kms.ARN(r.Partition, at, "key/"+k.ID)
		if live, err := r.View.Key(at, raw); err == nil && live.ID == k.ID {
			if region == s.Region && r.View.ShowsUnapproved(r.View.KeyDeletion(&live.Key), live.Note) {
				return k, kms.Errorf(kms.CodeConflict, "Key %s is not deleted: its deletion needs approval. See "+
					"'lockstep approval list'.", arn)
			}
			if region == s.Region {
				return k, kms.Errorf(kms.CodeConflict, "Key %s is not deleted: its state is %s.", arn, live.State)
			}
			k.InUse = true
		}
		found, missed, err := c.searchTrails(r, &eventsQuestion{Account: r.Scope.Account,
			Query: index.Query{Event: kms.EventDeleteKey, Key: arn, All: true, Limit: 1}})
		if err != nil {
			return k, err
		}
		silent += missed
		if hits, _ := mergeEvents(found, 1, maxPageBytes); len(hits) > 0 {
			k.At = max(k.At, hits[0].Time+maxClockSkew.Milliseconds())
			k.Term = max(k.Term, keyringTerm(hits[0].Line))
		}
	}
	switch {
	case k.At > 0:
		return k, nil
	case silent > 0:
		return k, kms.Errorf(kms.CodeUnavailable, "No deletion of this key was found, but the audit log of %s could "+
			"not be searched: try again when all nodes are up.", text.Count(silent, "node"))
	}
	return k, kms.Errorf(kms.CodeNotFound, "No deletion of key %s was found in the retained audit log. For a key in "+
		"another account or region, specify its ARN.", kms.ARN(r.Partition, s, "key/"+k.ID))
}

// keyringTerm returns the keyring term (the generation of the keyring's key) from the audit record of a key's deletion.
// Release 1 does not record the term, which is always 1 in that release.
func keyringTerm(line []byte) uint32 {
	var record struct {
		Details map[string]any `json:"serviceEventDetails"`
	}
	if json.Unmarshal(line, &record) == nil {
		if term, ok := record.Details[kms.DetailKeyringTerm].(float64); ok {
			return uint32(term)
		}
	}
	return 1
}
