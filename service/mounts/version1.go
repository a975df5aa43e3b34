package mounts

import (
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/secrets"
)

func kvVersion(m *kms.Mount) int {
	switch {
	case m.Type != kms.MountKV:
		return 0
	case m.Version1:
		return 1
	}
	return 2
}

// setKVVersion gives a mount the version, unless that is nil, and checks that its other settings go with it.
func setKVVersion(r *gate.Request, m *kms.Mount, version *int) error {
	was := m.Version1
	if version != nil {
		m.Version1 = *version == 1
	}
	if m.Version1 && !was && r.Op == kms.OpUpdateMount {
		m.Version1Since = r.LogNow()
	}
	switch {
	case !m.Version1:
		m.Version1Since = 0
		return nil
	case m.Type != kms.MountKV:
		return kms.Errorf(kms.CodeValidation, "kv_version is for KV mounts only.")
	case m.CASRequired:
		return kms.Errorf(kms.CodeValidation, "KV version 1 has no check-and-set, so cas_required must be off.")
	case !was && r.Op == kms.OpUpdateMount && r.Call.Door == secrets.VaultDoor: // Vault refuses this too.
		return kms.Errorf(kms.CodeValidation, "Going back to KV version 1 changes the paths for all clients. To "+
			"confirm, run 'lockstep mount tune %s --kv-version 1'", m.Path)
	case m.Enabled == 0:
		return kms.Errorf(kms.CodeInvalidState, "Only an enabled mount can be KV version 1. First run "+
			"'lockstep mount enable %s --type kv'.", m.Path)
	}
	return nil
}
