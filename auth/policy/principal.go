package policy

import "strings"

// PrincipalKind is the kind of a caller.
type PrincipalKind uint8

// The kinds of callers.
const (
	Root        PrincipalKind = iota + 1 // the root user of an account
	User                                 // an IAM user
	AssumedRole                          // a session of a role
	// Federated is a web identity or certificate that is asking to assume a role. Only trust policies can name it.
	Federated
	Service // a service principal; ARN holds its name, such as "backup.amazonaws.com"
)

// Caller identifies a principal in the terms that policies use.
type Caller struct {
	Kind      PrincipalKind
	Account   string // 12 digits; "" for Federated and Service
	ARN       string // arn:aws:iam::A:user/x, arn:aws:iam::A:root, arn:aws:sts::A:assumed-role/R/S
	RoleARN   string // for AssumedRole: arn:aws:iam::A:role/path/R
	Federated string // for Federated: the ARN of the provider
	Holder    Holder // for User and AssumedRole: which holder of the user's or role's name it is
}

// isComplete reports whether c has all the fields that identify a caller of its kind.
func (c *Caller) isComplete() bool {
	switch c.Kind {
	case Root, User:
		return c.Account != "" && c.ARN != ""
	case AssumedRole:
		return c.Account != "" && c.ARN != "" && c.RoleARN != ""
	case Federated:
		return c.Federated != ""
	case Service:
		return c.ARN != ""
	}
	return false
}

type principalKind uint8

const (
	principalEveryone principalKind = iota + 1
	principalAccount
	principalUser
	principalRole
	principalSession
	principalService
	principalFederated
	principalUniqueID // It allows nobody, because it stands for a deleted identity.
)

// principal is one compiled value of Principal or NotPrincipal.
type principal struct {
	kind    principalKind
	text    string // as written in the policy
	account string // the account id, for principalAccount
	prefix  string // for an account written as an ARN, the prefix that the caller's ARN must have, such as "arn:aws:"

	offset, end int      // of the JSON string in the document's text
	binding     *Binding // nil if any holder of the name matches
}

// matchCaller returns the way in which p matches the caller. The principal "*" matches services and federated callers
// only in a Deny. An Allow statement must name such callers explicitly.
func (p *principal) matchCaller(c *Caller, deny bool) Via {
	switch p.kind {
	case principalEveryone:
		if deny || c.Kind == Root || c.Kind == User || c.Kind == AssumedRole {
			return ViaDirect
		}
	case principalAccount:
		if c.Account != p.account || !strings.HasPrefix(c.ARN, p.prefix) {
			return ViaNone
		}
		if c.Kind == Root {
			return ViaDirect
		}
		return ViaAccount
	case principalUser:
		return viaDirectIf(c.Kind == User && c.ARN == p.text && p.admits(c))
	case principalSession:
		return viaDirectIf(c.Kind == AssumedRole && c.ARN == p.text && p.admits(c))
	case principalRole:
		if c.Kind == AssumedRole && c.RoleARN == p.text && p.admits(c) {
			return ViaRole
		}
	case principalUniqueID: // That of another account may exist, and a Deny must not fail silently.
		id, session, isSession := strings.Cut(p.text, ":")
		if !deny || id != c.Holder.ID || (isSession && !strings.HasSuffix(c.ARN, "/"+session)) {
			return ViaNone
		}
		if c.Kind == AssumedRole && !isSession {
			return ViaRole
		}
		return ViaDirect
	case principalService:
		return viaDirectIf(c.Kind == Service && c.ARN == p.text)
	case principalFederated:
		return viaDirectIf(c.Kind == Federated && c.Federated == p.text)
	}
	return ViaNone
}

func (p *principal) admits(c *Caller) bool { return p.binding == nil || p.binding.Admits(c.Holder) }

func viaDirectIf(ok bool) Via {
	if ok {
		return ViaDirect
	}
	return ViaNone
}
