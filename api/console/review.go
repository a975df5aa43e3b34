package console

import (
	"github.com/lockstep-kms/lockstep/api/allow"
	"github.com/lockstep-kms/lockstep/kms"
)

const reviewPath = "/ui/access/show"

// reviewBound skips over empty pages, so that most reviews fit on one page of the console.
var reviewBound = allow.Bound{Pages: 10, Rows: 100}

// showReview shows what an identity may use. Without a name it shows the visitor, which needs no permission.
func showReview(v *visit) error {
	v.Data["Kind"] = "review"
	who := &kms.AccessRequest{Name: v.Field("who"), Issuer: v.Field("issuer")}
	if who.Name != "" {
		warning, err := v.names().Access(kms.OpDescribeAccess, who)
		if err != nil {
			v.Data["Described"] = pagePart{Problem: kms.AsError(err)}
			return nil
		}
		v.Data["Warning"] = warning
	}
	v.loadPart("Described", kms.OpDescribeAccess, who)
	described := partResponse[kms.AccessAnswer](v, "Described")
	if described == nil {
		return nil
	}
	q := kms.ListAccessRequest{}
	if who.Name != "" {
		q = allow.AccessOf(described.Identity)
	}
	q.Marker = v.Field("marker")
	answer, err := allow.ListAccess(v.names(), q, reviewBound)
	v.Data["Access"] = pagePart{answer, kms.AsError(err)}
	return nil
}

// loadWhoCan loads the page part that lists the principals that may perform an action on a resource. The action comes
// from the form, and defaults to the given operation's action.
func loadWhoCan(v *visit, resource string, usual *kms.Operation) {
	q := kms.WhoCanAccessRequest{Resource: resource, Action: v.action(usual), Marker: v.Field("marker")}
	v.Data["Action"] = q.Action
	if err := checkAction(q.Action); err != nil {
		v.Data["WhoCan"] = pagePart{Problem: kms.AsError(err)}
		return
	}
	v.showEquivalent(allow.WhoCanCall(q))
	answer, err := allow.WhoCan(v.names(), q, reviewBound)
	v.Data["WhoCan"] = pagePart{answer, kms.AsError(err)}
}

// loadSuspensions marks the suspended identities of a list, or notes that they are not all known.
func loadSuspensions(v *visit) {
	suspended := map[string]bool{}
	list, err := call[kms.ListSuspensionsAnswer](v, kms.OpListSuspensions, &kms.ListRequest{Limit: 1000})
	if err == nil {
		for _, i := range list.Identities {
			suspended[i.ARN] = true
		}
	}
	v.Data["Suspended"] = suspended
	v.Data["SuspensionsUnknown"] = err != nil || list.NextMarker != ""
}

// ResourcePage returns the URL of the page for a resource in a review, or "" if it has none.
func (v *visit) ResourcePage(r kms.ResourceAccess) string {
	switch {
	case r.Type == "key":
		return keyPage(r.Resource)
	case r.Type == "folder" && r.Resource == "*":
		return v.SecretPage("")
	case r.Type == "folder" || r.Type == "secret":
		return v.SecretPage(r.Resource)
	}
	return ""
}
