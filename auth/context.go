package auth

import (
	"time"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
)

// principalContext adds the condition keys of the principal to those of the request.
// https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_condition-keys.html
type principalContext struct {
	principal *Principal
	request   policy.Context
	tags      Names
}

// Lookup implements policy.Context.
func (c *principalContext) Lookup(name, sub string) (policy.Values, bool) {
	p := c.principal
	switch name {
	case "aws:principalarn":
		if p.Role != "" {
			return policy.One(p.Role), true // For a role session, this is the role's ARN, not the session's.
		}
		return valueIfSet(p.ARN)
	case "aws:principalaccount", "kms:calleraccount":
		return valueIfSet(p.Account)
	case "aws:principaltype":
		return valueIfSet(principalType(p.Type))
	case "aws:userid":
		return valueIfSet(p.UserID)
	case "aws:username":
		if p.Type != kms.TypeUser {
			return policy.Values{}, false
		}
		return valueIfSet(p.Name)
	case "aws:principaltag":
		v, ok := c.tags.Find(p.Tags, sub)
		return policy.One(v), ok
	case "aws:multifactorauthpresent":
		return policy.One("false"), true
	case "aws:principalisawsservice", "aws:viaawsservice":
		return policy.One("false"), true
	case "aws:tokenissuetime":
		if p.Session == nil {
			return policy.Values{}, false
		}
		return policy.One(time.UnixMilli(p.Session.Issued).UTC().Format(time.RFC3339)), true
	case "aws:federatedprovider":
		if p.Session == nil {
			return policy.Values{}, false
		}
		return valueIfSet(p.Session.Federated)
	}
	if c.request == nil {
		return policy.Values{}, false
	}
	return c.request.Lookup(name, sub)
}

func principalType(kind string) string {
	switch kind {
	case kms.TypeRoot:
		return "Account"
	case kms.TypeUser:
		return "User"
	case TypeAssumedRole:
		return "AssumedRole"
	case TypeWebIdentity:
		return "FederatedUser"
	}
	return ""
}

func valueIfSet(v string) (policy.Values, bool) { return policy.One(v), v != "" }
