// Package mounts implements the operations on mounts, the paths at which Vault's clients find transit keys and secrets.
//
// The most important invariant is that no change of a mount destroys a key or a secret, or puts one out of reach. A
// mount that holds any cannot be deleted. Values that KV version 1 kept for undo outlive their mount.
package mounts

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/retention"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/secrets"
)

// Bind registers the handlers for the operations on mounts.
func Bind(t *gate.Table) {
	t.Parsers["MountPath"] = gate.StringParser(parsePath)
	t.Handlers[kms.OpCreateMount] = gate.Write(checkCreate, create, gate.Replay(replayed, replayAnswer), gate.Grows)
	t.Handlers[kms.OpUpdateMount] = gate.Write(checkUpdate, update, gate.Replay(replayed, replayAnswer),
		gate.AuditResponse(updateAudit))
	t.Handlers[kms.OpDeleteMount] = gate.Write(nil, remove, replayRemoval)
	t.Handlers[kms.OpDescribeMount] = gate.Read(nil, describe)
	t.Handlers[kms.OpDescribeMount].AddAlternate(gate.Read(nil, find))
	t.Handlers[kms.OpListMounts] = gate.Read(nil, list)
	t.Handlers[kms.OpListMounts].AddAlternate(gate.Read(nil, listAll))
}

// Limits of mounts.
const (
	maxTuningEntries = 32
	maxTuningBytes   = 2 << 10
)

// typeMount is the resource type of a mount in audit records.
const typeMount = "Lockstep::Mount"

// authorize checks that the caller may perform the request's operation, and adds the mount to the audit record. The ARN
// has no region, since a mount is in all of them.
func authorize(r *gate.Request, path string) error {
	arn := arnOf(r, path)
	r.NoteResource(arn, typeMount)
	return r.Allow(&auth.Query{Resource: arn, ResourceAccount: r.Scope.Account}, gate.Facts{})
}

func arnOf(r *gate.Request, path string) string {
	return "arn:" + r.Partition + ":vault::" + r.Scope.Account + ":mount/" + path
}

func answer(_ *gate.Request, m *kms.Mount) *kms.MountAnswer {
	return &kms.MountAnswer{Path: m.Path, Type: m.Type, EnabledAt: kms.When(m.Enabled), Description: m.Description,
		MaxVersions: m.MaxVersions, CASRequired: m.CASRequired, DropOldest: m.DropOldest, Tuning: maps.Clone(m.Tuning),
		KVVersion: kvVersion(m)}
}

// answerWithRisk is like answer, and counts the versions at risk if the request sets what destroys them. The response
// is valid without the count if there is an error.
func answerWithRisk(r *gate.Request, m *kms.Mount) (a *kms.MountAnswer, err error) {
	a = answer(r, m)
	if r.Op == kms.OpCreateMount {
		a.Warnings = nestingWarnings(m)
	}

	q := r.Call.Request
	if gate.FieldOf[*int](q, "MaxVersions") != nil || gate.FieldOf[*bool](q, "DropOldest") != nil {
		a.VersionsAtRisk, a.SecretsAtRisk, err = secrets.VersionsAtRisk(r, m)
	}
	return a, err
}

// nestingWarnings warns of a KV mount inside another. Every first segment is a mount, whether or not it is in use.
func nestingWarnings(m *kms.Mount) []string {
	outer, inner, isNested := strings.Cut(m.Path, "/")
	if !isNested || m.Type != kms.MountKV {
		return nil
	}
	return []string{fmt.Sprintf("The secrets of this mount are also at %s/data/%s/NAME, so a policy for %[1]s/data/* "+
		"can reach them. If you translated a Vault policy for %[1]s/, translate it again with 'lockstep policy "+
		"version create POLICY FILE --set-default', which excludes that path.", outer, inner)}
}

// RiskWarning returns a warning if the next writes under the updated settings destroy versions, and otherwise "".
func RiskWarning(a *kms.MountAnswer) string {
	if a.VersionsAtRisk == 0 {
		return ""
	}
	return fmt.Sprintf("the next writes in %s/ destroy %d of its secrets' versions; to keep a secret's versions, set "+
		"a higher max_versions in its metadata", a.Path, a.VersionsAtRisk)
}

func updateAudit(_ *gate.Request, a *kms.MountAnswer) []audit.Pair {
	return audit.Texts("warning", RiskWarning(a))
}

func replayAnswer(r *gate.Request, m *kms.Mount) *kms.MountAnswer {
	a, _ := answerWithRisk(r, m) // The change was made, so the retry must succeed.
	return a
}

func replayed(r *gate.Request, rs *gate.Records) (*kms.Mount, error) {
	m, err := gate.Record[kms.Mount](rs, fsm.KindMount)
	if err != nil {
		return nil, err
	}
	return m, authorize(r, m.Path)
}

func replayRemoval(r *gate.Request, _ *gate.Records) (any, error) {
	return &kms.Empty{}, authorize(r, r.Call.Request.(*kms.MountRequest).Path)
}

