package gate

import (
	"errors"
	"strings"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// The types of audited resources, as CloudTrail has them.
const (
	TypeKey     = "AWS::KMS::Key"
	TypeAlias   = "AWS::KMS::Alias"
	TypeAccount = "Lockstep::Account"
	typeSetting = "Lockstep::Setting"
	TypeMember  = "Lockstep::Member"
)

// ParseKey reads a key identifier. It refuses one that can name no key, whatever the state.
func (r *Request) ParseKey(s string) (kms.KeyRef, error) {
	ref, err := kms.ParseKeyRef(s)
	if err != nil {
		return ref, err
	}
	if ref.Scope.Region == "" {
		return ref, nil
	}
	if partition, _, _ := strings.Cut(s[len("arn:"):], ":"); partition != r.Partition {
		return ref, kms.Errorf(kms.CodeInvalidARN, "Invalid arn %s", kms.Printable(s))
	}
	if ref.Scope.Region != r.Scope.Region {
		return ref, kms.Errorf(kms.CodeNotFound, "Invalid arn %s", kms.Printable(ref.Scope.Region))
	}
	return ref, nil
}

// ParseSubject reads the identifier of the one key that the request is about.
func (r *Request) ParseSubject(key string) (err error) {
	if r.Key, err = r.ParseKey(key); err != nil {
		return err
	}
	r.Note("keyId", key)
	return nil
}

// FindKey resolves an identifier in the call's region. It looks an alias up once, on the view that the whole decision uses.
// It says that a key does not exist only if the key would be in the caller's account, and the caller might use it if it were there.
// Otherwise the answer is the same as for a key that the caller may not use.
func (r *Request) FindKey(ref kms.KeyRef, action string) (*catalog.Key, error) {
	s := r.Scope
	if ref.Scope.Account != "" && ref.Scope.Account != s.Account {
		if s.Account = ref.Scope.Account; !r.Op.Foreign {
			return nil, r.DeniedKey(action, ref)
		}
	}
	k, arn, err := r.LookUp(s, ref)
	if err == nil && s.Account != r.Scope.Account {
		err = r.Standing(s.Account)
	}
	if err == nil {
		r.Resource(k.ARN, TypeKey)
		return k, nil
	}
	if NotFound(err, "") == err { // an error of another kind
		return nil, err
	}
	if s.Account != r.Scope.Account {
		return nil, r.DeniedKey(action, ref)
	}
	if err := r.MayHave(action, ref); err != nil {
		return nil, err
	}
	if ref.Alias != "" && arn == "" {
		err := kms.Errorf(kms.CodeNotFound, "Alias %s is not found.", kms.ARN(r.Partition, s, ref.Alias))
		if r.handler.First != nil {
			return nil, r.handler.First(r, ref.Alias, err)
		}
		return nil, err
	}
	return nil, kms.Errorf(kms.CodeNotFound, "Key '%s' does not exist", arn)
}

// Standing returns catalog.ErrNotFound for an account that is disabled: nobody can use its keys meanwhile.
func (r *Request) Standing(account string) error {
	a, err := r.View.Account(account)
	if err == nil && a.Disabled {
		err = catalog.ErrNotFound
	}
	if err == nil && r.guarding {
		r.granted = append(r.granted, a.Guard())
	}
	return err
}

// LookUp returns the key that an identifier names in a scope. With catalog.ErrNotFound it returns the ARN of the missing key, or ""
// if the alias is missing.
func (r *Request) LookUp(s kms.Scope, ref kms.KeyRef) (*catalog.Key, string, error) {
	id := ref.ID
	if ref.Alias != "" {
		alias, err := r.View.Alias(s, ref.Alias)
		if err != nil {
			return nil, "", err
		}
		id = alias.KeyID
	}
	raw, err := kms.KeyIDBytes(id)
	if err != nil {
		return nil, "", err
	}
	k, err := r.View.Key(s, raw)
	if err == nil && k.ID == id {
		return k, k.ARN, nil
	}
	if err == nil { // the same bytes in the other form
		err = catalog.ErrNotFound
	}
	return nil, kms.ARN(r.Partition, s, "key/"+id), err
}

// MayHave decides whether a caller may learn that a key does not exist. It may if it could use the key, were there one in its account
// with the default policy. Otherwise the error is the one for a key that the caller may not use. A missing alias could lead to any
// key, so the decision is then about key/*.
func (r *Request) MayHave(action string, ref kms.KeyRef) error {
	guarding := r.guarding
	r.guarding = false
	defer func() { r.guarding = guarding }()
	resource := "key/*"
	if ref.Alias == "" {
		resource = "key/" + ref.ID
	}
	err := r.Allow(&auth.Query{Action: action, Resource: kms.ARN(r.Partition, r.Scope, resource), ResourceAccount: r.Scope.Account,
		Key: true, Policy: r.View.DefaultPolicy(r.Scope.Account).Policy()}, Facts{})
	if kms.CodeOf(err) == kms.CodeAccessDenied {
		return r.DeniedKey(action, ref)
	}
	return err
}

// DeniedKey is the refusal of a key that does not exist, in the same words as for one that does.
func (r *Request) DeniedKey(action string, ref kms.KeyRef) error {
	s := r.Scope
	if ref.Scope.Account != "" {
		s.Account = ref.Scope.Account
	}
	return r.Denied(action, kms.ARN(r.Partition, s, resourceOf(ref)))
}

func resourceOf(ref kms.KeyRef) string {
	if ref.Alias != "" {
		return ref.Alias
	}
	return "key/" + ref.ID
}

// UseKey finds a key and checks that the caller may do action with it.
func (r *Request) UseKey(ref kms.KeyRef, action string, context map[string]string) (*catalog.Key, error) {
	if err := r.OpenTokens(); err != nil { // before the key is looked up, so the refusal does not depend on it
		return nil, err
	}
	k, err := r.FindKey(ref, action)
	if err != nil {
		return nil, err
	}
	return k, r.AllowKey(k, action, ref.Alias, context)
}

// AllowKey checks that the caller may do action with a key.
func (r *Request) AllowKey(k *catalog.Key, action, alias string, context map[string]string) error {
	r.query = auth.Query{
		Action: action, Resource: k.ARN, ResourceAccount: k.Scope.Account,
		Key: true, Policy: k.Policy.Document.Policy(), PolicyRef: k.Policy.Ref(), Grants: (*grantsOf)(r),
	}
	return r.Allow(&r.query, Facts{Key: k, Alias: alias, EncryptionContext: context})
}

// AllowAlias checks that the caller may do the operation with an alias.
func (r *Request) AllowAlias(name string) error {
	return r.Allow(&auth.Query{Resource: kms.ARN(r.Partition, r.Scope, name), ResourceAccount: r.Scope.Account}, Facts{Alias: name})
}

// AllowAll checks the right to an operation that is about no single resource.
func (r *Request) AllowAll() error { return r.AllowAction(r.Op.Action) }

// AllowAction is AllowAll for another action than the operation's.
func (r *Request) AllowAction(action string) error {
	return r.AllowIn(r.Scope.Region, action)
}

// AllowIn is AllowAction for another region than the call's.
func (r *Request) AllowIn(region, action string) error {
	return r.Allow(&auth.Query{Action: action, Resource: "*", ResourceAccount: r.Scope.Account}, Facts{Region: region})
}

// Allow checks a right of the caller. For a change it keeps the records that the decision read, which the transaction guards.
func (r *Request) Allow(q *auth.Query, f Facts) error {
	if q.Action == "" {
		q.Action = r.Op.Action
	}
	q.Principal, q.Operation, q.Door = r.Principal, r.Op, r.Call.Door
	f.Request, f.Action = r, q.Action
	if f.Message == nil {
		f.Message = r.Call.Request
	}
	if f.Owner == "" {
		f.Owner = q.ResourceAccount
	}
	if f.Region == "" {
		f.Region = r.Scope.Region
	}
	f.kept = r.room[:0]
	r.facts, q.Context, q.Work = f, &r.facts, &r.work
	d, err := r.evaluate(q)
	if err != nil {
		return err
	}
	r.effect = d.Effect
	if r.facts.Err != nil { // a condition key could not be read
		return r.facts.Err
	}
	if !d.Allow() {
		if r.work < 0 {
			return ErrWork()
		}
		resource := q.Resource
		if f.Key != nil && f.Alias != "" { // do not tell which key the alias names
			resource = kms.ARN(r.Partition, f.Key.Scope, f.Alias)
		}
		return r.Denied(q.Action, resource)
	}
	if r.guarding {
		r.reads = append(r.reads, d)
		if d.Grant != "" {
			r.guardGrant(f.Key, d.Grant)
		}
	}
	return nil
}

// ExplicitlyDenied reports whether a Deny statement decided the latest call of Allow.
func (r *Request) ExplicitlyDenied() bool { return r.effect == policy.ExplicitDeny }

// WouldAllow is Allow for a hypothetical request of p. A change does not guard the records that the decision read.
func (r *Request) WouldAllow(p *auth.Principal, q *auth.Query, f Facts) error {
	defer r.suppose(p)()
	return r.Allow(q, f)
}

// Simulate returns the decision on a hypothetical request of q.Principal. Unlike Allow, it takes no defaults from the
// call. A change does not guard the records that the decision read.
func (r *Request) Simulate(q *auth.Query, f Facts) (auth.Decision, error) {
	defer r.suppose(q.Principal)()
	f.Request, f.Simulated = r, true
	if f.Key != nil {
		q.Grants = (*grantsOf)(r)
	}
	r.facts, q.Context, q.Work = f, &r.facts, &r.work
	d := auth.Decide(q)
	return d, r.facts.Err
}

// suppose puts p in the place of the caller and turns guarding off, until restore is called.
func (r *Request) suppose(p *auth.Principal) (restore func()) {
	caller, guarding := r.Principal, r.guarding
	r.Principal, r.guarding = p, false
	return func() { r.Principal, r.guarding = caller, guarding }
}

// Denied is the refusal of an action that the caller may not do.
func (r *Request) Denied(action, resource string) error {
	return kms.Errorf(kms.CodeAccessDenied, "User: %s is not authorized to perform: %s on resource: %s", r.Principal.ARN, action, kms.Printable(resource))
}

// Resource notes what the call acts on, for the audit record.
func (r *Request) Resource(arn, kind string) {
	if r.found < len(r.resources) {
		r.resources[r.found] = audit.Resource{ARN: arn, AccountID: r.ownerOf(arn), Type: kind}
		r.found++
	}
}

// HasResource reports whether the current decision has noted a resource.
func (r *Request) HasResource() bool { return r.found > 0 }

// ownerOf returns the account of an ARN, or the caller's account if arn is not an ARN.
func (r *Request) ownerOf(arn string) string {
	rest := arn
	for range 4 {
		var more bool
		if _, rest, more = strings.Cut(rest, ":"); !more {
			return r.Scope.Account
		}
	}
	account, _, _ := strings.Cut(rest, ":")
	return account
}

// ParsePolicy compiles a document. The error is CodeMalformedPolicy.
func ParsePolicy(kind policy.Kind, document kms.PolicyDocument) (*policy.Document, error) {
	d, err := policy.Parse(kind, string(document))
	if err == nil {
		return d, nil
	}
	var at *policy.SyntaxError
	if !errors.As(err, &at) {
		return nil, err
	}
	return nil, kms.Errorf(kms.CodeMalformedPolicy, "The policy is malformed at line %d, column %d: %s", at.Line, at.Column, at.Message)
}

// NotFound replaces catalog.ErrNotFound by a message for the caller. It returns other errors unchanged.
func NotFound(err error, format string, args ...any) error {
	if errors.Is(err, catalog.ErrNotFound) {
		return kms.Errorf(kms.CodeNotFound, format, args...)
	}
	return err
}
