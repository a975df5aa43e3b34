package catalog

import (
	"crypto/x509"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/builtin"
	"github.com/lockstep-kms/lockstep/auth/sigv4"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/ordered"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
)

// A principal is assembled on demand from the records of its identity, groups and policies, and is then cached.
// Changing a policy therefore writes a single record, however many identities use the policy.

func lower(name string) string { return strings.ToLower(name) }

// Credential implements auth.Directory. An access key is not found if its own record, or the record of its identity or
// account, cannot be decrypted.
func (v *View) Credential(accessKeyID string) (*auth.Credential, bool) {
	key := strings.Clone(accessKeyID)
	c, err := v.session.caches.credentials.get(v, key, func(v *View) (*auth.Credential, int, error) {
		c, ok := v.credential(accessKeyID)
		if !ok {
			return nil, 0, ErrNotFound
		}
		v.readPrincipal(&c.Principal)
		return c, principalBytes(&c.Principal), nil
	})
	if err != nil {
		v.readNoPrincipal()
		return nil, false
	}
	v.readPrincipal(&c.Principal)
	if p := &c.Principal; v.reads != nil && v.state.Count(fsm.KindSuspension) > 0 { // See isSuspended.
		v.read(fsm.KindSuspension, v.IDs().Suspension(p.Account, "", kms.IdentityKey(p.Type, p.Name)).ID)
	}
	return c, true
}

// readNoPrincipal records that a caller was not found, which any of several records can cause.
func (v *View) readNoPrincipal() { v.ReadUnguarded("why there is no such principal") }

func (v *View) credential(accessKeyID string) (*auth.Credential, bool) {
	c, ok := v.credentials.Get(accessKeyID)
	if !ok {
		return nil, false
	}
	t, _ := v.tenants.Get(c.Account)
	if t == nil || t.account == nil {
		return nil, false
	}
	who, ok := t.iam.identities.Get(c.Holder)
	if !ok || who.ID != c.Identity || who.Type != kms.TypeRoot && who.Type != kms.TypeUser {
		return nil, false
	}
	known := &auth.Credential{AccessKeyID: c.AccessKeyID, Secret: secret.Bytes(c.Secret),
		Disabled: c.Disabled || v.isSuspended(who) || t.account.Stopped()}
	v.describe(&known.Principal, t, who)
	p := &known.Principal
	p.AccessKeyID = c.AccessKeyID
	p.Refs = append([]auth.Ref{{Kind: uint8(fsm.KindCredential), ID: string(c.Record), Revision: c.Revision}}, p.Refs...)
	p.Complete(nil)
	return known, true
}

// describe fills p with an identity's details and permissions, and the records they come from.
func (v *View) describe(p *auth.Principal, t *tenant, who *Identity) {
	p.Account, p.ARN, p.UserID, p.Type, p.Name = who.Account, who.arn, who.ID, who.Type, who.Name
	p.Operator, p.Tags = t.account.Operator, who.Tags
	p.Holder = who.Holder()
	p.Refs = append(p.Refs, who.ref(), auth.Ref{Kind: uint8(fsm.KindAccount), ID: string(t.account.Record), Revision: t.account.Revision})
	v.addPolicies(p, t, who)
	for _, name := range who.Groups {
		group, err := v.Identity(who.Account, kms.IdentityKey(kms.TypeGroup, name))
		// The group's record cannot be decrypted and might contain a deny, so add a policy that denies everything.
		if err != nil {
			p.Identity = append(p.Identity, auth.Policy{ID: "group " + name})
			continue
		}
		p.Refs = append(p.Refs, group.ref())
		v.addPolicies(p, t, group)
	}
	if who.Boundary != "" {
		boundary := v.managedPolicyFor(p, t, who.Boundary)
		p.Boundary = &boundary
	}
}

// addPolicies adds the inline and attached policies of an identity or group, in a fixed order.
func (v *View) addPolicies(p *auth.Principal, t *tenant, of *Identity) {
	p.Identity = slices.Grow(p.Identity, len(of.inline)+len(of.Attached))
	for _, one := range of.inline {
		p.Identity = append(p.Identity, auth.Policy{ID: one.id, Document: one.Policy()})
	}
	for _, arn := range of.Attached {
		p.Identity = append(p.Identity, v.managedPolicyFor(p, t, arn))
	}
}