func checkCreate(r *gate.Request, q *kms.CreateMountRequest) error {
	if err := checkNewPath(q.Path, q.Type); err != nil {
		return err
	}
	return checkUpdate(r, settingsOf(q))
}

func settingsOf(q *kms.CreateMountRequest) *kms.UpdateMountRequest {
	return &kms.UpdateMountRequest{Path: q.Path, Description: q.Description, MaxVersions: q.MaxVersions,
		CASRequired: q.CASRequired, DropOldest: q.DropOldest, Tuning: q.Tuning, KVVersion: q.KVVersion}
}

func checkUpdate(r *gate.Request, s *kms.UpdateMountRequest) error {
	if s.CASRequired != nil {
		r.NotePair(audit.Bool("casRequired", *s.CASRequired))
	}
	if s.DropOldest != nil {
		r.NotePair(audit.Bool("dropOldest", *s.DropOldest))
	}
	if s.Description != nil && !utf8.ValidString(*s.Description) {
		return kms.Errorf(kms.CodeValidation, "A mount's description must be UTF-8.")
	}
	if err := checkTuning(s.Tuning); err != nil {
		return err
	}
	r.NoteMap("tuning", s.Tuning)
	return nil
}

func checkTuning(tuning map[string]string) error {
	size, text := 0, true
	for name, value := range tuning {
		size, text = size+len(name)+len(value), text && name != "" && utf8.ValidString(name) && utf8.ValidString(value)
	}
	if len(tuning) > maxTuningEntries || size > maxTuningBytes || !text {
		return kms.Errorf(kms.CodeValidation, "A mount's options and tuning can have at most %d named entries, with "+
			"%d bytes of UTF-8 in total.", maxTuningEntries, maxTuningBytes)
	}
	return nil
}

// held returns the first region in which holds finds data of the mount, or "".
func held(r *gate.Request, path string, holds func(kms.Scope, string) bool) string {
	for _, region := range r.Regions() {
		if holds(kms.Scope{Account: r.Scope.Account, Region: region}, path) {
			return region
		}
	}
	return ""
}

func errInUse(path, why string) error {
	cause := &kms.PathInUse{Where: path + "/" + why}
	return kms.Errorf(kms.CodeAlreadyExists, "The %s.", cause).WithCause(cause)
}

// InTheWay returns the enabled mount that is at path, contains it or is inside it, or nil if there is none.
func InTheWay(v *catalog.View, account, path string) *kms.Mount {
	for m := range v.StoredMounts(account) {
		if m.Enabled != 0 && (strings.HasPrefix(path+"/", m.Path+"/") || strings.HasPrefix(m.Path, path+"/")) {
			return m
		}
	}
	return nil
}

// Inherit gives a mount that is about to be enabled the settings under which the secrets at its path have been written
// so far, if there are any. Without the outer mount's max_versions, a secret's own lower one would destroy versions.
func Inherit(r *gate.Request, m *kms.Mount) error {
	for _, region := range r.Regions() {
		if scope := (kms.Scope{Account: m.Account, Region: region}); r.View.HoldsSecrets(scope, m.Path) {
			outer, err := r.View.MountOf(scope, m.Path)
			if err == nil {
				m.MaxVersions, m.DropOldest = outer.MaxVersions, outer.DropOldest
				m.CASRequired = m.CASRequired || outer.CASRequired
				m.Version1 = outer.Version1
				m.Version1Since = outer.Version1Since
			}
			return err
		}
	}
	return nil
}

func create(r *gate.Request, q *kms.CreateMountRequest) (*gate.Change, error) {
	if err := authorize(r, q.Path); err != nil {
		return nil, err
	}
	if other := InTheWay(r.View, r.Scope.Account, q.Path); other != nil {
		return nil, errInUse(other.Path, "")
	}
	hasSecrets := held(r, q.Path, r.View.HoldsSecrets) != ""
	isVersion1 := gate.OrElse(q.KVVersion, 2) == 1
	// A path of one segment is the mount of its secrets already. A longer one would take them from another mount, so
	// it only gets back what may have been recovered since it was disabled.
	takesOver := hasSecrets && strings.Contains(q.Path, "/")
	switch {
	case hasSecrets && q.Type == kms.MountTransit,
		takesOver && !r.View.WasMount(r.Scope.Account, q.Path):
		return nil, errInUse(q.Path, ", by secrets")
	case takesOver && held(r, q.Path, r.View.HoldsNewEntries) != "":
		return nil, errInUse(q.Path, ", by secrets that were written after the mount was disabled. To move those "+
			"secrets into the mount, hide them with 'lockstep secret delete', enable the mount, and undelete them")
	case hasSecrets && isVersion1:
		return nil, errInUse(q.Path, fmt.Sprintf(", by secrets that are served as KV version 2. To change that, run "+
			"'lockstep mount enable %s --type kv' and 'lockstep mount tune %[1]s --kv-version 1'", q.Path))
	case q.Type == kms.MountKV && held(r, q.Path, r.View.HoldsKeys) != "":
		return nil, errInUse(q.Path, ", by transit keys")
	}
	m := kms.Mount{Schema: 1, Account: r.Scope.Account, Path: q.Path, Type: q.Type}
	if old, err := r.View.StoredMount(m.Account, m.Path); err == nil && old.Type == m.Type {
		m = *old
	} else if err != nil && !errors.Is(err, catalog.ErrNotFound) {
		return nil, err
	}
	if takesOver {
		if err := Inherit(r, &m); err != nil {
			return nil, err
		}
	}
	m.Enabled = r.LogNow()
	if isVersion1 && q.MaxVersions == nil && m.MaxVersions == 0 {
		m.MaxVersions = retention.KeptInVersion1
	}
	c, settings := &gate.Change{Event: "mount.created"}, settingsOf(q)
	if hasSecrets { // Their owners rely on every version being kept.
		settings.DropOldest = nil
	}
	return write(r, c, m, settings, hasSecrets)
}

