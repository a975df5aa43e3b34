package merge

import (
	"fmt"
	"path"
	"slices"
	"strconv"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/retention"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// destroyedSecretSteps returns a step for each secret that the cluster has and the backup's history may have destroyed.
func (m *merger) destroyedSecretSteps(now *catalog.View) (all []step) {
	if !m.selected.selectsAll() || m.backup.Epoch() == now.Epoch() {
		return nil
	}
	forEachRecord(now, fsm.KindSecret, m.backup, func(s *kms.Secret) {
		ref := now.IDs().Secret(s.Scope, s.Name)
		if (isDeleted(m.backup, ref) || !m.backup.Has(ref) && m.mayHaveForgotten(s)) && !m.isSeenAhead(ref) {
			arn := m.secretARN(s)
			all = append(all, func(r *gate.Request) (*plan, error) { return m.planDestroyedSecret(r, ref, arn) })
		}
	})
	return all
}

// mayHaveForgotten reports whether the backup's history may have destroyed a secret and dropped its tombstone.
func (m *merger) mayHaveForgotten(s *kms.Secret) bool {
	return s.Created < deletionsKnownSince(m.backup.State(), fsm.KindSecret) ||
		s.Created <= m.backup.LogTime() && m.backup.MayHaveForgotten(fsm.KindSecret, s.Scope.Account, s.Created)
}

// planDestroyedSecret deals with a secret of the cluster that the backup no longer has.
func (m *merger) planDestroyedSecret(r *gate.Request, ref fsm.Ref, arn string) (*plan, error) {
	p := &plan{Change: gate.Change{Event: "secret.merged"}}
	ours, err := openLive[kms.Secret](r.View, ref)
	if err != nil {
		return m.skipUnreadable(p, "secret", arn, err)
	}
	if ours == nil {
		return p, nil
	}
	// The backup's tombstone is treated as an empty secret that has taken the name.
	theirs := &kms.Secret{Scope: ours.Scope, Name: ours.Name, NameFreed: m.backup.DeletedAt(ref)}
	s := &secretMerge{merger: m, r: r, p: p, ours: ours, theirs: theirs, arn: arn,
		before: *catalog.CloneSecret(ours)}
	inherited := func(v kms.SecretVersion) bool { return !isGone(v) && !s.isWrittenHere(v) }
	if theirs.NameFreed != 0 {
		s.findRevocations()
	} else if slices.ContainsFunc(ours.Versions, inherited) {
		p.noteMissing("secret", arn, "is not in the backup, and may have been destroyed there")
	}
	return p, s.finish()
}

// findRevocations names the readable versions that the backup's history has deleted or destroyed. A rejoin deletes
// them, which can be undone.
func (s *secretMerge) findRevocations() {
	if !s.parting.changedThere(s.r.View.IDs().Secret(s.theirs.Scope, s.theirs.Name)) {
		return // The cluster has seen all that the backup's history did to the secret.
	}
	for _, v := range s.before.Versions {
		if isGone(v) {
			continue
		}
		switch how, at := s.revocationOf(v); {
		case how == "" || at == v.Undeleted:
		case s.rejoining:
			s.hide(v, at)
			s.p.noteRepeated("secret", s.arn, "has a version %d that was %s there: it is deleted here, which "+
				"'lockstep secret undelete %s %[1]d' undoes", v.Version, how, s.ours.Name)
		default:
			s.p.noteMissing("secret", s.arn, "has a version %d that was %s there, and is readable here", v.Version, how)
		}
	}
	// Deleting the newest version closes a secret to its readers, also if the cluster never had that version.
	newest := s.theirs.Current()
	switch ours := s.before.Current(); {
	case ours.Version == 0 || isGone(ours) || !isGone(newest) || !s.isBackupAhead():
	case isGone(s.ours.Current()):
		s.p.noteRepeated("secret", s.arn, "has no current value any more, because its newest version %d was "+
			"removed there", newest.Version)
	default:
		how := fmt.Sprintf("still has a current value, although its newest version %d was removed there",
			newest.Version)
		s.p.noteMissing("secret", s.arn, "%s", how)
		s.p.remind(subject{"secret", s.arn, s.ours.Scope}, how)
	}
}

// compareVersions opens items for the destructions, undeletions and current value that the plan does not take over.
func (s *secretMerge) compareVersions() {
	c := s.compare(s.r, s.p, s.r.View.IDs().Secret(s.theirs.Scope, s.theirs.Name))
	if !s.parting.changedThere(c.ref) {
		return
	}
	c.describe(s.ours)
	c.ours = s.ours
	for _, v := range s.ours.Versions {
		if v.Destroyed || s.before.Version(v.Version) == nil {
			continue
		}
		d := &difference{comparison: c, field: &versionsField, key: strconv.Itoa(v.Version)}
		wanted := kms.SecretVersion{Version: v.Version}
		same := s.there(v)
		switch how, at := s.revocationOf(v); {
		case how != "" && at == v.Undeleted, how == "deleted" && v.Deleted != 0:
			continue
		case how != "":
			wanted.Deleted = at
			wanted.Destroyed = how != "deleted"
			d.text = "version " + d.key + " was " + how + " there, and still exists here"
			if wanted.Destroyed {
				d.advice = fmt.Sprintf("To destroy it, log in to account %s and run 'lockstep secret destroy %s %s "+
					"--region %s'", s.ours.Scope.Account, text.ShellWord(s.ours.Name), d.key, s.ours.Scope.Region)
			}
		case v.Deleted != 0 && same != nil && !isGone(*same) && same.Undeleted >= v.Deleted &&
			v.Deleted <= s.parting.at:
			d.text = "version " + d.key + " was undeleted there, and is deleted here"
			d.acceptable = true
		default:
			continue
		}
		c.theirs = &kms.Secret{Versions: []kms.SecretVersion{wanted}}
		d.open()
	}
	newest := s.theirs.Current()
	added := s.here(s.ours, newest)
	if added == nil || isGone(newest) || s.here(&s.before, newest) != nil || added.Version == s.ours.Current().Version {
		return
	}
	if same, _ := s.compareValues(s.before.Current(), newest); !same || isGone(s.ours.Current()) {
		s.p.remind(c.subject, fmt.Sprintf("has a different current value there, which is version %d here. "+
			"Write that value again if it should be current", added.Version))
	}
}

// hide deletes a version, and the copy of it that this plan may have made.
func (s *secretMerge) hide(v kms.SecretVersion, at int64) {
	s.ours.Version(v.Version).Deleted = at
	last := s.ours.Version(s.ours.Current().Version)
	isCopy := last.Created == v.Created && (last.MergedFrom == 0 || last.MergedFrom == originalNumber(v))
	if isCopy && v == s.before.Current() {
		last.Deleted = at
	}
}

// revocationOf returns how the backup's history revoked a version of the cluster, or "". The time, in ms, is the same
// in every merge of this backup.
func (s *secretMerge) revocationOf(v kms.SecretVersion) (how string, at int64) {
	same := s.there(v)
	switch {
	case same != nil && same.Destroyed && !s.fellToLimit(*same):
		return "destroyed", s.theirs.Updated
	case same != nil && same.Deleted != 0:
		return "deleted", same.Deleted
	case same != nil || s.isWrittenHere(v):
		return "", 0
	case s.isNamesake():
		// The backup's secret has replaced the cluster's, unless both were made after the same destruction.
		freed := s.theirs.NameFreed
		if freed == 0 && s.ours.Created < s.theirs.Created {
			freed = s.theirs.Created
		}
		if v.Created <= freed && freed != s.ours.NameFreed {
			return "destroyed with the whole secret", freed
		}
	default:
		n := originalNumber(v)
		if s.theirs.Had(n) && s.theirs.Version(n) == nil && !s.fellToLimit(kms.SecretVersion{Version: n}) {
			return "destroyed", s.theirs.Updated
		}
	}
	return "", 0
}

// fellToLimit reports whether a destroyed version of the backup merely fell to max_versions. If the backup does not
// say, its present limit decides.
func (s *secretMerge) fellToLimit(v kms.SecretVersion) bool {
	if v.DestroyedBy != 0 {
		return v.DestroyedBy == kms.ByLimit
	}
	laterFell := func(o kms.SecretVersion) bool { return o.Version > v.Version && o.DestroyedBy == kms.ByLimit }
	mount, err := s.backup.MountOf(s.theirs.Scope, path.Dir(s.theirs.Name))
	return slices.ContainsFunc(s.theirs.Versions, laterFell) ||
		err == nil && retention.Of(s.theirs.MaxVersions, mount).Outlived(s.theirs, v.Version)
}
