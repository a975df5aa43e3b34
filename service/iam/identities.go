// Package iam has the operations on callers: accounts, users, groups and roles, their policies and credentials, and sessions.
package iam

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// Limits of AWS IAM. https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_iam-quotas.html
const (
	maxAttached       = 10
	maxGroupsOfUser   = 10
	maxTrust          = 4096
	maxManagedPolicy  = 6144
	maxPolicies       = 1500
	maxVersions       = 5
	maxAccessKeys     = 2
	maxProviders      = 100
	maxInlineOfAll    = 50 // policies
	defaultIdentities = 100
)

// Bind binds what acts on accounts, identities, policies and providers, and what makes sessions.
func Bind(t *gate.Table) {
	maps.Copy(t.Parsers, map[string]gate.FieldParser{
		"UserName":         gate.Called("userName"),
		"GroupName":        gate.Called("groupName"),
		"RoleName":         gate.Called("roleName"),
		"PolicyName":       gate.Called("policyName"),
		"IdentityName":     gate.StringParser(takeHolder),
		"Path":             gate.StringParser(takePath),
		"PolicyARN":        gate.StringParser(takePolicyARN),
		"Issuer":           takeIssuer,
		"Authorities":      gate.StringParser(takeAuthorities),
		"Mappings":         takeMappings,
		"RoleARN":          gate.StringParser(takeRole),
		"SessionName":      takeSessionName,
		"SessionPolicy":    gate.StringParser(takeSessionPolicy),
		"TransitiveTags":   takeTransitive,
		"SimulatedContext": takeSimulatedContext,
	})
	accountHandlers(t.Handlers)
	accountAliasHandlers(t.Handlers)
	identityHandlers(t.Handlers)
	managedPolicyHandlers(t.Handlers)
	accessKeyHandlers(t.Handlers)
	providerHandlers(t.Handlers)
	sessionHandlers(t.Handlers)
	awsHandlers(t.Handlers)
	simulationHandlers(t.Handlers)
	t.Answers[questionAccessKey] = gate.Answering(answerAccessKey)
}

var maxPath = validate.Named("Path").Most

// identityType holds the names and limits that differ between users, groups and roles.
type identityType struct {
	kind, noun string
	prefix     string // of unique ids
	most       uint64 // in an account
	name       *validate.Shape
	inline     int    // characters of all inline policies together
	resource   string // in audit records
}

var (
	user  = &identityType{kms.TypeUser, "user", "AIDA", 5000, validate.Named("UserName"), 2048, "AWS::IAM::User"}
	group = &identityType{kms.TypeGroup, "group", "AGPA", 300, validate.Named("GroupName"), 5120, "AWS::IAM::Group"}
	role  = &identityType{kms.TypeRole, "role", "AROA", 1000, validate.Named("RoleName"), 10240, "AWS::IAM::Role"}
)

// takePath validates a path: "" stands for "/".
func takePath(r *gate.Request, member, path string) error {
	r.Note(member, path)
	if !isPath(path) {
		return validate.Refusal(member, fmt.Sprintf("begin and end with '/', and hold names of letters, digits and _+=,.@- of at most %d characters", maxPath))
	}
	return nil
}

func isPath(path string) bool {
	if path == "/" {
		return true
	}
	ok := len(path) <= maxPath && strings.HasPrefix(path, "/") && strings.HasSuffix(path, "/") && !strings.Contains(path, "//")
	for _, segment := range strings.Split(strings.Trim(path, "/"), "/") {
		ok = ok && segment != "." && segment != ".." && gate.InPattern(segment, "_+=,.@-")
	}
	return ok
}

// naming declares that the operation names an identity of the given type.
func naming(s *identityType) gate.Option {
	return gate.Takes("IdentityName", gate.StringParser(func(r *gate.Request, _, name string) error {
		r.Note(s.noun+"Name", name)
		return s.name.Refuse(s.noun+"Name", name)
	}))
}

