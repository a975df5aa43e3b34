package iam

import (
	"errors"
	"maps"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/vaultrules"
)

// AppRoleLogin is the form of AssumeRoleWithWebIdentity for Vault's clients that have a role id and a secret id.
type AppRoleLogin struct {
	RoleID   string
	SecretID kms.SensitiveString
}

func checkAppRoleLogin(r *gate.Request, _ *AppRoleLogin) error {
	r.Note("authMount", kms.Printable(vaultrules.Of(r).AuthMount))
	r.Note("roleSessionName", vaultSessionName)
	return nil
}

// holderAt returns the holder of a secret id as trust policies see it: a federated identity of auth/MOUNT.
func holderAt(m *kms.AuthMount, accessor string) *auth.Principal {
	provider := "auth/" + kms.Printable(m.Path)
	return &auth.Principal{Type: auth.TypeWebIdentity, Account: m.Account, ARN: provider, Federated: provider,
		UserID: provider + ":" + accessor, Name: accessor,
		Origin: &auth.Origin{Account: m.Account, Issuer: provider, ID: accessor}}
}

// isAppRoleAt reports whether a role has a role id, and a trust policy that names the mount.
func isAppRoleAt(m *kms.AuthMount, i *catalog.Identity) bool {
	return i.Account == m.Account && i.LoginSettings().RoleID != "" &&
		holderAt(m, "").NamedIn(i.TrustPolicy(), kms.OpAssumeRoleWithWebIdentity.Action)
}

// verifySecretID returns the role and the secret id of a login. All failures look the same to the caller.
func verifySecretID(r *gate.Request, m *kms.AuthMount, q *AppRoleLogin) (*catalog.Identity, *kms.SecretID, error) {
	reason := "No role has this role ID."
	found := false // Roles at other mounts may have the same role ID.
	roles := r.View.Peek("the role that is found is read again")
	for _, i := range roles.Identities(m.Account, kms.TypeRole, "", role.limit.Max) {
		if q.RoleID == "" || i.LoginSettings().RoleID != q.RoleID {
			continue
		}
		if !isAppRoleAt(m, i) {
			if !found {
				r.NoteClaim(i.Account, i.Name)
				reason = "The trust policy of the role " + i.Name + " does not list the auth mount."
			}
			continue
		}

		found = true
		r.NoteClaim(i.Account, i.Name)
		ref := secretIDRef(r, i, accessorOf(r, i, q.SecretID))
		s, err := r.View.SecretID(ref, r.LogNow())
		if errors.Is(err, catalog.ErrNotFound) {
			reason = "The secret ID of the role " + i.Name + " is wrong, deleted, used up or expired."
			if r.View.Has(ref) {
				reason = "The secret ID of the role " + i.Name + " has expired."
			}
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		if i, err = roleByARN(r, i.ARN(r.Partition)); i != nil || err != nil {
			return i, s, err
		}
		reason = "The role or its account is suspended."
	}
	return nil, nil, auth.Rejected("", reason)
}

// logInWithAppRole takes a use of the secret id in the same transaction that stores the token.
func logInWithAppRole(r *gate.Request, q *AppRoleLogin) (*gate.Change, error) {
	m, _, err := r.View.AuthMount(vaultrules.Of(r).AuthMount)
	if err != nil {
		return nil, err
	}
	i, s, err := verifySecretID(r, m, q)
	if err != nil {
		return nil, err
	}
	holder := holderAt(m, s.Accessor)
	r.SetWebIdentity(holder)
	l := &Login{Metadata: map[string]string{}}
	w := sessionParams{role: i.ARN(r.Partition), name: vaultSessionName, duration: new(int(i.MaxSession)), login: l}
	r.ReplaceNote("roleArn", w.role)
	err = allowAssume(r, i, r.Op.Action, &kms.AssumeRoleRequest{RoleARN: w.role, RoleSessionName: w.name})
	if err != nil {
		return nil, err
	}
	switch ref := secretIDRef(r, i, s.Accessor); {
	case s.UsesLeft == 1:
		err = l.change.Delete(r, ref, &kms.SecretID{Schema: 1})
	case s.UsesLeft > 1:
		s.UsesLeft--
		err = l.change.Put(r, ref, s, r.View.IDs().LoginsOf(fsm.KindSecretID, i.Account, i.ID)...)
	}
	if err != nil {
		return nil, err
	}
	maps.Copy(l.Metadata, s.Metadata)
	l.Metadata["role_name"] = strings.TrimPrefix(i.Name, m.RolePrefix)
	return l.finish(issueRoleSession(r, i, w,
		&auth.Session{Issuer: holder.Federated, Federated: holder.Federated, Subject: s.Accessor}))
}

// findAppRole is findIdentity for the operations on secret ids. At the Vault door, the name is one of the auth mount.
func findAppRole(r *gate.Request, name string) (*catalog.Identity, error) {
	if vaultrules.Of(r).AuthMount == "" {
		return findIdentity(r, role, name)
	}
	r.ReplaceNote("authMount", kms.Printable(vaultrules.Of(r).AuthMount))
	m, _, err := r.View.AuthMount(vaultrules.Of(r).AuthMount)
	if err != nil {
		return nil, err
	}
	if m.Account == r.Scope.Account {
		name = m.RolePrefix + name
	}
	i, err := findIdentity(r, role, name)
	if err == nil && !isAppRoleAt(m, i) {
		return nil, kms.Errorf(kms.CodeNotFound, "The role %s does not allow AppRole logins at auth/%s.", i.Name,
			kms.Printable(m.Path))
	}
	return i, err
}

// AppRoleRequest is the form of GetRole for Vault's clients. The response is a *kms.RoleLogins.
type AppRoleRequest struct {
	Name string `is:"required,RoleName"`
}

func getAppRole(r *gate.Request, q *AppRoleRequest) (any, error) {
	i, err := findAppRole(r, q.Name)
	if err != nil {
		return nil, err
	}
	return new(i.LoginSettings()), nil
}
