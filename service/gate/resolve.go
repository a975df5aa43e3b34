package gate

import (
	"cmp"
	"errors"
	"strings"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// The resource types in audit records, named in the style of CloudTrail.
const (
	TypeKey     = "AWS::KMS::Key"
	TypeAlias   = "AWS::KMS::Alias"
	TypeAccount = "Lockstep::Account"
	typeSetting = "Lockstep::Setting"
	TypeSecret  = "Lockstep::Secret"
	TypeObject  = "Lockstep::KMIPObject"
	TypeMember  = "Lockstep::Member"
)

// ParseKey parses a key identifier. It rejects an identifier that could never name a key here, regardless of the state.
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

// ParseRequestKey parses the identifier of the request's key into r.Key and records it for the audit trail.
func (r *Request) ParseRequestKey(key string) (err error) {
	if r.Key, err = r.ParseKey(key); err != nil {
		return err
	}
	r.Note("keyId", key)
	return nil
}

// FindKey returns the key that ref names in the call's region. It does not authorize the use of a key that exists;
// UseKey does.
//
// If the key does not exist, the error depends on the caller. A caller of the same account gets CodeNotFound if it
// could perform the action on such a key. Any other caller gets an access-denied error, and so cannot tell whether the
// key exists.
func (r *Request) FindKey(ref kms.KeyRef, action string) (*catalog.Key, error) {
	s := r.Scope
	if ref.Scope.Account != "" && ref.Scope.Account != s.Account {
		if s.Account = ref.Scope.Account; !r.Op.Foreign {
			return nil, r.DeniedKey(action, ref)
		}
	}
	k, arn, err := r.LookUp(s, ref)
	if err == nil && s.Account != r.Scope.Account {
		err = r.RequireEnabledAccount(s.Account)
	}
	if err == nil {
		r.NoteResource(k.ARN, TypeKey)
		return k, nil
	}
	if NotFound(err, "") == err { // any error other than catalog.ErrNotFound
		return nil, err
	}
	if s.Account != r.Scope.Account {
		return nil, r.DeniedKey(action, ref)
	}
	if err := r.AllowMissingKey(action, ref); err != nil {
		return nil, err
	}
	if ref.Alias != "" && arn == "" {
		err := kms.Errorf(kms.CodeNotFound, "Alias %s is not found.", kms.ARN(r.Partition, s, ref.Alias))
		if r.handler.OnMissingAlias != nil {
			return nil, r.handler.OnMissingAlias(r, ref.Alias, err)
		}
		return nil, err
	}
	return nil, kms.Errorf(kms.CodeNotFound, "Key '%s' does not exist", arn)
}

// RequireEnabledAccount returns catalog.ErrNotFound if the account is suspended. Nobody can use the keys of
// such an account.
func (r *Request) RequireEnabledAccount(account string) error {
	a, err := r.View.Account(account)
	if err == nil && a.Stopped() {
		err = catalog.ErrNotFound
	}
	return err
}

// LookUp returns the key that ref names in the given account and region, and the key's ARN. It checks no permissions.
// If the error is catalog.ErrNotFound, the ARN is that of the missing key, or "" if the alias is missing.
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
	if err == nil { // The bytes match, but only one of the two ids has the multi-Region form (mrk-...).
		err = catalog.ErrNotFound
	}
	return nil, kms.ARN(r.Partition, s, "key/"+id), err
}

// KeyState returns the present state of k. It can differ from the stored one only for imported material and in key
// stores, so other keys are spared the system call that reads the clock.
func (r *Request) KeyState(k *catalog.Key) kms.KeyState {
	if k.Origin == kms.OriginAWSKMS {
		return k.State
	}
	return r.View.KeyState(&k.Key, r.LogNow())
}

