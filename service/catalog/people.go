package catalog

import (
	"crypto/x509"
	"errors"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/ordered"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// Identity is a root, user, group or role.
type Identity struct {
	kms.Identity
	Record   fsm.ID
	Revision uint64

	arn    string
	inline []inlinePolicy // sorted by name
	trust  *Document
	notice atomic.Uint32 // a Notice, or 0
}

// inlinePolicy has the ID by which decisions name the policy, so that all principals of an identity share that string.
type inlinePolicy struct {
	id string
	*Document
}

func (i *Identity) ref() auth.Ref {
	return auth.Ref{Kind: uint8(fsm.KindIdentity), ID: string(i.Record), Revision: i.Revision}
}

// MapsTag reports whether a role takes the session tag with the given key from a claim.
func (i *Identity) MapsTag(key string) bool {
	var names auth.Names
	_, mapped := names.Find(i.ClaimTags, key)
	return mapped
}

// CheckNewClaimTags refuses a claim tag that is not in old and has the key of a role tag. Live sessions would lose that
// tag, and escape every Deny that depends on it.
func CheckNewClaimTags(role *kms.Identity, old map[string]string) error {
	for key := range role.ClaimTags {
		_, had := new(auth.Names).Find(old, key)
		if _, tagged := new(auth.Names).Find(role.Tags, key); tagged && !had {
			return kms.Errorf(kms.CodeInvalidTag, "The role already has the tag %s, so it cannot also take that tag "+
				"from a token claim. Choose another tag key, or remove the role's tag.", key)
		}
	}
	return nil
}

// TrustPolicy returns the compiled trust policy of a role, or nil if the policy does not parse.
func (i *Identity) TrustPolicy() *policy.Document { return i.trust.Policy() }

// Credential is an access key. Its secret is wiped when the catalog is sealed.
type Credential struct {
	kms.Credential
	Record   fsm.ID
	Revision uint64
}

// ManagedPolicy is the catalog entry for a managed policy.
type ManagedPolicy struct {
	kms.ManagedPolicy
	Record   fsm.ID
	Revision uint64
	Default  *Document // the document of the default version
}

func (p *ManagedPolicy) ref() auth.Ref {
	return auth.Ref{Kind: uint8(fsm.KindManagedPolicy), ID: string(p.Record), Revision: p.Revision}
}

// Provider is an identity provider.
type Provider struct {
	kms.Provider
	Record   fsm.ID
	Revision uint64

	anchor *auth.Anchor // set only for a trust anchor whose certificates could be parsed
}

// iamEntries holds the identities, access keys, managed policies and identity providers of one account.
type iamEntries struct {
	identities  ordered.Map[*Identity]      // by kms.IdentityKey
	credentials ordered.Map[*Credential]    // by identity id and access key id
	policies    ordered.Map[*ManagedPolicy] // by lower-case name
	providers   ordered.Map[*Provider]      // by type and name
}

func newIAMEntries() *iamEntries {
	return &iamEntries{
		identities:  ordered.NewMap[*Identity](treeDegree),
		credentials: ordered.NewMap[*Credential](treeDegree),
		policies:    ordered.NewMap[*ManagedPolicy](treeDegree),
		providers:   ordered.NewMap[*Provider](treeDegree),
	}
}

func (p *iamEntries) copy() *iamEntries {
	return &iamEntries{identities: p.identities.Copy(), credentials: p.credentials.Copy(), policies: p.policies.Copy(),
		providers: p.providers.Copy()}
}

func credentialKey(c *kms.Credential) string { return c.Identity + "/" + c.AccessKeyID }

func providerKey(kind, name string) string { return kind + "/" + name }

func (b *builder) putIdentity(f *loadedRecord, body *kms.Identity) {
	p := b.account(body.Account).editIAM()
	if f.record.Deleted {
		p.identities.Delete(body.Key())
		return
	}
	i := &Identity{Identity: *body, Record: f.ref.ID, Revision: f.record.Revision, trust: TrustDocument(body)}
	i.arn = body.ARN(b.partition)
	for _, name := range slices.Sorted(maps.Keys(body.Inline)) {
		document := newDocument(policy.IdentityPolicy, body.Inline[name])
		i.inline = append(i.inline, inlinePolicy{i.arn + " " + name, document})
	}
	p.identities.Set(body.Key(), i)
}

func (b *builder) putCredential(f *loadedRecord, body *kms.Credential) {
	p := b.account(body.Account).editIAM()
	if f.record.Deleted {
		p.credentials.Delete(credentialKey(body))
		b.credentials.Delete(body.AccessKeyID)
		b.session.accessKeys.Delete(body.AccessKeyID)
		return
	}
	c := &Credential{Credential: *body, Record: f.ref.ID, Revision: f.record.Revision}
	p.credentials.Set(credentialKey(body), c)
	b.credentials.Set(body.AccessKeyID, c)
}

func (b *builder) putManagedPolicy(f *loadedRecord, body *kms.ManagedPolicy) {
	p := b.account(body.Account).editIAM()
	name := lower(body.Name)
	if f.record.Deleted {
		p.policies.Delete(name)
		return
	}
	p.policies.Set(name, &ManagedPolicy{ManagedPolicy: *body, Record: f.ref.ID, Revision: f.record.Revision,
		Default: newDocument(policy.IdentityPolicy, body.Document())})
}

func (b *builder) putProvider(f *loadedRecord, body *kms.Provider) {
	p := b.account(body.Account).editIAM()
	key := providerKey(body.Type, body.Name)
	if f.record.Deleted {
		p.providers.Delete(key)
		return
	}
	one := &Provider{Provider: *body, Record: f.ref.ID, Revision: f.record.Revision}
	if body.Type == kms.ProviderTrustAnchor {
		if pool, names := parseAuthorities(body.CA); pool != nil {
			one.anchor = &auth.Anchor{ARN: body.ARN(b.partition), Roots: pool, Names: names, Mappings: body.Mappings,
				Ref: auth.Ref{Kind: uint8(fsm.KindProvider), ID: string(f.ref.ID), Revision: f.record.Revision}}
		}
	}
	p.providers.Set(key, one)
}

// parseAuthorities parses PEM certificates and returns them as a pool, with the set of their raw subjects. It returns
// nil if a certificate is invalid or there are none.
func parseAuthorities(pems string) (*x509.CertPool, map[string]struct{}) {
	pool, names := x509.NewCertPool(), map[string]struct{}{}
	blocks, err := text.PEM([]byte(pems))
	if err != nil {
		return nil, nil
	}
	all, err := text.Certificates(blocks)
	if len(all) == 0 || errors.Is(err, text.ErrDamagedCertificate) {
		return nil, nil
	}
	for _, cert := range all {
		pool.AddCert(cert)
		names[string(cert.RawSubject)] = struct{}{}
	}
	return pool, names
}
