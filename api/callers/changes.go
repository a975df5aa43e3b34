package callers

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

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
	// When is "earlier" than the last success, "later" than the first failure, or "" for a change in between.
	When string `json:"when,omitempty"`
}

func changes() query {
	return query{LookupEventsRequest: kms.LookupEventsRequest{ReadOnly: "false"}}.succeeded()
}

// These changes name no resource by which a caller could be linked to them.
var (
	clusterEvents = []string{nodeStarted, "FailoverSite", "RestoreCluster", kms.OpRestoreSnapshot.Name,
		kms.OpMergeSnapshot.Name, kms.OpRejoinSite.Name, kms.OpPutSetting.Name}
	keyStoreEvents = []string{kms.OpUpdateCustomKeyStore.Name, kms.OpDisconnectCustomKeyStore.Name}
	loginEvents    = []string{kms.OpPutAuthMount.Name, kms.OpDeleteAuthMount.Name, kms.OpRevokeToken.Name}
)

// lastingEvents lists the changes whose effect may show only long after them, by the error that they lead to.
var lastingEvents = map[kms.Code][]*kms.Operation{
	kms.CodeKeyDisabled:     {kms.OpDisableKey},
	kms.CodeInvalidState:    {kms.OpScheduleKeyDeletion, kms.OpDeleteImportedKeyMaterial, kms.OpImportKeyMaterial},
	kms.CodeIncorrectKey:    {kms.OpUpdateAlias},
	kms.CodeUnauthenticated: {kms.OpDeleteAccessKey, kms.OpUpdateAccessKey, kms.OpDeleteSecretID, kms.OpRevokeSessions},
	kms.CodeNotFound:        {kms.OpDeleteSecretVersions, kms.OpDestroySecretVersions, kms.OpDestroySecret},
}

// concerns holds what a caller's calls depend on.
type concerns struct {
	caller string
	arns   []string
	kinds  []string // of resources in the caller's account that all count, such as "group/"
	events []string
}

// changesSince returns the changes that concern a caller, those between a success and the next failure first. The
// failure may be nil. The refusal is any request that a change before the success might explain, or nil.
func (s *searcher) changesSince(caller string, success, failure, refusal *record) (all []Change) {
	q := changes().between(success.EventTime.Add(-clockSlack), time.Time{})
	var found []*record
	if failure != nil { // Later changes must not displace those in between.
		end := failure.EventTime.Add(clockSlack)
		found = s.readChanges(q.between(end.Add(time.Millisecond), time.Time{}))
		q.to = end
	}
	found = append(found, s.readChanges(q)...)

	c := s.concernsOf(caller, success, failure)
	add := func(r *record, when string) { all = appendChange(all, s.changeOf(r, when)) }
	for _, r := range found {
		switch {
		case !r.follows(success) || !c.include(r):
		case failure != nil && r.follows(failure):
			add(r, "later")
		default:
			add(r, "")
		}
	}
	if r := s.lastingChange(caller, refusal); r != nil && !r.follows(success) {
		add(r, "earlier")
	}

	rank := func(c Change) string { return fmt.Sprint(c.Event == nodeStarted, c.When) }
	slices.SortStableFunc(all, func(a, b Change) int { return cmp.Compare(rank(a), rank(b)) })
	return all
}

// appendChange adds a change, unless a later one says the same.
func appendChange(all []Change, change Change) []Change {
	same := func(other Change) bool {
		other.Time = change.Time
		return other == change
	}
	if slices.ContainsFunc(all, same) {
		return all
	}
	return append(all, change)
}

func (s *searcher) readChanges(q query) []*record {
	found, all := s.read(q, maxChanges)
	if !all && len(found) > 0 {
		s.lacks(fmt.Sprintf("There were too many changes to read those from %s to %s.", stamp(q.from),
			stamp(found[len(found)-1].EventTime)))
	}
	return found
}

// follows reports whether a change took effect after a call.
func (r *record) follows(call *record) bool {
	if r.EventName == nodeStarted {
		return r.isAfter(call)
	}
	return r.compareState(call) > 0
}

// lastingChange returns the latest change that can lead to a refusal, or nil.
func (s *searcher) lastingChange(caller string, refusal *record) (change *record) {
	if refusal == nil {
		return nil
	}
	arn := refusal.resource()
	if refusal.isClaim() {
		arn = caller
	}

	q := changes().on(arn)
	for _, op := range lastingEvents[refusal.ErrorCode] {
		if q.Resource != "" {
			change = newer(change, s.latest(q.named(op.Name)))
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

	if failure != nil && failure.reason() == kms.ReasonKeyStore {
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
		a, err := call[kms.RoleAnswer](s, kms.OpGetRole, q)
		if err != nil {
			return unlessDeleted(err)
		}
		entry, op = a.Role, kms.OpListAttachedRolePolicies
	case "user":
		a, err := call[kms.UserAnswer](s, kms.OpGetUser, q)
		if err != nil {
			return unlessDeleted(err)
		}
		list, err := call[kms.ListGroupsAnswer](s, kms.OpListGroupsForUser, q)
		if err != nil {
			return err
		}
		entry, groups, op = a.User, list.Groups, kms.OpListAttachedUserPolicies
	}

	attached, err := call[kms.ListAttachedPoliciesAnswer](s, op, q)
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

// include reports whether a change concerns the caller. It must get the newest first, because it learns from each
// which group or policy the caller had before.
func (c *concerns) include(r *record) bool {
	if !c.match(r) {
		return false
	}
	if r.EventSource == kms.OpGetUser.Source {
		c.arns = append(c.arns, r.resource(), r.parameter("policyArn"))
	}
	return true
}

func (c *concerns) match(r *record) bool {
	formerKey := func(arn string) bool { return local(arn) == "key/"+r.parameter("previousKeyId") }
	account, name := splitARN(c.caller)
	switch {
	case r.EventSource == kms.OpAssumeRole.Source, strings.HasSuffix(r.EventName, "OwnSession"):
		return false
	case slices.Contains(c.events, r.EventName), slices.ContainsFunc(c.arns, formerKey):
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

func (s *searcher) changeOf(r *record, when string) Change {
	c := Change{Time: r.EventTime, Event: r.EventName, Subject: cmp.Or(r.subject(), r.parameter("name")), When: when,
		By: cmp.Or(s.short(r.UserIdentity.ARN), r.UserIdentity.PrincipalID, "holders of key shares")}
	alias := r.parameter("aliasName")
	detail := cmp.Or(r.parameter("accessKeyId"), r.parameter("policyName"), local(r.parameter("policyArn")))
	switch {
	case r.EventName == nodeStarted:
		c.Subject = "(it may have another configuration)"
	case r.parameter("previousKeyId") != "":
		c.Subject = fmt.Sprintf("%s from key/%s to %s", alias, r.parameter("previousKeyId"), local(r.resource()))
	case strings.HasSuffix(r.EventName, "Account"):
		c.Subject, _ = splitARN(r.resource())
	case alias != "":
		c.Subject = alias
	case r.RequestParameters["versionsOnly"] == true:
		c.Subject += fmt.Sprintf(" (retired the versions below %v)", r.RequestParameters["minDecryptionVersion"])
	case detail != "" && detail != c.Subject:
		c.Subject += " (" + strings.TrimSpace(detail+" "+r.parameter("status")) + ")"
	}
	return c
}
