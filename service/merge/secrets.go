package merge

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/retention"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/material"
	"github.com/lockstep-kms/lockstep/service/secrets"
)

// maxValueBytes limits the secret values written in one transaction. Once their total size exceeds it, no further
// version is added.
const maxValueBytes = 96 << 10

func (m *merger) secretARN(s *kms.Secret) string {
	return secrets.ARN(m.request.Partition, s.Scope, s.Name)
}

// secretSteps returns a step for each secret that differs between the backup and the cluster.
func (m *merger) secretSteps(now *catalog.View) (all []step) {
	forEachRecord(m.backup, fsm.KindSecret, now, func(s *kms.Secret) {
		if m.selected.selectsAll() || m.selected.secrets[m.secretARN(s)] ||
			slices.ContainsFunc(s.Versions, m.underNamedKey(s)) {
			all = append(all, func(r *gate.Request) (*plan, error) { return m.planSecret(r, s) })
		}
	})
	return all
}

func (m *merger) underNamedKey(s *kms.Secret) func(kms.SecretVersion) bool {
	return func(v kms.SecretVersion) bool {
		return m.selected.keys[m.keyARN(&kms.Key{Scope: s.Scope, ID: v.KeyID})]
	}
}

// secretMerge holds the state for merging one secret.
type secretMerge struct {
	*merger
	r *gate.Request
	p *plan
	// ours is the secret in the cluster, and theirs is the secret in the backup.
	ours, theirs *kms.Secret
	arn          string
	valueBytes   int // total bytes of the values that the plan writes
}

// planSecret plans to add the versions of a secret that the cluster lacks. If the cluster and the backup each have
// versions that the other lacks, the backup's versions get new, higher numbers. The cluster's current value is then
// written again as the newest version, so that readers still get the same value.
func (m *merger) planSecret(r *gate.Request, theirs *kms.Secret) (*plan, error) {
	p, ids := &plan{Change: gate.Change{Event: "secret.merged"}}, r.View.IDs()
	s := &secretMerge{merger: m, r: r, p: p, theirs: theirs, arn: m.secretARN(theirs)}
	ref := ids.Secret(theirs.Scope, theirs.Name)
	var err error
	if s.ours, err = openLive[kms.Secret](r.View, ref); err != nil {
		return m.skipUnreadable(p, "secret", s.arn, err)
	}
	isNew := s.ours == nil
	if isNew {
		if why := m.whySecretDestroyed(r.View, theirs); why != "" && !m.selected.secrets[s.arn] {
			p.noteSkipped("secret", s.arn, "%s; name it (--secret) to bring it back", why)
			return p, nil
		}
		s.ours = new(*theirs)
		s.ours.Versions = nil
	}
	if m.isNameReused(r.View.State(), s.ours, theirs) && !m.selected.secrets[s.arn] {
		p.noteSkipped("secret", s.arn, "may have been destroyed before its name was used again; "+
			"name it (--secret) to add it")
		return p, nil
	}
	if err := s.addVersions(); err != nil || len(p.Writes) == 0 {
		return p, err
	}
	if isNew {
		s.keepLimit()
	}
	s.noteDoomed()
	// As in a normal write, the oldest destroyed versions are dropped from the list.
	for len(s.ours.Versions) > secrets.MaxVersions {
		at := slices.IndexFunc(s.ours.Versions, func(v kms.SecretVersion) bool { return v.Destroyed })
		s.ours.Versions = slices.Delete(s.ours.Versions, at, at+1)
	}
	s.ours.Updated = r.LogNow()
	return p, p.Put(r, ref, s.ours, ids.SecretsOf(theirs.Scope.Account))
}

// keepLimit raises the max_versions of a secret that comes back, if a higher one of its mount held in the backup and
// does not hold in the cluster. Otherwise the first write would destroy versions that the merge has recovered.
func (s *secretMerge) keepLimit() {
	own, folder := s.ours.MaxVersions, s.ours.Name[:strings.LastIndexByte(s.ours.Name, '/')]
	if own == 0 {
		return
	}
	limit := retention.Limit(retention.MaxVersions) // the highest that an unreadable mount can have had
	if then, err := s.backup.MountOf(s.ours.Scope, folder); err == nil {
		limit = retention.Of(own, then)
	}
	now, err := s.r.View.MountOf(s.ours.Scope, folder)
	if err != nil {
		now = &kms.Mount{}
	}
	if retention.Of(own, now).DestroysMore(limit) {
		s.ours.MaxVersions = int(limit)
		s.p.noteAdded("secret", s.arn, "gets its former mount's max_versions of %d in place of %d", limit, own)
	}
}