// AllowMissingKey checks whether the caller may learn that a key does not exist. That is allowed if the caller could
// use such a key in its own account under the default key policy. Any other caller gets the same error as for a
// forbidden key. A missing alias could point to any key, so the check then uses key/*.
func (r *Request) AllowMissingKey(action string, ref kms.KeyRef) error {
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

// DeniedKey returns the access-denied error for a key that does not exist. The message is the same as for an existing
// key.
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

// UseKey finds a key and checks that the caller may perform action on it.
func (r *Request) UseKey(ref kms.KeyRef, action string, context map[string]string) (*catalog.Key, error) {
	// Check the grant tokens first, so that the error for a bad token does not reveal whether the key exists.
	if err := r.CheckGrantTokens(); err != nil {
		return nil, err
	}
	k, err := r.FindKey(ref, action)
	if err != nil {
		return nil, err
	}
	return k, r.AllowKey(k, action, ref.Alias, context)
}

// AllowKey checks that the caller may perform action on a key.
func (r *Request) AllowKey(k *catalog.Key, action, alias string, context map[string]string) error {
	return r.AllowKeyWith(k, action, alias, context, nil)
}

// AllowKeyWith is like AllowKey, with additional condition keys.
func (r *Request) AllowKeyWith(k *catalog.Key, action, alias string, context map[string]string,
	extra ConditionValues) error {
	r.query = auth.Query{
		Action: action, Resource: k.ARN, ResourceAccount: k.Scope.Account,
		Key: true, Policy: k.Policy.Document.Policy(), Grants: (*grantFinder)(r),
	}
	return r.Allow(&r.query, Facts{Key: k, Alias: alias, EncryptionContext: context, Extra: extra})
}

// AllowAlias checks that the caller may perform the operation on an alias.
func (r *Request) AllowAlias(name string) error {
	return r.Allow(&auth.Query{Resource: kms.ARN(r.Partition, r.Scope, name), ResourceAccount: r.Scope.Account}, Facts{Alias: name})
}

// AllowOperation checks that the caller may perform an operation that has no single resource.
func (r *Request) AllowOperation() error { return r.AllowAction(r.Op.Action) }

// AllowAction is like AllowOperation, but checks the given action instead of the operation's action.
func (r *Request) AllowAction(action string) error {
	return r.AllowIn(r.Scope.Region, action)
}

// AllowIn is like AllowAction, but checks the given region instead of the call's region.
func (r *Request) AllowIn(region, action string) error {
	return r.Allow(&auth.Query{Action: action, Resource: "*", ResourceAccount: r.Scope.Account}, Facts{Region: region})
}

// Allow checks that the policies allow the caller to do what q describes.
func (r *Request) Allow(q *auth.Query, f Facts) error {
	if q.Action == "" {
		q.Action = r.Op.Action
	}
	q.Principal, q.Operation, q.Door = r.Principal, r.Op, r.Call.Door
	f.Request, f.Action = r, q.Action
	if f.Message == nil {
		f.Message = cmp.Or(r.item, r.Call.Request)
	}
	if f.Owner == "" {
		f.Owner = q.ResourceAccount
	}
	if f.Region == "" {
		f.Region = r.Scope.Region
	}
	f.cached = r.cacheBuf[:0]
	r.facts, q.Context, q.Work = f, &r.facts, &r.workLeft
	d, err := r.evaluate(q)
	if err != nil {
		return err
	}
	r.effect = d.Effect
	if r.facts.Err != nil { // A condition key could not be read.
		return r.facts.Err
	}
	if !d.Allow() {
		if r.workLeft < 0 {
			return ErrPolicyTooExpensive()
		}
		resource := q.Resource
		if f.Key != nil && f.Alias != "" { // Do not reveal which key the alias points to.
			resource = kms.ARN(r.Partition, f.Key.Scope, f.Alias)
		}
		return r.Denied(q.Action, resource)
	}
	return nil
}

// ExplicitlyDenied reports whether a Deny statement decided the latest call of Allow.
func (r *Request) ExplicitlyDenied() bool { return r.effect == policy.ExplicitDeny }

// WouldAllow is like Allow, but for a hypothetical request of principal p.
func (r *Request) WouldAllow(p *auth.Principal, q *auth.Query, f Facts) error {
	defer r.impersonate(p)()
	return r.Allow(q, f)
}

// Simulate returns the policy decision for a hypothetical request of q.Principal. Unlike Allow, it does not fill empty
// fields of q and f from the call.
func (r *Request) Simulate(q *auth.Query, f Facts) (auth.Decision, error) {
	defer r.impersonate(q.Principal)()
	f.Request, f.Simulated = r, true
	if f.Key != nil {
		q.Grants = (*grantFinder)(r)
	}
	r.facts, q.Context, q.Work = f, &r.facts, &r.workLeft
	d := auth.Decide(q)
	return d, r.facts.Err
}

// impersonate makes p the request's principal until restore is called.
func (r *Request) impersonate(p *auth.Principal) (restore func()) {
	caller := r.Principal
	r.Principal = p
	return func() { r.Principal = caller }
}

// Denied returns the access-denied error for an action on a resource.
func (r *Request) Denied(action, resource string) error {
	d := &kms.Denial{Action: action, Resource: kms.Printable(resource)}
	return kms.Errorf(kms.CodeAccessDenied, "User: %s is not authorized to perform: %s", r.Principal.ARN, d).
		WithCause(d)
}

// NoteResource adds a resource that the call acts on to the audit record.
func (r *Request) NoteResource(arn, kind string) {
	if r.resourceCount < len(r.resources) {
		r.resources[r.resourceCount] = audit.Resource{ARN: arn, AccountID: r.ownerOf(arn), Type: kind}
		r.resourceCount++
	}
}

// HasResource reports whether a resource has been added to the call's audit record.
func (r *Request) HasResource() bool { return r.resourceCount > 0 }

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

// NotFound replaces catalog.ErrNotFound with a CodeNotFound error that has the given message. It returns other errors
// unchanged.
func NotFound(err error, format string, args ...any) error {
	if errors.Is(err, catalog.ErrNotFound) {
		return kms.Errorf(kms.CodeNotFound, format, args...)
	}
	return err
}
