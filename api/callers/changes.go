package callers

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	maxChanges = 3000 // records that are read
	// clockSlack widens a search for changes, which are then selected by their place in the Raft log.
	clockSlack = 15 * time.Second

	nodeStarted = "NodeStarted"
)

// Change is a change in Lockstep that concerns a caller.
type Change struct {
	Time    time.Time `json:"time"`
	Event   string    `json:"event"`
	Subject string    `json:"subject,omitempty"`
	By      string    `json:"by"`
	// Outside means that the change was not made in between, but is the latest that can lead to the error.
	Outside bool `json:"outside,omitempty"`
}

func changes() query {
	return query{LookupEventsRequest: kms.LookupEventsRequest{ReadOnly: "false"}}.succeeded()
}

// These changes name no resource by which a caller could be linked to them.
var (
	clusterEvents = []string{nodeStarted, "FailoverSite", "RestoreCluster", kms.OpRestoreSnapshot.Name,
		kms.OpMergeSnapshot.Name, kms.OpPutSetting.Name}
	keyStoreEvents = []string{kms.OpUpdateCustomKeyStore.Name, kms.OpDisconnectCustomKeyStore.Name}
	loginEvents    = []string{kms.OpPutAuthMount.Name, kms.OpDeleteAuthMount.Name, kms.OpRevokeToken.Name}
)

// lastingEvents lists the changes whose effect may show only long after them, by the error that they lead to.
var lastingEvents = map[kms.Code][]*kms.Operation{
	kms.CodeKeyDisabled:  {kms.OpDisableKey},
	kms.CodeInvalidState: {kms.OpScheduleKeyDeletion, kms.OpDeleteImportedKeyMaterial},
	kms.CodeIncorrectKey: {kms.OpUpdateAlias},
	kms.CodeNotFound:     {kms.OpDeleteSecretVersions, kms.OpDestroySecretVersions, kms.OpDestroySecret},
}

// concerns holds what a caller's calls depend on.
type concerns struct {
	caller string
	arns   []string
	kinds  []string // of resources in the caller's account that all count, such as "group/"
	events []string
}

// changesBetween returns the changes that concern a caller, oldest first. Without a failure, it searches until now.
func (s *searcher) changesBetween(caller string, success, failure *record) (all []Change) {
	q := changes().between(success.EventTime.Add(-clockSlack), time.Time{})
	if failure != nil {
		q.to = failure.EventTime.Add(clockSlack)
	}
	found, complete := s.read(q, maxChanges)
	if !complete && len(found) > 0 {
		s.lacks("There were too many changes to read those before " + stamp(found[len(found)-1].EventTime) + ".")
	}

	c := s.concernsOf(caller, success, failure)
	found = slices.DeleteFunc(found, func(r *record) bool { return !r.isBetween(success, failure) || !c.include(r) })
	if r := s.lastingChange(failure); r != nil && !r.isBetween(success, failure) {
		all = append(all, s.changeOf(r))
		all[0].Outside = true
	}
	for _, r := range slices.Backward(found) {
		all = append(all, s.changeOf(r))
	}
	return all
}

func (r *record) isBetween(success, failure *record) bool {
	compare := r.compareState
	if r.EventName == nodeStarted {
		compare = func(other *record) int { return r.EventTime.Compare(other.EventTime) }
	}
	return compare(success) > 0 && (failure == nil || compare(failure) <= 0)
}

func (s *searcher) lastingChange(failure *record) (change *record) {
	if failure == nil {
		return nil
	}
	for _, op := range lastingEvents[failure.ErrorCode] {
		for _, resource := range failure.Resources {
			change = newer(change, s.latest(changes().named(op.Name).on(resource.ARN)))
		}
	}
	return change
}

func (s *searcher) concernsOf(caller string, success, failure *record) *concerns {
	c := &concerns{caller: caller, arns: []string{caller}, events: clusterEvents}
	for _, r := range []*record{success, cmp.Or(failure, success)} {
		for _, resource := range r.Resources {
			c.arns = append(c.arns, resource.ARN)
		}
		if r.isAboutSecret() {
			c.kinds = append(c.kinds, "mount/")
		}
	}

	if failure != nil && strings.Contains(failure.ErrorMessage, "key store") {
		c.events = slices.Concat(c.events, keyStoreEvents)
	}
	if failure == nil || failure.isClaim() {
		c.kinds = append(c.kinds, "root")
		if strings.HasPrefix(local(caller), "role/") {
			c.kinds = append(c.kinds, "oidc-provider/", "trust-anchor/")
			c.events = slices.Concat(c.events, loginEvents)
		}
	}
	if failure != nil && failure.claim().Suspended { // It may be that of the identity that began the session.
		c.events = slices.Concat(c.events, []string{kms.OpSuspendAccess.Name})
	}

	if err := s.addPolicies(c, caller); err != nil {
		c.kinds = append(c.kinds, "group/", "policy/")
		s.lacks("The caller's groups and policies are unknown, so changes to all of them are listed. " + whoCan(err))
	}
	return c
}

