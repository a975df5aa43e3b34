package secrets

import (
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// mountOf returns the mount whose settings apply to a secret.
func mountOf(r *gate.Request, s *kms.Secret) (*kms.Mount, error) {
	m, err := r.View.MountOf(s.Scope, s.Name[:strings.LastIndexByte(s.Name, '/')])
	if err != nil {
		return nil, err
	}
	ids := r.View.IDs()
	if m.Type != kms.MountKV && !r.View.Has(ids.Secret(s.Scope, s.Name)) {
		return nil, kms.Errorf(kms.CodeValidation, "%s/ is a transit mount: use another for secrets, such as kv/.",
			m.Path)
	}
	return m, nil
}

// versionsKept returns how many versions a write keeps, given a secret's own setting, or 0 if it keeps all. As in
// Vault, the higher of the secret's and the mount's numbers holds.
func versionsKept(own int, m *kms.Mount) int {
	keep := max(own, m.MaxVersions)
	if keep == 0 && m.DropOldest {
		return MaxVersions
	}
	return keep
}

// AllowDestroyingIn checks that the caller may destroy versions throughout a mount, in every region.
func AllowDestroyingIn(r *gate.Request, mount string) error {
	for _, region := range r.Regions() {
		scope := kms.Scope{Account: r.Scope.Account, Region: region}
		if err := allowIn(r, scope, kms.OpDestroySecretVersions, mount+"/*"); err != nil {
			return err
		}
	}
	return nil
}
