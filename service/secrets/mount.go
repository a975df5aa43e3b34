package secrets

import (
	"cmp"
	"errors"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/internal/retention"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/vaultrules"
)

// mountOf returns the mount whose settings apply to a secret.
func mountOf(r *gate.Request, s *kms.Secret) (*kms.Mount, error) {
	m, err := r.View.MountOf(s.Scope, folderOf(s.Name))
	if err != nil {
		return nil, err
	}
	switch {
	case r.View.Has(r.View.IDs().Secret(s.Scope, s.Name)):
	case m.Type != kms.MountKV:
		return nil, kms.Errorf(kms.CodeValidation,
			"%s/ is a transit mount: use another mount for secrets, such as kv/.",
			m.Path)
	case r.DryRun: // The dry run of a move has not enabled its mounts.
	case MustBeEnabled(r, s.Scope, m):
		return nil, kms.Errorf(kms.CodeNotFound, "There is no mount %s/, and the setting %s requires you to enable a "+
			"mount before writing to it. If the name is correct, run 'lockstep mount enable %[1]s --type kv'",
			m.Path, kms.SettingRequireMounts).
			WithCause(vaultrules.ErrNoMount)
	}
	return m, nil
}

// MustBeEnabled reports whether the setting require_mounts refuses writes to a mount.
func MustBeEnabled(r *gate.Request, s kms.Scope, m *kms.Mount) bool {
	return m.Type == kms.MountKV && m.Enabled == 0 && catalog.RequireMounts.In(r.View) &&
		!r.View.HoldsSecrets(s, m.Path)
}

// allowEarlier checks that the caller may read a version that is not the newest. Whoever overwrites a value in KV
// version 1 expects its readers to lose it, so there it takes the right to bring values back.
func allowEarlier(r *gate.Request, s *kms.Secret) error {
	_, err := r.View.Version1MountOf(s.Scope.Account, s.Name)
	if errors.Is(err, catalog.ErrNotFound) {
		return nil
	}
	if denied := allow(r, kms.OpUndeleteSecretVersions, s.Name); denied != nil {
		return cmp.Or(err, denied) // A mount that cannot be decrypted may be version 1.
	}
	return nil
}

func folderOf(name string) string { return name[:strings.LastIndexByte(name, '/')] }

// AllowDestroyingIn checks that the caller may destroy versions under every name in a mount, in every region. That
// includes names that no secret has yet, and those in mounts further inside, which can be removed.
func AllowDestroyingIn(r *gate.Request, mount string) error {
	for _, region := range r.Regions() {
		prefix := ARN(r.Partition, kms.Scope{Account: r.Scope.Account, Region: region}, mount+"/")
		q := &auth.Query{Action: kms.OpDestroySecretVersions.Action, Resource: prefix, Below: true,
			ResourceAccount: r.Scope.Account}
		err := r.Allow(q, gate.Facts{Region: region})
		if kms.CodeOf(err) == kms.CodeAccessDenied {
			return kms.Errorf(kms.CodeAccessDenied, "%s* because the new setting allows writes to destroy more old "+
				"versions. You need this permission for every secret name in the mount. Set max_versions on "+
				"individual secrets instead.",
				kms.AsError(err).Message)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

const maxNamedAtRisk = 10

// VersionsAtRisk counts the versions that the next writes of a mount's secrets destroy under the settings of m. It
// names the first of those secrets, if the caller may list all of the mount.
func VersionsAtRisk(r *gate.Request, m *kms.Mount) (count int, arns []string, err error) {
	if err := r.TakeTurn(); err != nil {
		return 0, nil, err
	}
	view := r.View.Peek("the count of versions at risk is only shown")
	for _, region := range r.Regions() {
		scope := kms.Scope{Account: m.Account, Region: region}
		names, err := view.SecretNames(scope, m.Path+"/", "", false)
		if err != nil {
			return 0, nil, err
		}
		folder := &auth.Query{Action: kms.OpListSecrets.Action, Resource: ARN(r.Partition, scope, m.Path+"/"),
			ResourceAccount: m.Account, Below: true}
		mayList := r.Allow(folder, gate.Facts{Region: region}) == nil
		for name := range names {
			if in, err := view.MountOf(scope, folderOf(name)); err == nil && in.Path != m.Path {
				continue
			}
			s, err := view.Secret(scope, name)
			if err != nil {
				return 0, nil, err
			}
			doomed := len(retention.Of(s.MaxVersions, m).Doomed(s))
			count += doomed
			if doomed > 0 && mayList && len(arns) < maxNamedAtRisk {
				arns = append(arns, ARN(r.Partition, scope, name))
			}
		}
	}
	return count, arns, nil
}
