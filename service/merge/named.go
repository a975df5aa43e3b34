package merge

import (
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// selection holds the keys and secrets that a request names. Naming objects limits the merge to them, and also permits
// restoring them if they were destroyed on purpose.
type selection struct {
	keys, secrets map[string]bool // by ARN
}

// selectsAll reports whether the request names no objects, which selects everything.
func (s selection) selectsAll() bool { return len(s.keys)+len(s.secrets) == 0 }

// selectNamed looks up the request's keys and secrets in the backup. A name that is not an ARN is matched in all
// accounts and regions. An alias or secret name with more than one match is rejected.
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
		forEachRecord(m.backup, fsm.KindKey, nil, func(k *kms.Key) {
			note(keys, q.Keys, m.keyARN(k), m.keyARN(k), k.ID)
		})
		forEachRecord(m.backup, fsm.KindAlias, nil, func(a *kms.Alias) {
			arn := m.keyARN(&kms.Key{Scope: a.Scope, ID: a.KeyID})
			note(keys, q.Keys, arn, a.Name, kms.ARN(m.request.Partition, a.Scope, a.Name))
		})
	}
	if len(q.Secrets) > 0 {
		forEachRecord(m.backup, fsm.KindSecret, nil, func(s *kms.Secret) {
			note(secrets, q.Secrets, m.secretARN(s), m.secretARN(s), s.Name)
		})
		forEachRecord(m.backup, fsm.KindObject, nil, func(o *kms.Object) {
			catalog.WipeBody(o)
			note(secrets, q.Secrets, o.ARN(m.request.Partition), o.ARN(m.request.Partition), o.ID, o.Scope+"/"+o.ID)
		})
	}
	if err := selectARNs(s.keys, "key", q.Keys, keys); err != nil {
		return s, err
	}
	return s, selectARNs(s.secrets, "secret", q.Secrets, secrets)
}

// selectARNs looks up each name in the map found, and adds its ARNs to the map set. It returns an error if a name is
// unknown or ambiguous.
func selectARNs(set map[string]bool, what string, names []string, found map[string][]string) error {
	for _, name := range names {
		switch arns := found[name]; {
		case len(arns) == 0:
			return kms.Errorf(kms.CodeNotFound, "The backup has no %s %s. Nothing was changed.", what,
				kms.Printable(name))
		case len(arns) > 1 && !kms.IsMultiRegionID(name):
			return kms.Errorf(kms.CodeValidation, "In the backup, %s matches both %s and %s: specify the ARN.",
				kms.Printable(name), arns[0], arns[1])
		}
		for _, arn := range found[name] {
			set[arn] = true
		}
	}
	return nil
}

const (
	// minDeletionWait is the shortest time, in ms, between a request to delete a key and its destruction.
	minDeletionWait = int64(7 * 24 * time.Hour / time.Millisecond)

	// epochStartSlack is a tolerance in ms. A backup counts as the final state of an epoch if it was made at most this
	// long before the next epoch began. An epoch is one history of the cluster, and a restore begins a new one.
	epochStartSlack = int64(time.Hour / time.Millisecond)
)

// tooManyDeletions explains why the cluster cannot tell a loss from a recent deletion.
const tooManyDeletions = "there were more deletions than the cluster can track"

// deletionsKnownSince returns a time in ms. The cluster knows of every deletion since then, for records of the given
// kind.
func deletionsKnownSince(state *fsm.View, kind fsm.Kind) int64 {
	known := state.DeletionsKnownSince(kind)
	if state.Began() != state.RestoreEpoch() { // A restore has discarded the tombstones of earlier deletions.
		known = max(known, state.RestoredAt())
	}
	return known
}

// whyKeyDestroyed judges a key that is missing from the cluster. It returns a reason to suspect that the key was
// destroyed on purpose, or "" if the key was merely lost. The cluster remembers a deletion for only a week, so any key
// in an old backup is suspect.
func (m *merger) whyKeyDestroyed(now *catalog.View, k *kms.Key) string {
	earliest := m.backup.LogTime() + minDeletionWait
	if k.Deletion > 0 {
		earliest = k.Deletion
	}
	switch {
	case isDeleted(now, now.IDs().Key(k.Scope, k.ID)):
		return "was destroyed on purpose"
	case k.Destroying || k.Deletion > 0 && k.Deletion <= now.LogTime():
		return "was due for deletion"
	case earliest+epochStartSlack < deletionsKnownSince(now.State(), fsm.KindKey):
		return "may have been destroyed on purpose since this old backup"
	}
	return ""
}

// noteAliasClash reports that the alias of the restored key k names another key in the cluster. The advice is another
// alias, because Vault's clients reach a key only by its name.
func (p *plan) noteAliasClash(alias string, k *kms.Key) {
	if k.Managed != "" {
		p.noteSkipped("alias", alias, "now points to another key; its former key %s still decrypts", k.ID)
		return
	}
	p.noteSkipped("alias", alias, "now points to another key, so it cannot decrypt the ciphertexts of its former key "+
		"%[1]s. Specify the former key by its ID, or give it a new alias: 'lockstep alias create %[2]s-merged %[1]s'",
		k.ID, alias)
}

// whySecretDestroyed is like whyKeyDestroyed, for a secret of the backup (theirs) that the cluster lacks. The cluster
// may have another secret of that name (ours). The result known is false for a mere suspicion.
func (m *merger) whySecretDestroyed(now *catalog.View, ours, theirs *kms.Secret) (why string, known bool) {
	freed := now.DeletedAt(now.IDs().Secret(theirs.Scope, theirs.Name))
	if ours != nil {
		freed = ours.NameFreed
	}
	switch {
	case freed != 0 && freed == theirs.NameFreed: // The backup's secret was made after that destruction.
	case freed <= m.parting.at && freed < theirs.Created: // The same, and the backup has freed the name again.
	case freed >= max(theirs.Created, theirs.Current().Created):
		// Only a value that the cluster had can have been destroyed here.
		// An imported one has its source's date.
		shared := theirs.Current().Created <= m.parting.at &&
			!(theirs.Current().Imported && m.parting.changedThere(now.IDs().Secret(theirs.Scope, theirs.Name)))
		had := m.backup.Epoch() == now.Epoch() || shared || m.mergedUpTo >= m.backup.Index()
		return "was destroyed on purpose", had
	case freed != 0:
		return "was destroyed on purpose, but the backup has a later write", false
	}
	switch {
	case ours != nil && ours.Created < theirs.Created && !ours.Current().Imported: // The name was never free for it.
	case ours != nil && (now.Numbering().Epoch == 0 || m.backup.Epoch() == now.Epoch()):
		return "may have been destroyed before its name was used again", false
	case now.MayHaveForgotten(fsm.KindSecret, theirs.Scope.Account, theirs.Created):
		return "may have been destroyed on purpose: " + tooManyDeletions, false
	case m.backup.LogTime()+epochStartSlack < deletionsKnownSince(now.State(), fsm.KindSecret):
		return "may have been destroyed on purpose since this old backup", false
	}
	return "", false
}
