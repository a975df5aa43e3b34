package merge

import (
	"slices"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// A rejoin merges every state of an epoch, because their logs may have forked. The cluster has no tombstones of what
// the old site both made and destroyed, so each state is also checked against the others: its siblings.

const destroyedBeside = "may have been destroyed on purpose on another returning node"

// isSecondary reports whether a sibling takes precedence.
func (m *merger) isSecondary() bool { return len(m.beside.Ahead) > 0 || m.beside.Unread }

func (m *merger) anySibling(is func(*catalog.View) bool) bool {
	return slices.ContainsFunc(m.beside.Ahead, is) || slices.ContainsFunc(m.beside.Behind, is)
}

// lacksLaterState reports whether a later state was merged that is not at hand to show what it has destroyed.
func (m *merger) lacksLaterState() bool {
	return m.beside.Unread || m.mergedUpTo > m.backup.Index() &&
		!m.anySibling(func(v *catalog.View) bool { return v.Index() == m.mergedUpTo })
}

// hasSeen reports whether v has the backup's write of a record, or one that can have replaced it.
func (m *merger) hasSeen(v *catalog.View, ref fsm.Ref) bool {
	own, _ := m.backup.State().GetAny(ref.Kind, ref.ID)
	other, _ := v.State().GetAny(ref.Kind, ref.ID)
	return other.Revision >= own.Revision && other.Stamp >= own.Stamp && !diverges(own, other)
}

func (m *merger) isSeenAhead(ref fsm.Ref) bool {
	return slices.ContainsFunc(m.beside.Ahead, func(v *catalog.View) bool { return m.hasSeen(v, ref) })
}

// mayHaveUndone reports whether v has a later write of a record, or may have deleted it and dropped the tombstone.
func (m *merger) mayHaveUndone(v *catalog.View, ref fsm.Ref) bool {
	own, _ := m.backup.State().GetAny(ref.Kind, ref.ID)
	other, found := v.State().GetAny(ref.Kind, ref.ID)
	return other.Stamp > own.Stamp || other.Stamp == own.Stamp && other.Revision > own.Revision ||
		!found && own.Body != nil && m.backup.LogTime() < deletionsKnownSince(v.State(), ref.Kind)
}

func (m *merger) mayBeUndoneBeside(ref fsm.Ref) bool {
	return m.beside.Unread || m.anySibling(func(v *catalog.View) bool { return m.mayHaveUndone(v, ref) })
}

// isDeletedBeside reports whether a sibling has since deleted a record.
func (m *merger) isDeletedBeside(ref fsm.Ref) bool {
	return m.anySibling(func(v *catalog.View) bool { return !v.Has(ref) && m.mayHaveUndone(v, ref) })
}

// isAhead reports whether a sibling that takes precedence has deleted a record, or has all of its content.
func isAhead[T any](m *merger, ref fsm.Ref, hasAll func(other *T) bool) bool {
	return slices.ContainsFunc(m.beside.Ahead, func(v *catalog.View) bool {
		other, _ := openAny(v, ref) // One that does not open proves nothing.
		defer catalog.WipeBody(other)
		return m.hasSeen(v, ref) && (isDeleted(v, ref) || other != nil && hasAll(other.(*T)))
	})
}

func (m *merger) isKeyAhead(k *kms.Key) bool {
	return isAhead(m, m.backup.IDs().Key(k.Scope, k.ID), func(other *kms.Key) bool {
		theirs := other.AllMaterials()
		return other.Destroying || !slices.ContainsFunc(k.AllMaterials(), func(own kms.Material) bool {
			return !own.Missing && !slices.ContainsFunc(theirs, func(o kms.Material) bool {
				return o.ID == own.ID && (!o.Missing || o.Created >= own.Created)
			})
		})
	})
}

func (m *merger) isObjectAhead(o *kms.Object) bool {
	return isAhead(m, m.backup.IDs().Object(o.Account, o.ID), func(other *kms.Object) bool {
		return secret.Equal(o.Value, other.Value)
	})
}

func (m *merger) isSecretAhead(s *kms.Secret) bool {
	return isAhead(m, m.backup.IDs().Secret(s.Scope, s.Name), func(other *kms.Secret) bool {
		replaced := other.NameFreed > s.NameFreed && other.NameFreed >= s.Current().Created
		return replaced || !slices.ContainsFunc(s.Versions, func(v kms.SecretVersion) bool {
			return !v.Destroyed && twin(other, v) == nil
		})
	})
}

// twin returns the entry that a sibling's secret has for a version, or nil.
func twin(other *kms.Secret, v kms.SecretVersion) *kms.SecretVersion {
	if same := other.Version(v.Version); same != nil && same.Created == v.Created {
		return same
	}
	return nil
}

// whyKeyDestroyedBeside is whyKeyDestroyed for the siblings.
func (m *merger) whyKeyDestroyedBeside(now *catalog.View, k *kms.Key) string {
	ref := now.IDs().Key(k.Scope, k.ID)
	if m.beside.Unread && m.backup.LogTime()+minDeletionWait <= now.LogTime() ||
		m.anySibling(func(v *catalog.View) bool { return !v.Has(ref) && m.whyKeyDestroyed(v, k) != "" }) {
		return destroyedBeside
	}
	return ""
}

// isClosedBeside reports whether a sibling has since disabled a key or changed its policy.
func (m *merger) isClosedBeside(k *kms.Key) bool {
	ref := m.backup.IDs().Key(k.Scope, k.ID)
	return m.anySibling(func(v *catalog.View) bool {
		other, _ := openLive[kms.Key](v, ref)
		return other != nil && (other.State != kms.StateEnabled && m.mayHaveUndone(v, ref) ||
			m.mayHaveUndone(v, v.IDs().Policy(k.Scope, k.ID)))
	})
}

// mayBeDestroyedBeside reports whether a sibling may have destroyed a value that the merge would add.
func (s *secretMerge) mayBeDestroyedBeside() bool {
	ref := s.backup.IDs().Secret(s.theirs.Scope, s.theirs.Name)
	return s.anySibling(func(v *catalog.View) bool {
		other, _ := openLive[kms.Secret](v, ref)
		if other == nil || other.NameFreed != s.theirs.NameFreed {
			return s.mayHaveUndone(v, ref) || slices.Contains(s.beside.Ahead, v) &&
				v.MayHaveForgotten(ref.Kind, s.theirs.Scope.Account, s.theirs.Created)
		}
		return slices.ContainsFunc(s.theirs.Versions, func(own kms.SecretVersion) bool {
			same := twin(other, own)
			return !own.Destroyed && same != nil && same.Destroyed && same.DestroyedBy != kms.ByLimit &&
				(s.ours == nil || s.here(s.ours, own) == nil)
		})
	})
}