// managedPolicyFor returns the tenant's managed policy with the given ARN and adds its record to p.Refs. If the policy
// is missing or cannot be decrypted, it might have contained a deny, so the result has no document and denies
// everything.
func (v *View) managedPolicyFor(p *auth.Principal, t *tenant, arn string) auth.Policy {
	if one := builtin.WithARN(v.session.partition, arn); one != nil {
		return auth.Policy{ID: arn, Document: BuiltinPolicy(one).Default.Policy()}
	}
	one, ok := v.policyOf(t, arn)
	if !ok {
		return auth.Policy{ID: arn}
	}
	p.Refs = append(p.Refs, one.ref())
	return auth.Policy{ID: arn, Document: one.Default.Policy()}
}

// policyOf finds a managed policy of a tenant by its ARN.
func (v *View) policyOf(t *tenant, arn string) (*ManagedPolicy, bool) {
	one, err := v.ManagedPolicy(t.account.ID, arn[strings.LastIndexByte(arn, '/')+1:])
	if err != nil || one.ARN(v.session.partition) != arn {
		return nil, false
	}
	return one, true
}

// PrincipalOf returns the principal for an identity, or nil if the identity is a group or its account is gone. The
// principal is not authenticated, so use it only for policy simulation.
func (v *View) PrincipalOf(who *Identity) *auth.Principal {
	t, _ := v.tenants.Get(who.Account)
	if t == nil || t.account == nil || who.Type == kms.TypeGroup {
		v.readNoPrincipal()
		return nil
	}
	p := new(auth.Principal)
	v.describe(p, t, who)
	if who.Type == kms.TypeRole {
		v.assume(p, who, &auth.Session{Account: who.Account, Role: who.Name, RoleID: who.ID, Name: "simulated", Issued: v.LogTime()})
	}
	p.Complete(nil)
	v.readPrincipal(p)
	return p
}

// assume turns p, the principal of a role, into the principal of the role's session s.
func (v *View) assume(p *auth.Principal, role *Identity, s *auth.Session) {
	p.Type, p.Session = auth.TypeAssumedRole, s
	p.Role = p.ARN
	p.Origin = s.KnownOrigin()
	p.ARN = "arn:" + v.session.partition + ":sts::" + role.Account + ":assumed-role/" + role.Name + "/" + s.Name
	p.UserID = role.ID + ":" + s.Name
	p.AccessKeyID = s.AccessKeyID
	if len(s.Tags) > 0 || len(role.ClaimTags) > 0 {
		var names auth.Names
		tags := make(map[string]string, len(s.Tags))
		maps.Copy(tags, s.Tags)
		// Session tags override role tags, and tag names are compared case-insensitively. A role tag never stands in
		// for a claim.
		for k, value := range role.Tags {
			if _, given := names.Find(s.Tags, k); !given && !role.MapsTag(k) {
				tags[k] = value
			}
		}
		p.Tags = tags
	}
}

// Assumed implements auth.Directory.
func (v *View) Assumed(s *auth.Session) (*auth.Principal, bool) {
	p, err := v.session.caches.principals.get(v, s, func(v *View) (*auth.Principal, int, error) {
		p, ok := v.assumed(s)
		if !ok {
			return nil, 0, ErrNotFound
		}
		v.readPrincipal(p)
		return p, principalBytes(p), nil
	})
	if err != nil {
		v.readNoPrincipal()
		return nil, false
	}
	v.readPrincipal(p)
	return p, true
}

func (v *View) assumed(s *auth.Session) (*auth.Principal, bool) {
	if s.OfKey != "" {
		return v.ownSession(s)
	}
	role, t, ok := v.roleOf(s.Account, s.Role)
	if !ok || role.ID != s.RoleID || role.Generation != s.Generation || s.Issued < role.ValidFrom {
		return nil, false
	}
	p := new(auth.Principal)
	v.describe(p, t, role)
	if !v.unrevoked(p, s) || !v.unsuspended(p, s) || !v.otherAccountsActive(p, s) {
		return nil, false
	}
	v.assume(p, role, s)
	limits := s.Limits()
	for _, arn := range s.PolicyARNs {
		limits = append(limits, v.managedPolicyFor(p, t, arn))
	}
	p.Complete(limits)
	return p, true
}

