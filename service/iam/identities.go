// Package iam implements the operations on accounts, users, groups and roles, their policies and credentials, and
// sessions.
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
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/redact"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

// Limits of AWS IAM. https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_iam-quotas.html
const (
	maxTrustPolicySize   = 4096
	maxManagedPolicySize = 6144
	defaultPageSize      = 100
)

// Doors describes how a node accepts client certificates.
type Doors struct {
	KMIPServer         func() kms.KMIPServer // describes the door for KMIP; may be nil
	ClientCertificates bool                  // whether the certificates of trust anchors are accepted
}

// Bind registers the operations on accounts, identities, policies, providers and sessions.
func Bind(t *gate.Table, d Doors) {
	maps.Copy(t.Parsers, map[string]gate.FieldParser{
		"UserName":       gate.ParseAs("userName"),
		"GroupName":      gate.ParseAs("groupName"),
		"RoleName":       gate.ParseAs("roleName"),
		"PolicyName":     gate.ParseAs("policyName"),
		"IdentityName":   gate.StringParser(parseHolderName),
		"Path":           gate.StringParser(parsePath),
		"PolicyARN":      gate.StringParser(parsePolicyARN),
		"Issuer":         parseIssuer,
		"Authorities":    gate.StringParser(parseCACertificates),
		"Mappings":       parseMappings,
		"RoleARN":        gate.StringParser(parseRoleField),
		"SessionName":    parseSessionName,
		"SessionPolicy":  gate.StringParser(parseSessionPolicy),
		"TransitiveTags": parseTransitiveTagKeys,
		"ClaimTags":      parseClaimTags,
	})
	accountHandlers(t.Handlers)
	accountAliasHandlers(t.Handlers)
	identityHandlers(t.Handlers)
	managedPolicyHandlers(t.Handlers)
	accessKeyHandlers(t.Handlers)
	d.kmipClientHandlers(t.Handlers)
	d.providerHandlers(t.Handlers)
	sessionHandlers(t.Handlers)
	tokenHandlers(t.Handlers)
	authMountHandlers(t.Handlers)
	secretIDHandlers(t.Handlers)
	suspensionHandlers(t.Handlers)
	awsHandlers(t.Handlers)
	t.QuestionHandlers[questionAccessKey] = gate.NewQuestionHandler(handleAccessKeyQuestion)
	t.QuestionHandlers[questionCertificates] = gate.NewQuestionHandler(handleCertificatesQuestion)
}

var maxPath = validate.Named("Path").Max

// identityType holds the names and limits that differ between users, groups and roles.
type identityType struct {
	kind, noun    string
	prefix        string // prefix of unique ids
	limit         *limits.Limit
	nameShape     *validate.Shape
	maxInlineSize int    // maximum characters of an inline policy
	resource      string // resource type in audit records
}

var (
	user = &identityType{kms.TypeUser, "user", "AIDA", limits.Users,
		validate.Named("UserName"), 2048, "AWS::IAM::User"}
	group = &identityType{kms.TypeGroup, "group", "AGPA", limits.Groups,
		validate.Named("GroupName"), 5120, "AWS::IAM::Group"}
	role = &identityType{kms.TypeRole, "role", "AROA", limits.Roles,
		validate.Named("RoleName"), 10240, "AWS::IAM::Role"}
)

// parsePath validates a path. An empty path stands for "/".
func parsePath(r *gate.Request, member, path string) error {
	r.Note(member, path)
	if !isPath(path) {
		return validate.Refusal(member,
			fmt.Sprintf("begin and end with '/', and contain names of letters, digits and _+=,.@- of at most "+
				"%d characters", maxPath))
	}
	return nil
}

func isPath(path string) bool {
	if path == "/" {
		return true
	}
	ok := len(path) <= maxPath && strings.HasPrefix(path, "/") && strings.HasSuffix(path, "/") && !strings.Contains(path, "//")
	for _, segment := range strings.Split(strings.Trim(path, "/"), "/") {
		ok = ok && segment != "." && segment != ".." && gate.IsAlphanumericOr(segment, "_+=,.@-")
	}
	return ok
}

// withIdentityName returns an option that validates the request's name as an identity of the given type.
func withIdentityName(s *identityType) gate.Option {
	return gate.WithFieldParser("IdentityName", gate.StringParser(func(r *gate.Request, _, name string) error {
		r.Note(s.noun+"Name", name)
		return s.nameShape.CheckText(s.noun+"Name", name)
	}))
}

