package merge

import (
	"errors"
	"path"
	"strconv"

	"github.com/lockstep-kms/lockstep/internal/retention"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/secrets"
)

// decideLimit takes over a retention setting unless that could destroy versions.
func (d *difference) decideLimit(lowers bool) {
	d.advice = "This setting could destroy versions here, so apply it manually if you want it"
	if !lowers {
		d.advice = "Set it here too, or later writes may destroy versions"
		protect(d)
	}
}

var secretRule = rule{
	about: named(func(partition string, s *kms.Secret) subject {
		return subject{"secret", secrets.ARN(partition, s.Scope, s.Name), s.Scope}
	}),
	ignored: "Scope Name Created Updated Gaps NameFreed Ended",
	added: on(func(d *difference, _, theirs *kms.Secret) {
		if leftInSource("--secret")(d); len(theirs.Versions) == 0 {
			apply(d)
		}
	}),
	fields: []field{
		{of: "MaxVersions", noun: "max_versions", decide: on(func(d *difference, ours, theirs *kms.Secret) {
			mount, err := d.mountOf(d.r, ours)
			lowers := func(m *kms.Mount) bool {
				return retention.Of(theirs.MaxVersions, m).DestroysMore(retention.Of(ours.MaxVersions, m))
			}
			d.decideLimit(!d.check(err) || lowers(mount) || lowers(&kms.Mount{})) // The mount's limit may be removed.
		})},
		{of: "CASRequired", noun: "cas_required", decide: apply},
		{of: "Metadata", noun: "metadata", decide: apply},
		{of: "Source", noun: "migration source", decide: apply},
		{of: "SettingsImported", noun: "following the source's settings", decide: apply},
		versionsField,
	},
}

// versionsField serves the items of secretMerge.compareVersions, which can match versions whose numbers differ.
var versionsField = field{of: "Versions", noun: "version", toggle: true, decide: ignore,
	values: listing(func(s *kms.Secret, into map[string]any) {
		for _, v := range s.Versions {
			switch {
			case v.Destroyed:
			case v.Deleted != 0:
				into[strconv.Itoa(v.Version)] = phrase("deleted")
			default:
				into[strconv.Itoa(v.Version)] = present
			}
		}
	}),
	copy: copying(func(to, _ *kms.Secret, key string) { // Only an undeletion can be accepted.
		number, _ := strconv.Atoi(key)
		if v := to.Version(number); v != nil {
			v.Undeleted = v.Deleted
			v.Deleted = 0
			v.UndoOnly = false
			v.DeletedAtSource = false
			v.UndeletedHere = v.Imported
		}
	}),
}

// mountOf returns the mount that a secret is in, with the changes that a preview has planned.
func (m *merger) mountOf(r *gate.Request, s *kms.Secret) (*kms.Mount, error) {
	mount, err := r.View.MountOf(s.Scope, path.Dir(s.Name))
	if errors.Is(err, catalog.ErrNotFound) {
		return &kms.Mount{}, nil
	} else if err != nil {
		return nil, err
	}
	if planned, err := m.current(r, r.View.IDs().Mount(s.Scope.Account, mount.Path)); planned != nil {
		return planned.(*kms.Mount), err
	}
	return mount, nil
}

// A deletion is not repeated, because a mount gives no access, and its settings may protect versions here.
var mountRule = rule{
	about:   named(func(_ string, m *kms.Mount) subject { return ofAccount("mount", m.Path, m.Account) }),
	ignored: "Account Path Version1Since",
	deleted: func(d *difference) {
		d.advice = "Disable it if it is empty"
		d.missing("of account " + d.owner.Account + " was disabled there: disable it if it is empty")
	},
	empty: func(r *gate.Request, s subject) any {
		m := &kms.Mount{Schema: 1, Account: s.owner.Account, Path: s.name, Type: kms.MountKV}
		for _, region := range r.Regions() {
			if m.Path == kms.TransitMount || r.View.HoldsKeys(kms.Scope{Account: m.Account, Region: region}, m.Path) {
				m.Type = kms.MountTransit
			}
		}
		return m
	},
	fields: []field{
		{of: "Type", noun: "type"},
		{of: "Version1", noun: "KV version 1"},
		{of: "Enabled", noun: "enabled", values: reading(func(m *kms.Mount) any { return m.Enabled != 0 })},
		{of: "MaxVersions", noun: "max_versions", decide: on(decideRetention)},
		{of: "DropOldest", noun: "drop_oldest", decide: on(decideRetention)},
		{of: "CASRequired", noun: "cas_required", decide: on(func(d *difference, ours, theirs *kms.Mount) {
			if apply(d); theirs.CASRequired && !ours.CASRequired {
				warn(d)
			}
		})},
		{of: "Tuning", noun: "setting", decide: apply},
		descriptionField,
	},
}

func decideRetention(d *difference, ours, theirs *kms.Mount) {
	after := *ours
	d.field.assign(&after, theirs, "")
	d.decideLimit(retention.TuningDestroysMore(ours, &after) || after.DropOldest && !ours.DropOldest)
}