// ownSession returns the principal of a session that a user or root created for itself, without assuming a role.
func (v *View) ownSession(s *auth.Session) (*auth.Principal, bool) {
	c, ok := v.credential(s.OfKey)
	if !ok || c.Disabled || c.Principal.Account != s.Account {
		return nil, false
	}
	p := c.Principal
	if !v.unrevoked(&p, s) || !v.unsuspended(&p, s) {
		return nil, false
	}
	p.AccessKeyID, p.Session = s.AccessKeyID, s
	p.Origin = s.Origin
	return &p, true
}

// roleOf returns the named role and its tenant, provided that both the role and the account exist and are enabled.
func (v *View) roleOf(account, name string) (*Identity, *tenant, bool) {
	t, _ := v.tenants.Get(account)
	if t == nil || t.account == nil || t.account.Stopped() {
		return nil, nil, false
	}
	role, ok := t.iam.identities.Get(kms.IdentityKey(kms.TypeRole, name))
	if !ok || role.Disabled {
		return nil, nil, false
	}
	return role, t, true
}

// Anchors implements auth.Directory.
func (v *View) Anchors(account string) (all []*auth.Anchor) {
	v.readScope(func(ids IDs) fsm.ScopeID { return ids.ProvidersOf(account) })
	t, _ := v.tenants.Get(account)
	if t == nil {
		return nil
	}
	t.iam.providers.Ascend(kms.ProviderTrustAnchor, func(_ string, p *Provider) bool {
		if p.anchor != nil {
			all = append(all, p.anchor)
		}
		return p.Type == kms.ProviderTrustAnchor
	})
	return all
}

// AssumedByCertificate implements auth.Directory. The session lasts for this request only and is named after the
// certificate's serial number.
func (v *View) AssumedByCertificate(account string, a *auth.Anchor, name string, cert *x509.Certificate) (*auth.Principal, bool) {
	role, t, ok := v.roleOf(account, name)
	if !ok {
		v.readNoPrincipal()
		return nil, false
	}
	tags := auth.CertificateTags(cert)
	if !auth.TrustsCertificate(role.TrustPolicy(), role.ARN(v.session.partition), a.ARN, tags) {
		v.readNoPrincipal()
		return nil, false
	}
	p := new(auth.Principal)
	v.describe(p, t, role)
	v.assume(p, role, &auth.Session{Account: account, Role: role.Name, RoleID: role.ID, Name: cert.SerialNumber.Text(16), Tags: tags,
		Issued: v.LogTime(), Issuer: a.ARN, Certificate: true})
	if !v.unsuspended(p, p.Session) {
		v.readNoPrincipal()
		return nil, false
	}
	p.Refs = append(p.Refs, a.Ref)
	p.Complete(nil)
	v.readPrincipal(p)
	return p, true
}

// SigningKeys implements auth.Directory.
func (v *View) SigningKeys() *sigv4.Keys { return v.session.signingKeys }

// Identities returns up to limit identities of the given account and type, in ascending order of kms.IdentityKey, with
// keys greater than the parameter after.
func (v *View) Identities(account, kind, after string, limit int) []*Identity {
	v.readScope(func(ids IDs) fsm.ScopeID { return ids.IdentitiesOf(account, kind) })
	t, _ := v.tenants.Get(account)
	if t == nil {
		return nil
	}
	prefix := kms.IdentityKey(kind, "")
	return pageOf(t.iam.identities, prefix, after, limit)
}

// PrincipalIdentities returns up to limit of an account's identities other than groups, in ascending order of
// kms.IdentityKey, starting at the given key (inclusive). The root comes first because its key is "".
func (v *View) PrincipalIdentities(account, from string, limit int) (all []*Identity) {
	v.ReadUnguarded("a range of identities")
	t, _ := v.tenants.Get(account)
	if t == nil {
		return nil
	}
	t.iam.identities.Ascend(from, func(_ string, i *Identity) bool {
		if i.Type != kms.TypeGroup {
			all = append(all, i)
		}
		return len(all) < limit
	})
	return all
}