// findIdentity finds an identity of the caller's account by name and authorizes the operation on it. Only an authorized
// caller learns that the identity does not exist.
func findIdentity(r *gate.Request, s *identityType, name string) (*catalog.Identity, error) {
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
	r.NoteResource(arn, s.resource)
	err = allowIdentity(r, arn, identityFacts(r.Op, &i.Identity))
	if kms.CodeOf(err) == kms.CodeAccessDenied { // Use the same message as for an identity that does not exist.
		err = r.Denied(r.Op.Action, none.ARN(r.Partition))
	}
	return i, err
}

const permissionsBoundary = "iam:permissionsboundary"

// boundaryConditionOps lists the operations for which the condition key iam:PermissionsBoundary holds the identity's
// current permissions boundary. For operations that set a boundary, the condition key holds the requested boundary
// instead. See https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_iam-condition-keys.html
var boundaryConditionOps = map[*kms.Operation]bool{
	kms.OpAttachUserPolicy: true, kms.OpDetachUserPolicy: true, kms.OpPutUserPolicy: true, kms.OpDeleteUserPolicy: true, kms.OpDeleteUserPermissionsBoundary: true,
	kms.OpAttachRolePolicy: true, kms.OpDetachRolePolicy: true, kms.OpPutRolePolicy: true, kms.OpDeleteRolePolicy: true, kms.OpDeleteRolePermissionsBoundary: true,
}

// identityFacts returns the facts about an existing identity that policies can test.
func identityFacts(op *kms.Operation, i *kms.Identity) gate.Facts {
	f := gate.Facts{Tags: i.Tags}
	if boundaryConditionOps[op] && i.Boundary != "" {
		f.Extra = gate.ConditionValues{permissionsBoundary: {i.Boundary}}
	}
	return f
}

// allowIdentity authorizes the operation on an identity, policy or provider of the caller's account.
func allowIdentity(r *gate.Request, arn string, f gate.Facts) error {
	return r.Allow(&auth.Query{Resource: arn, ResourceAccount: r.Scope.Account}, f)
}

// allowCreate is like allowIdentity for a resource that is being created. Creating it with tags also requires the
// permission to tag it. Both checks treat the resource as having no tags yet.
func allowCreate(r *gate.Request, arn string, tags map[string]string) error {
	if err := allowIdentity(r, arn, gate.Facts{}); err != nil || len(tags) == 0 {
		return err
	}
	tag := "iam:Tag" + strings.TrimPrefix(r.Op.Name, "Create")
	return r.Allow(&auth.Query{Action: tag, Resource: arn, ResourceAccount: r.Scope.Account}, gate.Facts{})
}

// newIdentity returns the change that creates an identity, subject to the account's limit.
func newIdentity(r *gate.Request, s *identityType, i *kms.Identity) (*gate.Change, error) {
	if i.Path == "" {
		i.Path = "/"
	}
	i.Schema, i.Account, i.Type, i.Created = 1, r.Scope.Account, s.kind, r.LogNow()
	arn := i.ARN(r.Partition)
	if err := allowCreate(r, arn, i.Tags); err != nil {
		return nil, err
	}
	if redact.Tokens(i.Name) != i.Name { // Every listing would show it.
		return nil, kms.Errorf(kms.CodeValidation, "The name has the form of a token or key share. Choose another.")
	}
	r.NoteResource(arn, s.resource)
	ids := r.View.IDs()
	ref, scope := ids.Identity(i.Account, i.Key()), ids.IdentitiesOf(i.Account, s.kind)
	c := &gate.Change{Event: s.noun + ".created"}
	_, err := r.View.Identity(i.Account, i.Key())
	if err := gate.RequireAbsent(err, "A %s with name %s already exists.", s.noun, i.Name); err != nil {
		return nil, err
	}
	if err := r.RequireBelow(scope, s.limit, "The account"); err != nil {
		return nil, err
	}
	if i.Boundary != "" {
		if err := requirePolicyExists(r, i.Boundary); err != nil {
			return nil, err
		}
	}
	if i.ID, err = auth.NewUniqueID(rand.Reader, s.prefix); err != nil {
		return nil, err
	}
	if err := releaseName(r, c, i); err != nil {
		return nil, err
	}
	if s != group && r.View.Taken(level.Bindings) {
		if i.Predecessor, err = catalog.Predecessor(r.View, i.Account, i.Key()); err != nil {
			return nil, err
		}
	}
	if s == role {
		if err := acceptTrust(r, i, nil); err != nil {
			return nil, err
		}
	}
	c.Answer = identityAnswer(r, i)
	return c, c.Put(r, ref, i, scope)
}

