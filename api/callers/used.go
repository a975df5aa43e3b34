package callers

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/kms"
)

// This file finds what may have broken a caller whose calls all succeed, such as a secret that lost a field.

const maxUsesLookedUp = 50

// changesToUsed returns the last day's changes to the keys and secrets that a caller has used.
// It starts from the changes, because the read of a secret at a start is not among the latest calls.
func (e *explainer) changesToUsed(who query, calls []*record, success *record, now time.Time) (all []Change) {
	isUsed := map[string]bool{}
	for _, r := range calls {
		for _, arn := range r.data() {
			isUsed[arn] = true
		}
	}
	lookUps := 0
	uses := func(arn string) bool {
		if _, known := isUsed[arn]; known {
			return isUsed[arn]
		}
		if lookUps++; lookUps > maxUsesLookedUp {
			e.lacks(fmt.Sprintf("Only the latest %d changed keys and secrets were checked for uses by this caller.",
				maxUsesLookedUp))
			return false
		}
		isUsed[arn] = e.latest(who.succeeded().on(arn).between(now.Add(-2*day), time.Time{})) != nil
		return isUsed[arn]
	}

	for _, r := range e.readChanges(changes().between(now.Add(-day), time.Time{})) {
		// A caller may make thousands of changes, so its own count only among its latest calls.
		isOld := r.caller() == e.Caller && !slices.ContainsFunc(r.data(), func(arn string) bool { return isUsed[arn] })
		if isOld || r.EventName == kms.OpCreateKey.Name || !slices.ContainsFunc(r.data(), uses) {
			continue
		}
		when := "earlier"
		if r.follows(success) {
			when = ""
		}
		all = appendChange(all, e.changeOf(r, when))
	}
	return all
}

// data returns the ARNs of the keys, secrets and KMIP objects that a record is about.
func (r *record) data() (arns []string) {
	if r.isAboutSecret() { // Its second resource is a key, which many secrets share.
		return []string{r.resource()}
	}
	for _, resource := range r.Resources {
		scope, _, isKey := strings.Cut(resource.ARN, ":key/")
		if previous := r.parameter("previousKeyId"); isKey && previous != "" {
			arns = append(arns, scope+":key/"+previous)
		}
		if isKey || strings.HasPrefix(local(resource.ARN), "object/") {
			arns = append(arns, resource.ARN)
		}
	}
	return arns
}

const maxAccountsSearched = 100

// noteOtherAccounts names the callers of other accounts that have the same name, if the person may see them.
func (e *explainer) noteOtherAccounts(name string) {
	if e.ownAccountOnly || strings.Contains(name, ":") {
		return
	}
	q := &kms.ListRequest{Limit: maxAccountsSearched}
	page, err := call[kms.ListAccountsAnswer](&e.searcher, kms.OpListAccounts, q)
	if err != nil {
		e.lacks("Other accounts may have a caller of this name. " + whoCan(err))
		return
	}
	resources := []string{"user/" + name, "role/" + name}
	if strings.Contains(name, "/") {
		resources = []string{name}
	}

	partition := names.SplitARN(e.Who.ARN).Partition
	var others []string
	for _, a := range page.Accounts {
		for _, resource := range resources {
			arn := "arn:" + partition + ":iam::" + a.AccountID + ":" + resource
			if a.AccountID != e.Who.Account && arn != e.Caller && e.latest(by(arn)) != nil {
				others = append(others, arn)
			}
		}
	}
	if len(others) > 0 {
		e.lacks("Several accounts have a caller of this name. To check another, specify its ARN: " +
			strings.Join(others, ", ") + ".")
	}
	if page.NextMarker != "" {
		e.lacks(fmt.Sprintf("Only %d accounts were searched for other callers of this name.", maxAccountsSearched))
	}
}