// noteDoomed warns if the merge leaves a secret with more versions than its writes keep.
func (s *secretMerge) noteDoomed() {
	m, err := s.r.View.MountOf(s.ours.Scope, s.ours.Name[:strings.LastIndexByte(s.ours.Name, '/')])
	if err != nil || s.p.partial {
		return
	}
	if doomed := retention.Of(s.ours.MaxVersions, m).Doomed(s.ours); len(doomed) > 1 {
		s.p.noteAdded("secret", s.arn, "loses %d versions at its next write, unless its max_versions is raised",
			len(doomed))
	}
}

func (s *secretMerge) addVersions() error {
	current := s.ours.Current()
	theirs := s.theirs.Version(current.Version)
	diverged := current.Version > 0 && (theirs == nil || !s.sameVersion(current, *theirs))
	for _, v := range s.theirs.Versions {
		if v.Destroyed {
			// Keep the destroyed version in the list, so that an older value does not become current.
			if !diverged && s.countLiveVersions() < secrets.MaxVersions && v.Version > s.ours.Current().Version {
				s.ours.Versions = append(s.ours.Versions, v)
			}
			continue
		}
		number, why := s.targetVersion(v, diverged)
		if number == 0 && why == "" {
			continue
		}
		if why == "" && s.valueBytes > maxValueBytes && !s.previewing() {
			s.p.partial = true
			break
		}
		if why == "" {
			why = s.write(s.backup, v, number)
			if why != "" && !s.selected.secrets[s.arn] { // Without this version, an older value might become current.
				*s.p = plan{}
				s.p.noteSkipped("secret", s.arn, "has a version %d that %s; name it (--secret) to get the others",
					v.Version,
					why)
				return s.r.CheckSealing()
			}
		}
		switch {
		case why != "":
			s.p.noteSkipped("secret", s.arn, "has a version %d that %s", v.Version, why)
		case number == v.Version:
			s.p.noteAdded("secret", s.arn, "gets version %d", number)
		default:
			s.p.noteAdded("secret", s.arn, "gets the backup's version %d as version %d", v.Version, number)
		}
	}
	if !diverged || s.ours.Current().Version == current.Version {
		return s.r.CheckSealing()
	}
	return s.keepCurrent(current)
}

// targetVersion returns the number to assign to a version from the backup, or the reason why the version cannot be
// added. It returns 0 and "" if the cluster already has the version.
func (s *secretMerge) targetVersion(v kms.SecretVersion, diverged bool) (number int, why string) {
	at := slices.IndexFunc(s.ours.Versions, func(ours kms.SecretVersion) bool { return s.sameVersion(ours, v) })
	newest := s.ours.Current().Version
	switch {
	case at >= 0 && !s.ours.Versions[at].Destroyed:
		return 0, ""
	case s.countLiveVersions()+2 > secrets.MaxVersions && diverged, s.countLiveVersions() >= secrets.MaxVersions:
		return 0, "is beyond the limit of versions"
	case at >= 0:
		number = s.ours.Versions[at].Version
	case v.Version < newest && s.ours.Version(v.Version) == nil: // Old destroyed versions are no longer listed.
		number = v.Version
	case diverged:
		return newest + 1, ""
	default:
		return max(v.Version, newest+1), ""
	}
	if !s.selected.secrets[s.arn] {
		return 0, "was destroyed on purpose; name the secret (--secret) to bring it back"
	}
	return number, ""
}

// countLiveVersions counts the versions that must stay in the secret's list: the newest version and all versions that
// are not destroyed.
func (s *secretMerge) countLiveVersions() (n int) {
	for i, v := range s.ours.Versions {
		if !v.Destroyed || i == len(s.ours.Versions)-1 {
			n++
		}
	}
	return n
}

// sameVersion reports whether a version in the cluster and a version in the backup are the same, possibly under
// different numbers.
func (s *secretMerge) sameVersion(ours, theirs kms.SecretVersion) bool {
	if ours.Created != theirs.Created || ours.KeyID != theirs.KeyID {
		return false
	}
	if ours.Destroyed || theirs.Destroyed {
		return ours.Version >= theirs.Version // A merge can only increase a version's number.
	}
	a, errOurs := s.open(s.r.View, ours)
	defer secret.Wipe(a.plaintext)
	b, errTheirs := s.open(s.backup, theirs)
	defer secret.Wipe(b.plaintext)
	if errOurs != nil || errTheirs != nil {
		return ours.Version == theirs.Version
	}
	return bytes.Equal(a.plaintext, b.plaintext)
}