// identityEntry describes an identity.
func identityEntry(r *gate.Request, i *kms.Identity) kms.IdentityEntry {
	return kms.IdentityEntry{Name: i.Name, ID: i.ID, ARN: i.ARN(r.Partition), Path: i.Path, CreatedAt: kms.Time(i.Created),
		Suspended:           i.Disabled,
		PermissionsBoundary: i.Boundary, Tags: i.Tags, Description: i.Description, ClaimTags: i.ClaimTags,
		AssumeRolePolicyDocument: catalog.TrustDocument(i).Shown(r.View, i.Account),
		MaxSessionDuration:       int(i.MaxSession), SessionsValidFrom: kms.When(i.ValidFrom), Logins: i.Logins}
}

// identityAnswer returns the response that carries a user, group or role.
func identityAnswer(r *gate.Request, i *kms.Identity) any {
	switch e := identityEntry(r, i); i.Type {
	case kms.TypeUser, kms.TypeRoot:
		return &kms.UserAnswer{User: e}
	case kms.TypeGroup:
		return &kms.GroupAnswer{Group: e}
	default:
		return &kms.RoleAnswer{Role: e, Warnings: policy.OpenTrust(i.Trust)}
	}
}

// replayedIdentity returns the identity that an earlier request wrote, in its current state or in its last state before
// deletion.
func replayedIdentity(r *gate.Request, rs *gate.Records) (*kms.Identity, error) {
	i, err := gate.Record[kms.Identity](rs, fsm.KindIdentity)
	if err != nil {
		return nil, err
	}
	r.NoteResource(i.ARN(r.Partition), map[string]*identityType{kms.TypeUser: user, kms.TypeGroup: group,
		kms.TypeRole: role}[i.Type].resource)
	f := identityFacts(r.Op, i)
	if r.Op.Created { // The identity had no tags when its creation was authorized.
		f.Tags = nil
	}
	return i, allowIdentity(r, i.ARN(r.Partition), f)
}

// These functions respond to a change of an identity that is retried with the same idempotency key. replayIdentity
// returns the identity, and replayIdentityEmpty returns an empty response.
var (
	replayIdentity      = gate.Replay(replayedIdentity, identityAnswer)
	replayIdentityEmpty = gate.Replay(replayedIdentity, gate.EmptyResponse)
)

func getIdentity(s *identityType) func(*gate.Request, *kms.IdentityRequest) (any, error) {
	return func(r *gate.Request, q *kms.IdentityRequest) (any, error) {
		i, err := findIdentity(r, s, q.Name)
		if err != nil {
			return nil, err
		}
		return identityAnswer(r, &i.Identity), nil
	}
}

// listIdentities reads one page of identities.
func listIdentities(r *gate.Request, s *identityType, q *kms.ListRequest) (all []kms.IdentityEntry, next string, err error) {
	if err := r.AllowOperation(); err != nil {
		return nil, "", err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, defaultPageSize)
	if err != nil {
		return nil, "", err
	}
	shown, next := paging.Cut(p, r.View.Identities(r.Scope.Account, s.kind, p.After, p.ReadLimit),
		(*catalog.Identity).Key)
	return identityEntries(r, shown), next, nil
}

func identityEntries(r *gate.Request, all []*catalog.Identity) []kms.IdentityEntry {
	return paging.Each(all, func(i *catalog.Identity) kms.IdentityEntry { return identityEntry(r, &i.Identity) })
}

// editIdentity changes the named identity. The response is empty unless edit sets one on the change.
func editIdentity(r *gate.Request, s *identityType, name, event string, edit func(*gate.Change, *kms.Identity) error) (*gate.Change, error) {
	old, err := findIdentity(r, s, name)
	if err != nil {
		return nil, err
	}
	return editAuthorizedIdentity(r, old, event, edit)
}

