package merge

import (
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
		if m.selected.selectsAll() && !m.isSecretAhead(s) || m.selected.secrets[m.secretARN(s)] ||
			slices.ContainsFunc(s.Versions, m.underNamedKey(s)) {
			all = append(all, func(r *gate.Request) (*plan, error) { return m.planSecret(r, s) })
		}
	})
	return append(all, m.destroyedSecretSteps(now)...)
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
	// before is ours as it was before the plan.
	before kms.Secret
}

// isNamesake reports whether the two secrets only share their name, because one of them or both were made anew.
func (s *secretMerge) isNamesake() bool {
	return s.ours.Created != s.theirs.Created || s.ours.NameFreed != s.theirs.NameFreed
}

// planSecret plans to add the versions of a secret that the cluster lacks, and looks for the backup's revocations.
func (m *merger) planSecret(r *gate.Request, theirs *kms.Secret) (*plan, error) {
	p := &plan{Change: gate.Change{Event: "secret.merged"}}
	s := &secretMerge{merger: m, r: r, p: p, theirs: theirs, arn: m.secretARN(theirs)}
	var err error
	if s.ours, err = current[kms.Secret](m, r, r.View.IDs().Secret(theirs.Scope, theirs.Name)); err != nil {
		return m.skipUnreadable(p, "secret", s.arn, err)
	}
	isNew := s.ours == nil
	allowed := s.mayAdd()
	if isNew {
		s.ours = new(*theirs)
		s.ours.Versions = nil
		s.ours.Gaps = nil
	}
	s.before = *catalog.CloneSecret(s.ours)
	if allowed {
		if err := s.addVersions(); err != nil {
			return nil, err
		}
	}
	if len(p.Writes) > 0 {
		if isNew || s.rejoining && s.ours.MaxVersions == theirs.MaxVersions {
			s.keepLimit()
		}
		s.noteDoomed()
	}
	if !p.partial {
		s.findRevocations()
		s.compareVersions()
	}
	return p, s.finish()
}

// mayAdd reports whether the backup's secret may add versions. If not, it records the reason.
func (s *secretMerge) mayAdd() bool {
	if s.selected.secrets[s.arn] || s.ours != nil && s.hasAll() {
		return true
	}
	var why string
	var known bool
	if s.ours == nil || s.isNamesake() {
		why, known = s.whySecretDestroyed(s.r.View, s.ours, s.theirs)
	}
	unseen := func(v kms.SecretVersion) bool {
		return !v.Destroyed && v.Created > s.parting.at && (s.ours == nil || s.here(s.ours, v) == nil)
	}
	if why == "" && s.lacksLaterState() && slices.ContainsFunc(s.theirs.Versions, unseen) {
		why = "has a value that is missing from newer data of the same site"
	}
	if why == "" && s.mayBeDestroyedBeside() {
		why = destroyedBeside
	}
	note := s.p.noteStranded
	if known {
		note = s.p.noteSkipped
	}
	if why != "" {
		note("secret", s.arn, "%s; to recover it, merge it with --secret", why)
	}
	return why == ""
}

// hasAll reports whether the cluster's secret lists every value of the backup's.
func (s *secretMerge) hasAll() bool {
	return !slices.ContainsFunc(s.theirs.Versions, func(v kms.SecretVersion) bool {
		return !v.Destroyed && s.here(s.ours, v) == nil
	})
}

// finish plans the write of the secret's record, if the plan has changed it.
func (s *secretMerge) finish() error {
	if len(s.p.added)+len(s.p.repeated) == 0 {
		return s.r.CheckSealing()
	}
	s.hideUndoValues()
	// As in a normal write, the oldest destroyed versions are dropped from the list.
	for len(s.ours.Versions) > secrets.MaxVersions {
		at := slices.IndexFunc(s.ours.Versions, func(v kms.SecretVersion) bool { return v.Destroyed })
		s.ours.Versions = slices.Delete(s.ours.Versions, at, at+1)
	}
	if s.theirs.NameFreed > s.ours.Created {
		s.ours.Ended = max(s.ours.Ended, s.theirs.NameFreed)
	}
	s.ours.Updated = s.r.LogNow()
	ids := s.r.View.IDs()
	return s.p.Put(s.r, ids.Secret(s.ours.Scope, s.ours.Name), s.ours, ids.SecretsOf(s.ours.Scope.Account))
}

// hideUndoValues hides the values that a KV version 1 mount kept from readers in the backup, unless one does so here.
func (s *secretMerge) hideUndoValues() {
	then, _ := s.backup.Version1MountOf(s.theirs.Scope.Account, s.theirs.Name)
	if then == nil {
		return
	}
	if now, err := s.mountOf(s.r, s.ours); err == nil && now.Version1 && now.Version1Since <= then.Version1Since {
		return
	}
	hidden := catalog.CloneSecret(s.theirs)
	retention.HideUndoValues(hidden, then.Version1Since, s.r.LogNow())
	for _, theirs := range hidden.Versions {
		v := s.here(s.ours, theirs)
		if !theirs.UndoOnly || v == nil || *v == s.ours.Current() && s.ours.HasValue() {
			continue
		}
		// Versions that were already history here stay as they are.
		if old := s.before.Version(v.Version); old == nil || old.Destroyed || *old == s.before.Current() {
			v.Deleted = cmp.Or(v.Deleted, theirs.Deleted)
			v.DeletedAtSource = theirs.DeletedAtSource
			v.UndoOnly = isGone(*v)
		}
	}
}

// keepLimit raises the max_versions of a secret that gets versions, if a higher one of its mount held in the backup and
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
	now, err := s.mountOf(s.r, s.ours)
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
	m, err := s.mountOf(s.r, s.ours)
	if err != nil || s.p.partial {
		return
	}
	if doomed := retention.Of(s.ours.MaxVersions, m).Doomed(s.ours); len(doomed) > 1 {
		s.p.noteAdded("secret", s.arn, "loses %d versions at its next write, unless its max_versions is raised",
			len(doomed))
	}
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
	s.list(v, number)
	return ""
}

// checkKey returns the reason why the cluster cannot store a value, or "". The cluster's copy of the key must be able
// to decrypt the value and must not be pending deletion.
func (s *secretMerge) checkKey(opened decryptedValue, ciphertext []byte, context map[string]string) (why string) {
	k, err := s.r.View.Key(s.theirs.Scope, opened.key.Raw)
	planned, _ := current[kms.Key](s.merger, s.r, s.r.View.IDs().Key(s.theirs.Scope, opened.key.ID))
	switch {
	case planned != nil && isPending(planned):
		return "needs key " + planned.ID + ": cancel its deletion, and merge again"
	case s.previewedKeys[opened.key.ARN], s.dryRun && s.isSecondary():
		return ""
	case err == nil:
		var plaintext []byte
		plaintext, _, err = s.r.View.Decrypt(k, opened.version, func(m *material.Key) ([]byte, error) {
			return m.Decrypt(nil, ciphertext, context)
		})
		secret.Wipe(plaintext)
	}
	if err != nil {
		return "needs key " + opened.key.ID + ": merge that key too, with --key"
	}
	return ""
}
