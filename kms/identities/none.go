package identities

import (
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/gate"
)

// awsUses binds the operations that only AWS's clients ask for, see kms.AWSOperations.
func awsUses(all map[*kms.Operation]*gate.Use) {
	all[kms.OpListUserTags] = gate.Reading(gate.Unchecked, getIdentity(user), naming(user))
	all[kms.OpListRoleTags] = gate.Reading(gate.Unchecked, getIdentity(role), naming(role))
	all[kms.OpListPolicyTags] = gate.Reading(gate.Unchecked, getPolicy)
	all[kms.OpListOIDCProviderTags] = gate.Reading(gate.Unchecked, getProvider(kms.ProviderOIDC))
	all[kms.OpUpdateRoleDescription] = gate.Changing(gate.Unchecked, updateRole, replayIdentity, gate.Tells(roleElements))
	all[kms.OpListInstanceProfilesForRole] = gate.Reading(gate.Unchecked, noneOf(role), naming(role))
	for _, op := range []*kms.Operation{kms.OpListMFADevices, kms.OpListSigningCertificates, kms.OpListSSHPublicKeys, kms.OpListServiceSpecificCredentials} {
		all[op] = gate.Reading(gate.Unchecked, noneOfUser)
	}
	for _, op := range []*kms.Operation{kms.OpGetLoginProfile, kms.OpDeleteLoginProfile} {
		all[op] = gate.Reading(gate.Unchecked, noPassword)
	}
	all[kms.OpListVirtualMFADevices] = gate.Reading(gate.Unchecked, none)
}

// none answers that the account has nothing of the kind.
func none(r *gate.Request, _ *kms.Empty) (any, error) {
	if err := r.AllowAll(); err != nil {
		return nil, err
	}
	return &kms.Empty{}, nil
}

// noneOf answers that an identity has nothing of the kind.
func noneOf(s *identityType) func(*gate.Request, *kms.IdentityRequest) (any, error) {
	return func(r *gate.Request, q *kms.IdentityRequest) (any, error) {
		if _, err := identity(r, s, q.Name); err != nil {
			return nil, err
		}
		return &kms.Empty{}, nil
	}
}

func noneOfUser(r *gate.Request, q *kms.IdentityRequest) (any, error) {
	if _, err := holder(r, q.Name); err != nil {
		return nil, err
	}
	return &kms.Empty{}, nil
}

// noPassword answers that a user has no password: there is nothing to log in to with one.
func noPassword(r *gate.Request, q *kms.IdentityRequest) (any, error) {
	i, err := holder(r, q.Name)
	if err != nil {
		return nil, err
	}
	return nil, kms.Errorf(kms.CodeNotFound, "Login Profile for User %s cannot be found.", holderName(i))
}