// identity finds an identity of the caller's account by name and asks whether the caller may do to it what the
// operation does. That there is none is told to those only who might.
func identity(r *gate.Request, s *identityType, name string) (*catalog.Identity, error) {
	i, err := r.View.Identity(r.Scope.Account, kms.IdentityKey(s.kind, name))
	none := kms.Identity{Account: r.Scope.Account, Type: s.kind, Path: "/", Name: name}
	switch {
	case errors.Is(err, catalog.ErrNotFound):
		if err := allowIdentity(r, none.ARN(r.Partition), gate.Facts{}); err != nil {
			return nil, err
		}
		return nil, kms.Errorf(kms.CodeNotFound, "The %s with name %s cannot be found.", s.noun, kms.Printable(name))
	case err != nil:
		return nil, err
	}
	arn := i.ARN(r.Partition)
	r.Resource(arn, s.resource)
	err = allowIdentity(r, arn, factsAbout(r.Op, &i.Identity))
	if kms.CodeOf(err) == kms.CodeAccessDenied { // in the words for one that is not there
		err = r.Denied(r.Op.Action, none.ARN(r.Partition))
	}
	return i, err
}

const permissionsBoundary = "iam:permissionsboundary"

// bounding are the operations that know the permissions boundary of an identity as iam:PermissionsBoundary, beside those
// that set it. https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_iam-condition-keys.html
var bounding = map[*kms.Operation]bool{
	kms.OpAttachUserPolicy: true, kms.OpDetachUserPolicy: true, kms.OpPutUserPolicy: true, kms.OpDeleteUserPolicy: true, kms.OpDeleteUserPermissionsBoundary: true,
	kms.OpAttachRolePolicy: true, kms.OpDetachRolePolicy: true, kms.OpPutRolePolicy: true, kms.OpDeleteRolePolicy: true, kms.OpDeleteRolePermissionsBoundary: true,
}

// factsAbout are what policies may ask of an identity that is there.
func factsAbout(op *kms.Operation, i *kms.Identity) gate.Facts {
	f := gate.Facts{Tags: i.Tags}
	if bounding[op] && i.Boundary != "" {
		f.Known = gate.Known{permissionsBoundary: {i.Boundary}}
	}
	return f
}

// allowIdentity asks the gate about an identity, policy or provider of the caller's account.
func allowIdentity(r *gate.Request, arn string, f gate.Facts) error {
	return r.Allow(&auth.Query{Resource: arn, ResourceAccount: r.Scope.Account}, f)
}

// allowNew is allowIdentity of what is made. To make it with tags is to tag it, too; as yet it has none.
func allowNew(r *gate.Request, arn string, tags map[string]string) error {
	if err := allowIdentity(r, arn, gate.Facts{}); err != nil || len(tags) == 0 {
		return err
	}
	tag := "iam:Tag" + strings.TrimPrefix(r.Op.Name, "Create")
	return r.Allow(&auth.Query{Action: tag, Resource: arn, ResourceAccount: r.Scope.Account}, gate.Facts{})
}

// newIdentity writes an identity that was not there, within the account's limit.
func newIdentity(r *gate.Request, s *identityType, i *kms.Identity) (*gate.Change, error) {
	if i.Path == "" {
		i.Path = "/"
	}
	i.Schema, i.Account, i.Type, i.Created = 1, r.Scope.Account, s.kind, r.LogNow()
	arn := i.ARN(r.Partition)
	if err := allowNew(r, arn, i.Tags); err != nil {
		return nil, err
	}
	r.Resource(arn, s.resource)
	ids := r.View.IDs()
	ref, scope := ids.Identity(i.Account, i.Key()), ids.IdentitiesOf(i.Account, s.kind)
	c := &gate.Change{Event: s.noun + ".created"}
	_, err := r.View.Identity(i.Account, i.Key())
	if err := c.Absent(err, ref, "A %s with name %s already exists.", s.noun, i.Name); err != nil {
		return nil, err
	}
	if err := c.RequireBelow(r, scope, s.most, "The account", s.noun+"s"); err != nil {
		return nil, err
	}
	if i.Boundary != "" {
		if err := mayAttach(r, c, i.Boundary); err != nil {
			return nil, err
		}
	}
	if i.ID, err = auth.NewUniqueID(rand.Reader, s.prefix); err != nil {
		return nil, err
	}
	c.Answer = identityAnswer(r, i)
	return c, c.Put(r, ref, i, scope)
}