// addPolicies adds the groups and the managed policies of an identity, and those of its groups.
func (s *searcher) addPolicies(c *concerns, arn string) error {
	account, resource := splitARN(arn)
	if account != s.Who.Account {
		return errOtherAccount
	}

	q := &kms.IdentityRequest{Name: path.Base(resource)}
	noun, _, _ := strings.Cut(resource, "/")
	var entry kms.IdentityEntry
	var groups []kms.IdentityEntry
	op := kms.OpListAttachedGroupPolicies
	switch noun {
	case "root":
		return nil
	case "role":
		a, err := names.Call[kms.RoleAnswer](s.Resolver, kms.OpGetRole, q)
		if err != nil {
			return unlessDeleted(err)
		}
		entry, op = a.Role, kms.OpListAttachedRolePolicies
	case "user":
		a, err := names.Call[kms.UserAnswer](s.Resolver, kms.OpGetUser, q)
		if err != nil {
			return unlessDeleted(err)
		}
		list, err := names.Call[kms.ListGroupsAnswer](s.Resolver, kms.OpListGroupsForUser, q)
		if err != nil {
			return err
		}
		entry, groups, op = a.User, list.Groups, kms.OpListAttachedUserPolicies
	}

	attached, err := names.Call[kms.ListAttachedPoliciesAnswer](s.Resolver, op, q)
	if err != nil {
		return err
	}
	c.arns = append(c.arns, arn, entry.PermissionsBoundary)
	for _, p := range attached.AttachedPolicies {
		c.arns = append(c.arns, p.PolicyARN)
	}
	for _, g := range groups {
		if err := s.addPolicies(c, g.ARN); err != nil {
			return err
		}
	}
	return nil
}

func unlessDeleted(err error) error {
	if kms.CodeOf(err) == kms.CodeNotFound {
		return nil
	}
	return err
}

func (c *concerns) include(r *record) bool {
	account, name := splitARN(c.caller)
	switch {
	case r.EventSource == kms.OpAssumeRole.Source, strings.HasSuffix(r.EventName, "OwnSession"):
		return false
	case slices.Contains(c.events, r.EventName):
		return true
	case r.isAboutSecret(): // Its second resource is a key, which many secrets share.
		return slices.Contains(c.arns, r.resource()) && (r.EventName != kms.OpPutSecret.Name || r.caller() != c.caller)
	case r.parameter("userName") != "" && r.parameter("groupName") != "":
		return r.RecipientAccountID == account && strings.HasPrefix(name, "user/") &&
			strings.EqualFold(r.parameter("userName"), path.Base(name))
	}

	return slices.ContainsFunc(r.Resources, func(resource struct{ ARN string }) bool {
		owner, name := splitARN(resource.ARN)
		isOfKind := slices.ContainsFunc(c.kinds, func(kind string) bool { return strings.HasPrefix(name, kind) })
		return slices.Contains(c.arns, resource.ARN) || (owner == account && isOfKind)
	})
}

func (s *searcher) changeOf(r *record) Change {
	c := Change{Time: r.EventTime, Event: r.EventName, Subject: cmp.Or(r.subject(), r.parameter("name")),
		By: cmp.Or(s.short(r.UserIdentity.ARN), r.UserIdentity.PrincipalID, "holders of key shares")}
	alias := r.parameter("aliasName")
	detail := cmp.Or(r.parameter("accessKeyId"), r.parameter("policyName"), local(r.parameter("policyArn")))
	switch {
	case r.EventName == nodeStarted:
		c.Subject = "(it may have another configuration)"
	case r.parameter("previousKeyId") != "":
		c.Subject = fmt.Sprintf("%s from key/%s to %s", alias, r.parameter("previousKeyId"), local(r.resource()))
	case alias != "":
		c.Subject = alias
	case r.RequestParameters["versionsOnly"] == true:
		c.Subject += fmt.Sprintf(" (retired the versions below %v)", r.RequestParameters["minDecryptionVersion"])
	case detail != "" && detail != c.Subject:
		c.Subject += " (" + strings.TrimSpace(detail+" "+r.parameter("status")) + ")"
	}
	return c
}