func update(r *gate.Request, q *kms.UpdateMountRequest) (*gate.Change, error) {
	m, err := lookUp(r, q.Path)
	if err != nil {
		return nil, err
	}
	return write(r, &gate.Change{Event: "mount.updated"}, *m, q, true)
}

// write applies settings to a mount and stores it. inUse says whether the mount may hold secrets already.
func write(r *gate.Request, c *gate.Change, m kms.Mount, s *kms.UpdateMountRequest, inUse bool) (
	*gate.Change, error) {
	old := m
	set(&m.Description, s.Description)
	set(&m.MaxVersions, s.MaxVersions)
	set(&m.CASRequired, s.CASRequired)
	set(&m.DropOldest, s.DropOldest)
	m.Tuning = map[string]string{}
	maps.Copy(m.Tuning, old.Tuning)
	maps.Copy(m.Tuning, s.Tuning)
	maps.DeleteFunc(m.Tuning, func(_, value string) bool { return value == "" })
	if err := checkTuning(m.Tuning); err != nil {
		return nil, err
	}
	if len(m.Tuning) == 0 { // A retried request gets its response from the record, which has no empty map.
		m.Tuning = nil
	}
	if m.Type != kms.MountKV && (m.MaxVersions != 0 || m.CASRequired || m.DropOldest) {
		return nil, kms.Errorf(kms.CodeValidation, "max_versions, cas_required and drop_oldest are for KV mounts only.")
	}
	if err := setKVVersion(r, &m, s.KVVersion); err != nil {
		return nil, err
	}
	if !inUse { // Vault's clients enable every KV mount with drop_oldest, and no secret relies on its absence yet.
		old.DropOldest = m.DropOldest
	}
	destroysMore := retention.TuningDestroysMore(&old, &m)
	if destroysMore {
		if err := secrets.AllowDestroyingIn(r, m.Path); err != nil {
			return nil, err
		}
	}
	ref, all := r.View.IDs().Mount(m.Account, m.Path), r.View.IDs().MountsOf(m.Account)
	if !r.View.Has(ref) {
		if err := r.RequireBelow(all, limits.Mounts, "The account"); err != nil {
			return nil, err
		}
	}
	a, err := answerWithRisk(r, &m)
	if err != nil && destroysMore { // A damaged secret must not prevent a tuning that protects the others.
		return nil, err
	}
	if r.DryRun {
		return nil, gate.ErrDryRun()
	}
	c.Answer = a
	if err := c.Put(r, ref, &m, all); err != nil || !old.Version1 || m.Version1 {
		return c, err
	}
	return c, hideUndoValues(r, c, &old, old.Version1Since)
}

func set[T any](setting, given *T) {
	if given != nil {
		*setting = *given
	}
}

// remove deletes the record of an empty mount. As in Vault, it succeeds if there is none.
func remove(r *gate.Request, q *kms.MountRequest) (*gate.Change, error) {
	if err := authorize(r, q.Path); err != nil {
		return nil, err
	}
	if region := held(r, q.Path, r.View.HoldsKeys); region != "" {
		return nil, errNotEmpty(q.Path, "keys", region)
	}
	m, err := r.View.Mount(r.Scope, q.Path)
	c, ids := &gate.Change{Event: "mount.deleted", Answer: &kms.Empty{}}, r.View.IDs()
	if errors.Is(err, catalog.ErrNotFound) {
		return c, nil
	}
	if err != nil {
		return nil, err
	}
	if region := held(r, q.Path, r.View.HoldsSecrets); region != "" && m.Type == kms.MountKV {
		if m.Version1 {
			region = held(r, q.Path, r.View.HoldsEntries)
		}
		if region != "" {
			return nil, errNotEmpty(q.Path, "secrets", region)
		}
	}
	ref := ids.Mount(m.Account, m.Path)
	if !r.View.Has(ref) {
		return c, nil
	}
	if err := c.Delete(r, ref, m); err != nil || !m.Version1 {
		return c, err
	}
	return c, hideUndoValues(r, c, m, 0)
}

func errNotEmpty(path, what, region string) error {
	return kms.Errorf(kms.CodeInvalidState, "%s/ holds %s in %s, so it was not disabled. Only an empty mount can be "+
		"disabled, to prevent data loss. To remove access, change the policies.", path, what, region)
}
