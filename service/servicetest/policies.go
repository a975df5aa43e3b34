package servicetest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
)

// Statement returns a statement of an identity policy. Actions and resources are separated by spaces, and condition is
// the text of the Condition element.
func Statement(effect, actions, resources string, condition ...string) string {
	list := func(all string) string { return `["` + strings.Join(strings.Fields(all), `","`) + `"]` }
	text := `{"Effect":"` + effect + `","Action":` + list(actions) + `,"Resource":` + list(resources)
	if len(condition) > 0 {
		text += `,"Condition":` + condition[0]
	}
	return text + "}"
}

// Policy returns a policy document with the statements.
func Policy(statements ...string) kms.PolicyDocument {
	return kms.PolicyDocument(`{"Version":"2012-10-17","Statement":[` + strings.Join(statements, ",") + `]}`)
}

// Permit returns an identity policy with one Allow statement. The arguments are those of Statement.
func Permit(actions, resources string, condition ...string) kms.PolicyDocument {
	return Policy(Statement("Allow", actions, resources, condition...))
}

// DefaultPolicy returns the default key policy of an account.
func DefaultPolicy(account string) kms.PolicyDocument {
	return kms.PolicyDocument(auth.DefaultKeyPolicy("aws", account))
}

// Grant creates a grant as Alice.
func (w *World) Grant(t testing.TB, q *kms.CreateGrantRequest) *kms.CreateGrantAnswer {
	t.Helper()
	return w.Must(t, w.Alice, kms.OpCreateGrant, q).(*kms.CreateGrantAnswer)
}

// Grants returns the ids of the grants that Alice finds, from all pages.
func (w *World) Grants(t testing.TB, q *kms.ListGrantsRequest) (ids []string) {
	t.Helper()
	for {
		a := w.Must(t, w.Alice, kms.OpListGrants, q).(*kms.ListGrantsAnswer)
		for _, g := range a.Grants {
			ids = append(ids, g.GrantID)
		}
		if q.Marker = a.NextMarker; q.Marker == "" {
			return ids
		}
	}
}

// AllowTo returns an Allow statement for a key policy. Principals and actions are separated by spaces, and condition is
// the text of the Condition element.
func AllowTo(principals, actions string, condition ...string) string {
	return KeyStatement("Allow", principals, actions, condition)
}

// DenyTo is AllowTo with the effect Deny.
func DenyTo(principals, actions string, condition ...string) string {
	return KeyStatement("Deny", principals, actions, condition)
}

// KeyStatement returns a statement of a key policy with the given effect.
func KeyStatement(effect, principals, actions string, condition []string) string {
	list := func(all string) string { return `["` + strings.Join(strings.Fields(all), `","`) + `"]` }
	text := `{"Effect":"` + effect + `","Principal":{"AWS":` + list(principals) + `},"Action":` + list(actions) + `,"Resource":"*"`
	for _, c := range condition {
		text += `,"Condition":` + c
	}
	return text + "}"
}

// DelegatingPolicy returns a key policy that allows alice's account everything, followed by the given statements.
func DelegatingPolicy(statements ...string) kms.PolicyDocument {
	return Policy(append([]string{AllowTo(AliceRoot, "kms:*")}, statements...)...)
}

// PutKeyPolicy replaces the policy of one of Alice's keys, without the lockout check.
func (w *World) PutKeyPolicy(t testing.TB, key string, document kms.PolicyDocument) {
	t.Helper()
	w.Must(t, w.Alice, kms.OpPutKeyPolicy, &kms.PutKeyPolicyRequest{KeyID: key, Policy: document,
		BypassPolicyLockoutSafetyCheck: true})
}

// AllowAll is an identity policy that allows everything.
const AllowAll kms.PolicyDocument = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*",` +
	`"Resource":"*"}]}`

// TrustPolicy returns a trust policy that lets a principal assume the role and tag the session.
func TrustPolicy(arn string) kms.PolicyDocument {
	return kms.PolicyDocument(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["sts:AssumeRole","sts:TagSession"],"Principal":{"AWS":"` + arn + `"}}]}`)
}

// These limit the number of a user's groups, the number of policies on a group, and the length of a policy.
const (
	maxGroups       = 10
	MaxAttached     = 9 // one below the limit, so that a test can attach another policy
	maxPolicyLength = 6144
)

// These are values for FullPolicy, whose condition matches them against the encryption context. HostileValue is a
// pattern that is slow to match, and OrdinaryValue is a typical value.
const (
	HostileValue  = "*${kms:EncryptionContext:d}b*"
	OrdinaryValue = "shop-%04d"
)

// LongContext is an encryption context that is slow to match against HostileValue, because the pattern almost matches
// at every position.
var LongContext = map[string]string{"x": strings.Repeat("a", 5400), "d": strings.Repeat("a", 2700)}

// FullPolicy returns a policy of maximum length that allows encryption if the context has one of many values.
func FullPolicy(value string) kms.PolicyDocument {
	var values []string
	for size := 200; ; {
		v := value
		if strings.Contains(v, "%") {
			v = fmt.Sprintf(v, len(values))
		}
		if size += len(v) + 3; size > maxPolicyLength {
			break
		}
		values = append(values, v)
	}
	return Permit("kms:Encrypt", "*", `{"StringLike":{"kms:EncryptionContext:x":["`+strings.Join(values, `","`)+`"]}}`)
}

// FillGroups adds a user to the maximum number of groups, each with MaxAttached policies.
func (w *World) FillGroups(t testing.TB, name string, document kms.PolicyDocument) {
	t.Helper()
	for g := range maxGroups {
		group := fmt.Sprintf("%s-%d", name, g)
		w.NewGroup(t, group, "", name)
		for p := range MaxAttached {
			w.Must(t, w.Alice, kms.OpAttachGroupPolicy, &kms.AttachPolicyRequest{Name: group,
				PolicyARN: w.NewPolicy(t, fmt.Sprintf("%s-%d", group, p), document)})
		}
	}
}