// identityEntry describes an identity.
func identityEntry(r *gate.Request, i *kms.Identity) kms.IdentityEntry {
	return kms.IdentityEntry{Name: i.Name, ID: i.ID, ARN: i.ARN(r.Partition), Path: i.Path, CreatedAt: kms.Time(i.Created),
		PermissionsBoundary: i.Boundary, Tags: i.Tags, Description: i.Description, AssumeRolePolicyDocument: i.Trust,
		MaxSessionDuration: int(i.MaxSession), SessionsValidFrom: kms.When(i.ValidFrom)}
}

// identityAnswer is the answer that carries an identity.
func identityAnswer(r *gate.Request, i *kms.Identity) any {
	switch e := identityEntry(r, i); i.Type {
	case kms.TypeUser, kms.TypeRoot:
		return &kms.UserAnswer{User: e}
	case kms.TypeGroup:
		return &kms.GroupAnswer{Group: e}
	default:
		return &kms.RoleAnswer{Role: e}
	}
}

// replayedIdentity returns the identity that an earlier request wrote, as it is now or was last.
func replayedIdentity(r *gate.Request, rs *gate.Records) (*kms.Identity, error) {
	i, err := gate.Record[kms.Identity](rs, fsm.KindIdentity)
	if err != nil {
		return nil, err
	}
	r.Resource(i.ARN(r.Partition), map[string]*identityType{kms.TypeUser: user, kms.TypeGroup: group, kms.TypeRole: role}[i.Type].resource)
	f := factsAbout(r.Op, i)
	if r.Op.Created { // it had none
		f.Tags = nil
	}
	return i, allowIdentity(r, i.ARN(r.Partition), f)
}

// Replays for changes that return the identity, and for changes with an empty response.
var (
	replayIdentity = gate.Replay(replayedIdentity, identityAnswer)
	replayDone     = gate.Replay(replayedIdentity, gate.Nothing)
)

func getIdentity(s *identityType) func(*gate.Request, *kms.IdentityRequest) (any, error) {
	return func(r *gate.Request, q *kms.IdentityRequest) (any, error) {
		i, err := identity(r, s, q.Name)
		if err != nil {
			return nil, err
		}
		return identityAnswer(r, &i.Identity), nil
	}
}

// listIdentities reads one page of identities.
func listIdentities(r *gate.Request, s *identityType, q *kms.ListRequest) (all []kms.IdentityEntry, next string, err error) {
	if err := r.AllowAll(); err != nil {
		return nil, "", err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, defaultIdentities)
	if err != nil {
		return nil, "", err
	}
	shown, next := paging.Cut(p, r.View.Identities(r.Scope.Account, s.kind, p.After, p.Read), (*catalog.Identity).Key)
	return identityEntries(r, shown), next, nil
}

func identityEntries(r *gate.Request, all []*catalog.Identity) []kms.IdentityEntry {
	return paging.Each(all, func(i *catalog.Identity) kms.IdentityEntry { return identityEntry(r, &i.Identity) })
}

// editIdentity changes a named identity. Unless edit gives the change an answer, it has none.
func editIdentity(r *gate.Request, s *identityType, name, event string, edit func(*gate.Change, *kms.Identity) error) (*gate.Change, error) {
	old, err := identity(r, s, name)
	if err != nil {
		return nil, err
	}
	return editFound(r, old, event, edit)
}

// editFound is editIdentity of one that the caller may change.
func editFound(r *gate.Request, old *catalog.Identity, event string, edit func(*gate.Change, *kms.Identity) error) (*gate.Change, error) {
	c, i := &gate.Change{Event: event, Guards: []fsm.Guard{old.Guard()}, Answer: &kms.Empty{}}, old.Identity
	if err := edit(c, &i); err != nil {
		return nil, err
	}
	return c, c.Put(r, fsm.Ref{Kind: fsm.KindIdentity, ID: old.Record}, &i, r.View.IDs().IdentitiesOf(i.Account, i.Type))
}