// pageOf returns up to limit values whose keys have the prefix and are greater than the parameter after.
func pageOf[V any](all ordered.Map[V], prefix, after string, limit int) (page []V) {
	all.Ascend(max(prefix, after), func(key string, value V) bool {
		if !strings.HasPrefix(key, prefix) || len(page) >= limit {
			return false
		}
		if key != after {
			page = append(page, value)
		}
		return true
	})
	return page
}

// Identity returns the account's identity with the given kms.IdentityKey. It returns ErrNotFound if there is none, or
// CodeUnavailable if the record cannot be decrypted.
func (v *View) Identity(account, key string) (*Identity, error) {
	if t, ok := v.tenants.Get(account); ok {
		if i, ok := t.iam.identities.Get(key); ok {
			v.read(fsm.KindIdentity, i.Record)
			return i, nil
		}
	}
	return nil, v.missingError(func() fsm.Ref { return v.IDs().Identity(account, key) })
}

// Credentials returns the access keys of an identity, sorted by access key id.
func (v *View) Credentials(account, identityID string) []*Credential {
	v.readScope(func(ids IDs) fsm.ScopeID { return ids.CredentialsOf(account, identityID) })
	t, _ := v.tenants.Get(account)
	if t == nil {
		return nil
	}
	all := pageOf(t.iam.credentials, identityID+"/", "", 100)
	for _, c := range all { // The first access key of a root is in no scope.
		v.read(fsm.KindCredential, c.Record)
	}
	return all
}

// AccessKey returns the access key with the given id. It returns ErrNotFound if there is none, or CodeUnavailable if
// the record cannot be decrypted.
func (v *View) AccessKey(accessKeyID string) (*Credential, error) {
	if c, ok := v.credentials.Get(accessKeyID); ok {
		v.read(fsm.KindCredential, c.Record)
		return c, nil
	}
	return nil, v.missingError(func() fsm.Ref { return v.IDs().Credential(accessKeyID) })
}

// ManagedPolicies returns up to limit managed policies of an account, in ascending order of lower-case name, with names
// greater than the parameter after.
func (v *View) ManagedPolicies(account, after string, limit int) []*ManagedPolicy {
	v.readScope(func(ids IDs) fsm.ScopeID { return ids.PoliciesOf(account) })
	t, _ := v.tenants.Get(account)
	if t == nil {
		return nil
	}
	return pageOf(t.iam.policies, "", after, limit)
}

// ManagedPolicy returns the account's managed policy with the given name. It returns ErrNotFound if there is none, or
// CodeUnavailable if the record cannot be decrypted.
func (v *View) ManagedPolicy(account, name string) (*ManagedPolicy, error) {
	if t, ok := v.tenants.Get(account); ok {
		if p, ok := t.iam.policies.Get(lower(name)); ok {
			v.read(fsm.KindManagedPolicy, p.Record)
			return p, nil
		}
	}
	return nil, v.missingError(func() fsm.Ref { return v.IDs().ManagedPolicy(account, name) })
}

// Providers returns the identity providers of the given account and type, sorted by name.
func (v *View) Providers(account, kind string) []*Provider {
	v.readScope(func(ids IDs) fsm.ScopeID { return ids.ProvidersOf(account) })
	t, _ := v.tenants.Get(account)
	if t == nil {
		return nil
	}
	return pageOf(t.iam.providers, providerKey(kind, ""), "", t.iam.providers.Len())
}

// Provider returns an identity provider. It returns ErrNotFound if there is none, or CodeUnavailable if the record
// cannot be decrypted.
func (v *View) Provider(account, kind, name string) (*Provider, error) {
	if t, ok := v.tenants.Get(account); ok {
		if p, ok := t.iam.providers.Get(providerKey(kind, name)); ok {
			v.read(fsm.KindProvider, p.Record)
			return p, nil
		}
	}
	return nil, v.missingError(func() fsm.Ref { return v.IDs().Provider(account, kind, name) })
}
