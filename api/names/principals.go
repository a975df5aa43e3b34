package names

import (
	"path"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// Name returns the bare name of a user, group or role, which the noun says. An ARN or a path must be that identity's,
// so that one from another account never stands for its namesake here.
func (r *Resolver) Name(noun, typed string) (string, error) {
	if name := strings.TrimPrefix(typed, noun+"/"); !strings.Contains(name, "/") {
		return name, nil
	}
	arn, err := r.lookUp(noun, path.Base(typed))
	if isDenied(err) {
		arn, err = r.arn(noun + "/" + path.Base(typed))
	}
	if isMissing(err) || err == nil && arn != typed && !strings.HasSuffix(arn, ":"+typed) {
		return "", kms.Errorf(kms.CodeNotFound, "%s is not a %s of this account.", kms.Printable(typed), noun)
	}
	return path.Base(typed), err
}

// lookUp returns the ARN of an identity that exists.
func (r *Resolver) lookUp(noun, name string) (string, error) {
	var answer any
	var err error
	switch noun {
	case "user":
		answer, err = r.Do(kms.OpGetUser, &kms.IdentityRequest{Name: name})
	case "role":
		answer, err = r.Do(kms.OpGetRole, &kms.IdentityRequest{Name: name})
	default:
		answer, err = r.Do(kms.OpGetGroup, &kms.IdentityListRequest{Name: name, Limit: 1})
	}
	if err != nil {
		return "", err
	}
	switch a := answer.(type) {
	case *kms.UserAnswer:
		return a.User.ARN, nil
	case *kms.RoleAnswer:
		return a.Role.ARN, nil
	}
	return answer.(*kms.GetGroupAnswer).Group.ARN, nil
}

// Identity returns the ARN of a user, group or role. A caller who may not look it up must type its path, if it has one.
func (r *Resolver) Identity(noun, typed string) (string, error) {
	if isARN(typed) {
		return typed, nil
	}
	name := strings.TrimPrefix(typed, noun+"/")
	arn, err := r.lookUp(noun, path.Base(name))
	switch {
	case isDenied(err):
		return r.arn(noun + "/" + name)
	case isMissing(err), err == nil && name != path.Base(name) && !strings.HasSuffix(arn, ":"+noun+"/"+name):
		return "", kms.Errorf(kms.CodeNotFound, "This account has no %s/%s.", noun, kms.Printable(name))
	}
	return arn, err
}

// Principal returns the ARN for root, user/NAME, role/NAME, assumed-role/ROLE/SESSION, or the bare name of a user or
// role. The id of an account and the name of a service stay as they are.
func (r *Resolver) Principal(typed string) (string, error) {
	noun, _, qualified := strings.Cut(typed, "/")
	switch {
	case isARN(typed) || IsAccount(typed) || strings.HasSuffix(typed, ".amazonaws.com"):
		return typed, nil
	case qualified && noun == "assumed-role":
		return r.arn(typed)
	case qualified && (noun == "user" || noun == "role" || noun == "group"):
		return r.Identity(noun, typed)
	case !isName(typed):
		return "", kms.Errorf(kms.CodeValidation, "Invalid principal %.60q. Use user/NAME, role/NAME or an ARN.", typed)
	}
	arns, hidden, err := r.existing(typed, "user", "role")
	switch {
	case err != nil:
		return "", err
	case len(arns) > 1:
		return "", errAmbiguous(typed, arns)
	case hidden && typed != "root":
		return "", errAmbiguous(typed, []string{"user/" + typed, "role/" + typed})
	case len(arns) == 0:
		return "", kms.Errorf(kms.CodeNotFound, "This account has no user or role %s.", typed)
	}
	return arns[0], nil
}

// existing returns the ARNs of the identities with a name, and whether the caller may not see them all.
func (r *Resolver) existing(name string, nouns ...string) (arns []string, hidden bool, err error) {
	if name == "root" && len(nouns) > 1 {
		arn, err := r.arn(name)
		if err != nil {
			return nil, false, err
		}
		arns = append(arns, arn)
	}
	for _, noun := range nouns {
		switch arn, err := r.lookUp(noun, name); {
		case err == nil:
			arns = append(arns, arn)
		case isDenied(err):
			hidden = true
		case !isMissing(err):
			return nil, false, err
		}
	}
	return arns, hidden, nil
}

// IsAccount reports whether a text is the id of an account.
func IsAccount(typed string) bool { return len(typed) == 12 && strings.Trim(typed, "0123456789") == "" }

// isName reports whether a user or role can have a name. They have the alphabet of sessions, and may be shorter.
func isName(typed string) bool { return len(typed) == 1 || kms.SessionName(typed) == typed }