// editAuthorizedIdentity is like editIdentity for an identity that has already been found and authorized.
func editAuthorizedIdentity(r *gate.Request, old *catalog.Identity, event string,
	edit func(*gate.Change, *kms.Identity) error) (*gate.Change, error) {
	c, i := &gate.Change{Event: event, Answer: &kms.Empty{}}, old.Identity
	if err := edit(c, &i); err != nil {
		return nil, err
	}
	if err := checkIdentitySize(&old.Identity, &i); err != nil {
		return nil, err
	}
	noteChangedParts(r, &old.Identity, &i)
	return c, c.Put(r, fsm.Ref{Kind: fsm.KindIdentity, ID: old.Record}, &i, r.View.IDs().IdentitiesOf(i.Account, i.Type))
}

// deleteIdentity returns the handler function that deletes a user, group or role. The identity must have no policies,
// group memberships, access keys or users left.
func deleteIdentity(s *identityType) func(*gate.Request, *kms.IdentityRequest) (*gate.Change, error) {
	return func(r *gate.Request, q *kms.IdentityRequest) (*gate.Change, error) {
		old, err := findIdentity(r, s, q.Name)
		if err != nil {
			return nil, err
		}
		var left string
		switch {
		case len(old.Attached) > 0:
			left = "detach all policies"
		case old.KMIP != nil && len(old.KMIP.Certificates) > 0 && len(old.Inline) > 0:
			left = "it is a KMIP client, so run 'lockstep kmip client revoke " + old.Name + "'"
		case len(old.Inline) > 0 && !hasOnlyKMIPPolicy(&old.Identity):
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
		c := &gate.Change{Event: s.noun + ".deleted", Answer: &kms.Empty{}}
		if err := endDerivedSessions(r, c, &old.Identity); err != nil {
			return nil, err
		}
		if usage := r.View.IDs().ClientUsage(old.Account, old.ID); old.KMIP != nil && r.View.Has(usage) {
			if err := c.Delete(r, usage, clientUsage(&old.Identity, nil)); err != nil {
				return nil, err
			}
		}
		return c, c.Delete(r, fsm.Ref{Kind: fsm.KindIdentity, ID: old.Record}, &old.Identity)
	}
}

// hasOnlyKMIPPolicy reports whether a client's only inline policy is the one that came with it, and so goes with it.
func hasOnlyKMIPPolicy(i *kms.Identity) bool {
	return i.KMIP != nil && len(i.Inline) == 1 && i.Inline[kmipPolicy] != ""
}

// usersOf returns the users in the named group.
func usersOf(r *gate.Request, name string) []*catalog.Identity {
	all := r.View.Identities(r.Scope.Account, kms.TypeUser, "", user.limit.Max)
	return slices.DeleteFunc(all, func(i *catalog.Identity) bool { return !slices.Contains(i.Groups, name) })
}

func tagIdentity(s *identityType) func(*gate.Request, *kms.TagIdentityRequest) (*gate.Change, error) {
	return func(r *gate.Request, q *kms.TagIdentityRequest) (*gate.Change, error) {
		return editIdentity(r, s, q.Name, s.noun+".tagged", func(_ *gate.Change, i *kms.Identity) error {
			return setTags(&i.Tags, q.Tags)
		})
	}
}

// setTags merges new tags into *all. A new tag replaces an existing tag whose key differs only in case.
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

// dropTags removes the given keys from *all, ignoring case.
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

// documentSize returns the number of characters in a policy document that count toward its size limit. Whitespace does
// not count.
func documentSize(document string) (n int) {
	for _, c := range document {
		if c != ' ' && c != '\n' && c != '\t' && c != '\r' {
			n++
		}
	}
	return n
}

// parseDocument validates a policy document of the given kind and records it for the audit trail. The limit is in
// characters. A document is also rejected if its size in bytes exceeds four times the limit.
func parseDocument(r *gate.Request, key string, kind policy.Kind, document kms.PolicyDocument, limit int) error {
	if !utf8.ValidString(string(document)) || len(document) > 4*limit || documentSize(string(document)) > limit {
		field := "policy"
		if kind == policy.TrustPolicy {
			field = "trust policy"
		}
		return kms.Errorf(kms.CodeLimitExceeded, "The %s can have at most %d non-space characters.", field, limit)
	}
	parsed, err := gate.ParsePolicy(kind, document)
	if err != nil {
		return err
	}

	r.NoteDocument(key, document)
	return gate.RefuseFaults(parsed, nil)
}