// deleteIdentity deletes a user, group or role to which nothing belongs any more. What belongs to it is guarded: its
// own record, the access keys of a user, the users that are in a group.
func deleteIdentity(s *identityType) func(*gate.Request, *kms.IdentityRequest) (*gate.Change, error) {
	return func(r *gate.Request, q *kms.IdentityRequest) (*gate.Change, error) {
		old, err := identity(r, s, q.Name)
		if err != nil {
			return nil, err
		}
		var left string
		switch {
		case len(old.Attached) > 0:
			left = "detach all policies"
		case len(old.Inline) > 0:
			left = "delete its inline policies"
		case len(old.Groups) > 0:
			left = "remove it from all groups"
		case len(r.View.Credentials(old.Account, old.ID)) > 0:
			left = "delete its access keys"
		case s == group && len(usersOf(r, old.Name)) > 0:
			left = "remove its users"
		}
		if left != "" {
			return nil, kms.Errorf(kms.CodeDeleteConflict, "The %s %s cannot be deleted yet: %s first.", s.noun, old.Name, left)
		}
		ids := r.View.IDs()
		c := &gate.Change{Event: s.noun + ".deleted", Guards: []fsm.Guard{old.Guard()}, Answer: &kms.Empty{}}
		switch s {
		case user:
			c.Below = []fsm.ScopeGuard{{Scope: ids.CredentialsOf(old.Account, old.ID), Below: 1}}
		case group:
			c.Below = []fsm.ScopeGuard{r.View.Unchanged(ids.IdentitiesOf(old.Account, kms.TypeUser))}
		}
		return c, c.Delete(r, fsm.Ref{Kind: fsm.KindIdentity, ID: old.Record}, &old.Identity)
	}
}

// usersOf returns the users of a group, by name.
func usersOf(r *gate.Request, name string) []*catalog.Identity {
	all := r.View.Identities(r.Scope.Account, kms.TypeUser, "", int(user.most))
	return slices.DeleteFunc(all, func(i *catalog.Identity) bool { return !slices.Contains(i.Groups, name) })
}

func tagIdentity(s *identityType) func(*gate.Request, *kms.TagIdentityRequest) (*gate.Change, error) {
	return func(r *gate.Request, q *kms.TagIdentityRequest) (*gate.Change, error) {
		return editIdentity(r, s, q.Name, s.noun+".tagged", func(_ *gate.Change, i *kms.Identity) error {
			return setTags(&i.Tags, q.Tags)
		})
	}
}

// setTags sets some tags of all. Of keys that differ in case only there is one.
func setTags(all *map[string]string, some map[string]string) error {
	tags := maps.Clone(*all)
	if tags == nil {
		tags = map[string]string{}
	}
	for key, value := range some {
		for old := range tags {
			if old != key && strings.EqualFold(old, key) {
				delete(tags, old)
			}
		}
		tags[key] = value
	}
	if *all = tags; len(tags) > gate.MaxTags {
		return kms.Errorf(kms.CodeInvalidTag, "Too many tags")
	}
	return nil
}

// dropTags takes tags off.
func dropTags(all *map[string]string, keys []string) {
	*all = maps.Clone(*all)
	maps.DeleteFunc(*all, func(key, _ string) bool {
		return slices.ContainsFunc(keys, func(gone string) bool { return strings.EqualFold(gone, key) })
	})
}

func untagIdentity(s *identityType) func(*gate.Request, *kms.UntagIdentityRequest) (*gate.Change, error) {
	return func(r *gate.Request, q *kms.UntagIdentityRequest) (*gate.Change, error) {
		return editIdentity(r, s, q.Name, s.noun+".untagged", func(_ *gate.Change, i *kms.Identity) error {
			dropTags(&i.Tags, q.TagKeys)
			return nil
		})
	}
}

// weight returns how many characters of a document count: blanks do not.
func weight(document string) (n int) {
	for _, c := range document {
		if c != ' ' && c != '\n' && c != '\t' && c != '\r' {
			n++
		}
	}
	return n
}

// takeDocument refuses a document that is not of its kind, or has more characters, or far more bytes, and notes the others.
func takeDocument(r *gate.Request, key string, kind policy.Kind, document kms.PolicyDocument, highest int) error {
	if !utf8.ValidString(string(document)) || len(document) > 4*highest || weight(string(document)) > highest {
		field := "policy"
		if kind == policy.TrustPolicy {
			field = "trust policy"
		}
		return kms.Errorf(kms.CodeLimitExceeded, "The %s has at most %d characters without blanks.", field, highest)
	}
	_, err := gate.ParsePolicy(kind, document)
	if err == nil {
		r.NoteDocument(key, document)
	}
	return err
}
