package iam

import (
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// awsUses binds the operations that only AWS's clients ask for, see kms.AWSOperations.
func awsHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpListUserTags] = gate.Read(nil, getIdentity(user), naming(user))
	all[kms.OpListRoleTags] = gate.Read(nil, getIdentity(role), naming(role))
	all[kms.OpListPolicyTags] = gate.Read(nil, getPolicy)
	all[kms.OpListOIDCProviderTags] = gate.Read(nil, getProvider(kms.ProviderOIDC))
	all[kms.OpUpdateRoleDescription] = gate.Write(nil, updateRole, replayIdentity, gate.AuditResponse(roleElements))
	all[kms.OpListInstanceProfilesForRole] = gate.Read(nil, noneOf(role), naming(role))
	for _, op := range []*kms.Operation{kms.OpListMFADevices, kms.OpListSigningCertificates, kms.OpListSSHPublicKeys, kms.OpListServiceSpecificCredentials} {
		all[op] = gate.Read(nil, noneOfUser)
	}
	for _, op := range []*kms.Operation{kms.OpGetLoginProfile, kms.OpDeleteLoginProfile} {
		all[op] = gate.Read(nil, noPassword)
	}
	all[kms.OpListVirtualMFADevices] = gate.Read(nil, none)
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
