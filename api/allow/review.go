package allow

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/kms"
)

const reviewPageSize = 1000

// Bound ends a review after a number of pages, or once it has enough rows. The zero value reads all pages.
type Bound struct{ Pages, Rows int }

func (b Bound) reached(pages, rows int) bool { return pages == b.Pages || b.Rows > 0 && rows >= b.Rows }

// WhoCanCall returns the operation and the request for a question. The action decides whether the resource is a key.
func WhoCanCall(q kms.WhoCanAccessRequest) (*kms.Operation, any) {
	if !IsKeyAction(q.Action) {
		return kms.OpWhoCanAccess, &q
	}
	return kms.OpWhoCan, &kms.WhoCanRequest{KeyID: q.Resource, Action: q.Action, PrincipalARN: q.PrincipalARN,
		Limit: q.Limit, Marker: q.Marker}
}

// IsKeyAction reports whether an action applies to neither secrets nor KMIP objects.
func IsKeyAction(action string) bool {
	return !strings.HasPrefix(action, "kv:") && !strings.HasPrefix(action, "kmip:")
}

// WhoCan joins the pages of the principals that may use a key, a secret, a folder or a KMIP scope.
func WhoCan(r *names.Resolver, q kms.WhoCanAccessRequest, b Bound) (*kms.WhoCanAnswer, error) {
	q.Limit = cmp.Or(q.Limit, reviewPageSize)
	all := &kms.WhoCanAnswer{Allowed: []kms.Verdict{}}
	for pages := 1; ; pages++ {
		op, request := WhoCanCall(q)
		page, err := names.Call[kms.WhoCanAnswer](r, op, request)
		if err != nil {
			return nil, err
		}
		all.Resource = cmp.Or(all.Resource, page.Resource)
		all.Allowed = append(all.Allowed, page.Allowed...)
		all.Others = append(all.Others, page.Others...)
		all.Principals = append(all.Principals, page.Principals...)
		all.Warnings = appendNew(all.Warnings, page.Warnings...)
		all.NotChecked = appendNew(all.NotChecked, page.NotChecked...)
		all.NextMarker = page.NextMarker
		if q.Marker = page.NextMarker; q.Marker == "" || b.reached(pages, len(all.Principals)) {
			return all, nil
		}
	}
}

// AddSimulation adds the result for one identity to a review that is made of simulations.
func AddSimulation(a *kms.WhoCanAnswer, s *kms.SimulateAnswer) {
	a.Warnings = appendNew(a.Warnings,
		"This list may be incomplete, because you lack the permission "+kms.OpWhoCanAccess.Action+".")
	a.NotChecked = appendNew(a.NotChecked, "access through roles", "suspended identities", "whether the name exists")
	switch v := s.Verdict; {
	case s.Access == kms.AccessNo:
	case v.Decision == "allowed":
		a.Allowed = append(a.Allowed, v)
		a.Principals = append(a.Principals, rowOf(v, s.Access, s.Condition))
	default: // The verdict may name a policy that denies.
		a.Principals = append(a.Principals, rowOf(kms.Verdict{PrincipalARN: v.PrincipalARN}, s.Access, s.Condition))
	}
}

func rowOf(v kms.Verdict, access kms.Access, condition string) kms.PrincipalAccess {
	kind, _, _ := strings.Cut(shortName(v.PrincipalARN), "/")
	return kms.PrincipalAccess{Principal: v.PrincipalARN, Type: kind, Access: access, Condition: condition,
		Source: v.Source, PolicyID: v.PolicyID, GrantID: v.GrantID}
}

// AccessOf returns the request for what an identity may use.
func AccessOf(i kms.AccessIdentity) kms.ListAccessRequest {
	if i.Type == kms.AccessFederated {
		return kms.ListAccessRequest{Issuer: i.Issuer, Subject: i.Name}
	}
	return kms.ListAccessRequest{PrincipalARN: i.ARN}
}

// ListAccess joins the pages of what an identity may use.
func ListAccess(r *names.Resolver, q kms.ListAccessRequest, b Bound) (*kms.ListAccessAnswer, error) {
	q.Limit = cmp.Or(q.Limit, reviewPageSize)
	all := &kms.ListAccessAnswer{Resources: []kms.ResourceAccess{}}
	for pages := 1; ; pages++ {
		request := q
		page, err := names.Call[kms.ListAccessAnswer](r, kms.OpListAccess, &request)
		if err != nil {
			return nil, err
		}
		all.Principal = page.Principal
		all.Resources = append(all.Resources, page.Resources...)
		all.Warnings = appendNew(all.Warnings, page.Warnings...)
		all.NotChecked = appendNew(all.NotChecked, page.NotChecked...)
		all.NextMarker = page.NextMarker
		if q.Marker = page.NextMarker; q.Marker == "" || b.reached(pages, len(all.Resources)) {
			return all, nil
		}
	}
}

// Chain names the roles that a principal assumes, in order.
func Chain(roles []string) string {
	short := make([]string, len(roles))
	for i, arn := range roles {
		short[i] = shortName(arn)
	}
	return strings.Join(short, ", then ")
}

// Source names the policy that gives access. It omits the key of a key policy, and the holder of the principal's own
// inline policy.
func Source(p kms.PrincipalAccess) string {
	name := shortName(strings.TrimPrefix(p.PolicyID, p.Principal+" "))
	if name == "" || strings.HasPrefix(name, "key/") {
		return p.Source
	}
	return p.Source + " " + strings.TrimPrefix(name, "policy/")
}

// ResourceName returns the name by which people know a resource: a key's first alias, or the end of an ARN.
func ResourceName(r kms.ResourceAccess) string {
	switch {
	case len(r.Aliases) > 0:
		return r.Aliases[0]
	case r.Type == "key" || r.Type == "role":
		return strings.TrimPrefix(shortName(r.Resource), r.Type+"/")
	}
	return r.Resource
}

// ActionNames lists actions without their service.
func ActionNames(actions []string) string {
	short := make([]string, len(actions))
	for i, action := range actions {
		short[i] = action[strings.IndexByte(action, ':')+1:]
	}
	return strings.Join(short, ", ")
}

func shortName(arn string) string { return names.SplitARN(arn).Resource }

func appendNew(list []string, more ...string) []string {
	for _, one := range more {
		if !slices.Contains(list, one) {
			list = append(list, one)
		}
	}
	return list
}
