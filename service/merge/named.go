package merge

import (
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// selection is what a request names. Naming restricts the merge, and is the consent to undo a destruction.
type selection struct {
	keys, secrets map[string]bool // by ARN
}

// all reports whether the request names nothing, and so asks for everything.
func (s selection) all() bool { return len(s.keys)+len(s.secrets) == 0 }

// selectNamed finds what the request names in the backup. A name without an account and region matches in all of them;
// an alias or a secret's name that matches twice is refused.
func (m *merger) selectNamed(q *ceremony.MergeSnapshotRequest) (selection, error) {
	s := selection{map[string]bool{}, map[string]bool{}}
	keys, secrets := map[string][]string{}, map[string][]string{}
	note := func(found map[string][]string, asked []string, arn string, names ...string) {
		for _, name := range names {
			if slices.Contains(asked, name) {
				found[name] = append(found[name], arn)
			}
		}
	}
	if len(q.Keys) > 0 {
		each(m.from, fsm.KindKey, nil, func(k *kms.Key) { note(keys, q.Keys, m.keyARN(k), m.keyARN(k), k.ID) })
		each(m.from, fsm.KindAlias, nil, func(a *kms.Alias) {
			arn := m.keyARN(&kms.Key{Scope: a.Scope, ID: a.KeyID})
			note(keys, q.Keys, arn, a.Name, kms.ARN(m.caller.Partition, a.Scope, a.Name))
		})
	}
	if len(q.Secrets) > 0 {
		each(m.from, fsm.KindSecret, nil, func(s *kms.Secret) {
			note(secrets, q.Secrets, m.secretARN(s), m.secretARN(s), s.Name)
		})
	}
	if err := choose(s.keys, "key", q.Keys, keys); err != nil {
		return s, err
	}
	return s, choose(s.secrets, "secret", q.Secrets, secrets)
}

// choose puts the ARNs that were found for each name into a set.
func choose(set map[string]bool, what string, names []string, found map[string][]string) error {
	for _, name := range names {
		switch arns := found[name]; {
		case len(arns) == 0:
			return kms.Errorf(kms.CodeNotFound, "The backup has no %s %s. Nothing was changed.", what,
				kms.Printable(name))
		case len(arns) > 1 && !kms.IsMultiRegionID(name):
			return kms.Errorf(kms.CodeValidation, "In the backup, %s names both %s and %s: give the ARN.",
				kms.Printable(name), arns[0], arns[1])
		}
		for _, arn := range found[name] {
			set[arn] = true
		}
	}
	return nil
}

const (
	// shortestWait is the least time, in ms, between the request for a key's deletion and its destruction.
	shortestWait = int64(7 * 24 * time.Hour / time.Millisecond)

	// switchSlack is how long before the beginning of an epoch, in ms, a backup counts as the state at that beginning.
	switchSlack = int64(time.Hour / time.Millisecond)
)

// deletionsKnownSince returns the time, in ms, since which the cluster remembers every deletion of a kind of record.
func deletionsKnownSince(state *fsm.View, kind fsm.Kind) int64 {
	known := state.DeletionsKnownSince(kind)
	if state.Began() != state.Epoch() { // A restore has replaced the tombstones of the time before it.
		known = max(known, state.RestoredAt())
	}
	return known
}

// destroyedKey says why a key that the cluster lacks may have been destroyed on purpose, or "" if it was only lost.
// Tombstones last a week, so the cluster cannot tell for an old backup.
func (m *merger) destroyedKey(now *catalog.View, k *kms.Key) string {
	earliest := m.from.LogTime() + shortestWait
	if k.Deletion > 0 {
		earliest = k.Deletion
	}
	switch {
	case deleted(now, now.IDs().Key(k.Scope, k.ID)):
		return "was destroyed on purpose"
	case k.Destroying || k.Deletion > 0 && k.Deletion <= now.LogTime():
		return "was due for deletion"
	case earliest+switchSlack < deletionsKnownSince(now.State(), fsm.KindKey):
		return "may have been destroyed on purpose since this old backup"
	}
	return ""
}

// reusedName reports whether a secret of the cluster may be a new one under the name of the backup's destroyed one. If
// the backup is the end of the history before this one, each history has created its own instead.
func (m *merger) reusedName(now *fsm.View, ours, theirs *kms.Secret) bool {
	ended := m.from.Epoch() < now.Epoch() && m.from.LogTime()+switchSlack >= fsm.EpochTime(now.Epoch())*1000
	return ours.Created != theirs.Created && ours.Created > m.from.LogTime() && !ended
}

// destroyedSecret is destroyedKey for a secret, which has no waiting period.
func (m *merger) destroyedSecret(now *catalog.View, s *kms.Secret) string {
	switch {
	case deleted(now, now.IDs().Secret(s.Scope, s.Name)):
		return "was destroyed on purpose"
	case m.from.LogTime()+switchSlack < deletionsKnownSince(now.State(), fsm.KindSecret):
		return "may have been destroyed on purpose since this old backup"
	}
	return ""
}