// keepCurrent copies the version that was current before the merge, and adds the copy as the newest version.
func (s *secretMerge) keepCurrent(current kms.SecretVersion) error {
	number := s.ours.Current().Version + 1
	if current.Destroyed {
		current.Version = number
		s.ours.Versions = append(s.ours.Versions, current)
		return nil
	}
	if why := s.write(s.r.View, current, number); why != "" {
		*s.p = plan{}
		s.p.noteSkipped("secret", s.arn, "has a current version that %s", why)
		return s.r.CheckSealing()
	}
	s.p.noteAdded("secret", s.arn, "keeps its current value, as version %d", number)
	return nil
}

// decryptedValue is a decrypted version of the secret, with the key material that encrypted it.
type decryptedValue struct {
	plaintext []byte
	key       *catalog.Key
	version   uint32
	material  *material.Key
}

// open decrypts a version of the secret in a view. The caller wipes the plaintext.
func (s *secretMerge) open(in *catalog.View, v kms.SecretVersion) (opened decryptedValue, err error) {
	raw, err := kms.KeyIDBytes(v.KeyID)
	if err != nil {
		return opened, err
	}
	if opened.key, err = in.Key(s.theirs.Scope, raw); err != nil {
		return opened, err
	}
	ciphertext, err := in.SecretValue(s.theirs, v.Version)
	if err != nil {
		return opened, err
	}
	header, err := material.ParseHeader(ciphertext)
	if err != nil {
		return opened, err
	}
	opened.version = header.KeyVersion
	opened.plaintext, _, err = in.Decrypt(opened.key, header.KeyVersion, func(m *material.Key) ([]byte, error) {
		opened.material = m
		return m.Decrypt(nil, ciphertext, secrets.Context(s.theirs, v.Version))
	})
	return opened, err
}

// write reads version v of the secret from the given view, and plans to store it in the cluster under the given number.
// If that is impossible, it returns the reason. The value is re-encrypted, because the version number is part of its
// encryption context.
func (s *secretMerge) write(in *catalog.View, v kms.SecretVersion, number int) (why string) {
	opened, err := s.open(in, v)
	if err != nil {
		return "does not decrypt"
	}
	defer secret.Wipe(opened.plaintext)
	context := secrets.Context(s.theirs, number)
	ciphertext, err := opened.material.Encrypt(nil, opened.key.Raw, opened.version, context, opened.plaintext)
	if err != nil {
		return "cannot be encrypted"
	}
	if why := s.checkKey(opened, ciphertext, context); why != "" {
		return why
	}
	ids, scope := s.r.View.IDs(), s.theirs.Scope
	body := &kms.SecretValue{Schema: 1, Version: number, Ciphertext: ciphertext}
	w, err := s.r.View.Put(ids.SecretValue(scope, s.theirs.Name, number), body,
		ids.SecretValuesOf(scope.Account), ids.SecretValuesUnder(scope, v.KeyID))
	if err != nil {
		return "cannot be sealed"
	}
	s.p.Writes, s.valueBytes = append(s.p.Writes, w), s.valueBytes+len(w.Body)
	v.Version = number
	s.ours.Versions = slices.DeleteFunc(s.ours.Versions, func(o kms.SecretVersion) bool { return o.Version == number })
	s.ours.Versions = append(s.ours.Versions, v)
	slices.SortFunc(s.ours.Versions, func(a, b kms.SecretVersion) int { return cmp.Compare(a.Version, b.Version) })
	return ""
}

// checkKey returns the reason why the cluster cannot store a value, or "". The cluster's copy of the key must be able
// to decrypt the value and must not be pending deletion.
func (s *secretMerge) checkKey(opened decryptedValue, ciphertext []byte, context map[string]string) (why string) {
	k, err := s.r.View.Key(s.theirs.Scope, opened.key.Raw)
	switch {
	case err == nil && (k.State == kms.StatePendingDeletion || k.State == kms.StatePendingReplicaDeletion):
		return "needs key " + k.ID + ": cancel its deletion, and merge again"
	case s.previewedKeys[opened.key.ARN]:
		return ""
	case err == nil:
		var plaintext []byte
		plaintext, _, err = s.r.View.Decrypt(k, opened.version, func(m *material.Key) ([]byte, error) {
			return m.Decrypt(nil, ciphertext, context)
		})
		secret.Wipe(plaintext)
	}
	if err != nil {
		return "needs key " + opened.key.ID + ": name that too (--key)"
	}
	return ""
}
