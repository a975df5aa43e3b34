package console

import (
	"path"
	"regexp"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// principalsOffered is the number of users, and of roles, that a form offers. The others must be typed.
const principalsOffered = 100

// loadPrincipals loads the users and roles that a form offers. A visitor who may not list them can still type names.
func loadPrincipals(v *visit) {
	var all []kms.IdentityEntry
	page := &kms.ListRequest{Limit: principalsOffered}
	users, err := call[kms.ListUsersAnswer](v, kms.OpListUsers, page)
	if err == nil {
		all = users.Users
	}
	roles, err := call[kms.ListRolesAnswer](v, kms.OpListRoles, page)
	if err == nil {
		all = append(all, roles.Roles...)
	}
	v.Data["Principals"] = all
	v.Data["MorePrincipals"] = users == nil || roles == nil || users.NextMarker != "" || roles.NextMarker != ""
}

var (
	principalName = regexp.MustCompile(`^[\w+=,.@:/-]+$`)
	accountID     = regexp.MustCompile(`^\d{12}$`)
)

// principalARN expands root, user/NAME, role/NAME, a user's bare name or an account's id, without looking anything up.
func (v *visit) principalARN(typed string) (string, error) {
	switch {
	case len(typed) > 700 || !principalName.MatchString(typed):
		return "", kms.Errorf(kms.CodeValidation, "Write user/NAME, role/NAME or an ARN; %.60q is not that.", typed)
	case accountID.MatchString(typed):
		return v.arn(typed, "", "root"), nil
	case typed == "root" || strings.ContainsAny(typed, ":/"):
		return v.arn(v.Who.Account, "", typed), nil
	}
	return v.arn(v.Who.Account, "user/", typed), nil
}

// existingPrincipal is like principalARN, but refuses a user or role that the visitor's account is known to lack. A
// grant accepts any name, so a typing error would otherwise go unnoticed.
func (v *visit) existingPrincipal(typed string) (string, error) {
	arn, err := v.principalARN(typed)
	p := splitARN(arn)
	noun, name, _ := strings.Cut(p.resource, "/")
	if err != nil || p.account != v.Who.Account || noun != "user" && noun != "role" {
		return arn, err
	}
	switch answer, err := v.do(getIdentityRequest(noun, path.Base(name), "")); a := answer.(type) {
	case *kms.UserAnswer:
		return a.User.ARN, nil
	case *kms.RoleAnswer:
		return a.Role.ARN, nil
	default:
		if kms.CodeOf(err) == kms.CodeNotFound {
			return "", kms.Errorf(kms.CodeValidation, "This account has no %s. Write user/NAME, role/NAME or an ARN.",
				p.resource)
		}
		return arn, nil
	}
}

// ownPrincipal returns the ARN by which a policy names the visitor. For a role's session that is the role. The
// session's ARN lacks the role's path, so it stands for itself if the visitor may not look the role up.
func (v *visit) ownPrincipal() string {
	if session, ok := strings.CutPrefix(arnResource(v.Who.ARN), "assumed-role/"); ok {
		if a, err := call[kms.RoleAnswer](v, kms.OpGetRole, &kms.IdentityRequest{Name: path.Dir(session)}); err == nil {
			return a.Role.ARN
		}
	}
	return v.Who.ARN
}
