package iam

import (
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// awsHandlers registers the operations that only AWS clients call; see kms.AWSOperations.
func awsHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpListUserTags] = gate.Read(nil, getIdentity(user), withIdentityName(user))
	all[kms.OpListRoleTags] = gate.Read(nil, getIdentity(role), withIdentityName(role))
	all[kms.OpListPolicyTags] = gate.Read(nil, getPolicy)
	all[kms.OpListOIDCProviderTags] = gate.Read(nil, getProvider(kms.ProviderOIDC))
	all[kms.OpUpdateRoleDescription] = gate.Write(nil, updateRole, replayIdentity, gate.AuditResponse(roleAudit))
	all[kms.OpListInstanceProfilesForRole] = gate.Read(nil, listNoneForIdentity(role), withIdentityName(role))
	for _, op := range []*kms.Operation{kms.OpListMFADevices, kms.OpListSigningCertificates, kms.OpListSSHPublicKeys, kms.OpListServiceSpecificCredentials} {
		all[op] = gate.Read(nil, listNoneForUser)
	}
	for _, op := range []*kms.Operation{kms.OpGetLoginProfile, kms.OpDeleteLoginProfile} {
		all[op] = gate.Read(nil, noPassword)
	}
	all[kms.OpListVirtualMFADevices] = gate.Read(nil, listNone)
}

// listNone returns an empty listing for a kind of resource that accounts never have.
func listNone(r *gate.Request, _ *kms.Empty) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	return &kms.Empty{}, nil
}

// listNoneForIdentity returns a handler function that responds with an empty listing for a kind of resource that
// identities never have.
func listNoneForIdentity(s *identityType) func(*gate.Request, *kms.IdentityRequest) (any, error) {
	return func(r *gate.Request, q *kms.IdentityRequest) (any, error) {
		if _, err := findIdentity(r, s, q.Name); err != nil {
			return nil, err
		}
		return &kms.Empty{}, nil
	}
}

func listNoneForUser(r *gate.Request, q *kms.IdentityRequest) (any, error) {
	if _, err := findHolder(r, q.Name); err != nil {
		return nil, err
	}
	return &kms.Empty{}, nil
}

// noPassword reports that a user has no login profile, because Lockstep has no password login.
func noPassword(r *gate.Request, q *kms.IdentityRequest) (any, error) {
	i, err := findHolder(r, q.Name)
	if err != nil {
		return nil, err
	}
	return nil, kms.Errorf(kms.CodeNotFound, "Login Profile for User %s cannot be found.", holderName(i))
}
