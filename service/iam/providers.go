package iam

import (
	"cmp"
	"errors"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/oidc"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/validate"
)

const (
	typeOIDCProvider = "AWS::IAM::OIDCProvider"
	typeTrustAnchor  = "AWS::RolesAnywhere::TrustAnchor"

	maxAnchorPEM = 32 << 10
	// A trust anchor may have two CA certificates per subject: the current certificate and its replacement.
	maxCertsPerSubject = 2
)

func (d Doors) providerHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpCreateOIDCProvider] = gate.Write(nil, createOIDC, replayProvider, gate.AuditResponse(providerAudit))
	all[kms.OpGetOIDCProvider] = gate.Read(nil, getProvider(kms.ProviderOIDC))
	all[kms.OpUpdateOIDCProvider] = gate.Write(checkUpdateOIDC, updateOIDC, replayProvider)
	all[kms.OpListOIDCProviders] = gate.Read(nil, listOIDC)
	all[kms.OpDeleteOIDCProvider] = gate.Write(nil, deleteProvider(kms.ProviderOIDC), replayProviderEmpty)
	all[kms.OpAddClientIDToOIDCProvider] = gate.Write(nil, addClientID, replayProviderEmpty)
	all[kms.OpRemoveClientIDFromOIDCProvider] = gate.Write(nil, removeClientID, replayProviderEmpty)
	all[kms.OpUpdateOIDCThumbprint] = gate.Write(nil, updateThumbprint, replayProviderEmpty)
	all[kms.OpTagOIDCProvider] = gate.Write(nil, tagProvider, replayProviderEmpty)
	all[kms.OpUntagOIDCProvider] = gate.Write(nil, untagProvider, replayProviderEmpty)
	all[kms.OpCreateTrustAnchor] = gate.Write(nil, createAnchor, replayProvider, gate.AuditResponse(trustAnchorAudit))
	all[kms.OpGetTrustAnchor] = gate.Read(nil, getProvider(kms.ProviderTrustAnchor))
	all[kms.OpUpdateTrustAnchor] = gate.Write(checkUpdateAnchor, updateAnchor, replayProvider)
	all[kms.OpListTrustAnchors] = gate.Read(nil, d.listAnchors)
	all[kms.OpDeleteTrustAnchor] = gate.Write(nil, deleteProvider(kms.ProviderTrustAnchor), replayProviderEmpty)
}

// providerName returns the name of a provider, given its ARN, its name or its issuer's URL.
func providerName(r *gate.Request, kind, given string) string {
	if kind == kms.ProviderOIDC && strings.HasPrefix(given, "https://") {
		return issuerName(given)
	}
	one := kms.Provider{Account: r.Scope.Account, Type: kind}
	return strings.TrimPrefix(given, one.ARN(r.Partition))
}

// authorizeProvider looks up an identity provider, and checks that the caller may perform the request's operation on
// it.
func authorizeProvider(r *gate.Request, kind, given string) (*catalog.Provider, error) {
	none := kms.Provider{Account: r.Scope.Account, Type: kind, Name: providerName(r, kind, given)}
	p, err := r.View.Provider(none.Account, kind, none.Name)
	if err != nil && !errors.Is(err, catalog.ErrNotFound) {
		return nil, err
	}
	arn, f := none.ARN(r.Partition), gate.Facts{}
	if err == nil {
		f.Tags = p.Tags
		r.NoteResource(arn, providerType(kind))
	}
	if denied := allowIdentity(r, arn, f); denied != nil {
		return nil, denied
	}
	return p, gate.NotFound(err, "There is no %s %s.", kind, kms.Printable(none.Name))
}

func providerType(kind string) string {
	if kind == kms.ProviderOIDC {
		return typeOIDCProvider
	}
	return typeTrustAnchor
}

// providerAnswer builds the response that carries a provider.
func providerAnswer(r *gate.Request, p *kms.Provider) any {
	if p.Type == kms.ProviderOIDC {
		return &kms.OIDCProviderAnswer{Provider: oidcEntry(r, p)}
	}
	return &kms.TrustAnchorAnswer{TrustAnchor: anchorEntry(r, p), Warnings: missingRoleWarnings(r, p)}
}

// missingRoleWarnings returns a warning for each nonexistent role in a trust anchor's mappings. The role may be created
// later, or its name may be misspelled.
func missingRoleWarnings(r *gate.Request, p *kms.Provider) (warnings []string) {
	for _, m := range p.Mappings {
		_, err := r.View.Identity(p.Account, kms.IdentityKey(kms.TypeRole, m.Role))
		text := "There is no role " + m.Role + ": the client certificates that are mapped to it are refused."
		if errors.Is(err, catalog.ErrNotFound) && !slices.Contains(warnings, text) {
			warnings = append(warnings, text)
		}
	}
	return warnings
}

func oidcEntry(r *gate.Request, p *kms.Provider) kms.OIDCProviderEntry {
	return kms.OIDCProviderEntry{ARN: p.ARN(r.Partition), URL: p.URL, ClientIDList: p.Audiences, CACertificate: p.CA, JWKS: p.Keys, CreatedAt: kms.Time(p.Created),
		ThumbprintList: p.Thumbprints, Tags: p.Tags, HasClientSecret: len(p.ClientSecret) > 0, Scope: p.Scope}
}

func anchorEntry(r *gate.Request, p *kms.Provider) kms.TrustAnchorEntry {
	return kms.TrustAnchorEntry{Name: p.Name, ARN: p.ARN(r.Partition), Certificate: p.CA, Mappings: p.Mappings, CreatedAt: kms.Time(p.Created)}
}

// newProvider returns the change that creates a provider. It fails if the provider exists or the account has reached
// its limit.
func newProvider(r *gate.Request, p *kms.Provider) (*gate.Change, error) {
	p.Schema, p.Account, p.Created = 1, r.Scope.Account, r.LogNow()
	arn := p.ARN(r.Partition)
	if err := allowCreate(r, arn, p.Tags); err != nil {
		return nil, err
	}
	r.NoteResource(arn, providerType(p.Type))
	ids := r.View.IDs()
	ref, scope := ids.Provider(p.Account, p.Type, p.Name), ids.ProvidersOf(p.Account)
	c := &gate.Change{Event: "provider.created"}
	_, err := r.View.Provider(p.Account, p.Type, p.Name)
	if err := gate.RequireAbsent(err, "The %s %s already exists.", p.Type, p.Name); err != nil {
		return nil, err
	}
	if err := r.RequireBelow(scope, limits.Providers, "The account"); err != nil {
		return nil, err
	}
	c.Answer = providerAnswer(r, p)
	return c, c.Put(r, ref, p, scope)
}

// replayProvider and replayProviderEmpty respond to a retried change. The first returns the provider, and the second
// returns an empty response.
var (
	replayProvider      = gate.Replay(replayedProviderRecord, providerAnswer)
	replayProviderEmpty = gate.Replay(replayedProviderRecord, gate.EmptyResponse)
)

func replayedProviderRecord(r *gate.Request, rs *gate.Records) (*kms.Provider, error) {
	p, err := gate.Record[kms.Provider](rs, fsm.KindProvider)
	if err != nil {
		return nil, err
	}
	r.NoteResource(p.ARN(r.Partition), providerType(p.Type))
	f := gate.Facts{Tags: p.Tags}
	if r.Op.Created { // The provider had no tags when the original request was authorized.
		f.Tags = nil
	}
	return p, allowIdentity(r, p.ARN(r.Partition), f)
}

func getProvider(kind string) func(*gate.Request, *kms.ProviderRequest) (any, error) {
	return func(r *gate.Request, q *kms.ProviderRequest) (any, error) {
		p, err := authorizeProvider(r, kind, q.Provider)
		if err != nil {
			return nil, err
		}
		return providerAnswer(r, &p.Provider), nil
	}
}

func deleteProvider(kind string) func(*gate.Request, *kms.ProviderRequest) (*gate.Change, error) {
	return func(r *gate.Request, q *kms.ProviderRequest) (*gate.Change, error) {
		p, err := authorizeProvider(r, kind, q.Provider)
		if err != nil {
			return nil, err
		}
		arn := p.ARN(r.Partition)
		if origin := r.Principal.Origin; origin != nil && origin.Issuer == arn {
			return nil, kms.Errorf(kms.CodeDeleteConflict, "Your own session comes from %s, and deleting it would end "+
				"that session. Use other credentials. To change it and keep its sessions, run 'lockstep %s update'.",
				kms.Printable(p.Name), kind)
		}

		c := &gate.Change{Event: "provider.deleted", Answer: &kms.Empty{}}
		if err := endSessions(r, c, &kms.Suspension{Account: p.Account, Issuer: arn}, ""); err != nil {
			return nil, err
		}
		last := p.Provider
		last.ClientSecret = nil // The tombstone keeps this body.
		return c, c.Delete(r, fsm.Ref{Kind: fsm.KindProvider, ID: p.Record}, &last)
	}
}

// oidcProvider converts p to the type that package oidc uses.
func oidcProvider(p *kms.Provider) *oidc.Provider {
	return &oidc.Provider{Owner: p.Account, Issuer: p.URL, Audiences: p.Audiences, CA: p.CA, Keys: p.Keys}
}

func checkOIDC(r *gate.Request, p *kms.Provider) error {
	if err := oidcProvider(p).Check(r.OIDC().AllowsLoopbackHTTP()); err != nil {
		return kms.Errorf(kms.CodeValidation, "%s", err.Error())
	}
	return nil
}

// issuerName returns the name of an issuer, which is its URL without the scheme.
func issuerName(url string) string {
	_, name, found := strings.Cut(url, "://")
	if !found {
		return url
	}
	return name
}

// parseIssuer validates the request fields that identify the issuer and say how its keys are obtained.
func parseIssuer(r *gate.Request, m *validate.Field, _ reflect.Value) error {
	q := r.Call.Request.(*kms.CreateOIDCProviderRequest)
	r.Note("url", kms.Printable(q.URL))
	if err := checkOIDC(r, &kms.Provider{URL: q.URL, Audiences: q.ClientIDList, CA: q.CACertificate,
		Keys: q.JWKS}); err != nil {
		return err
	}
	if err := validateCABundle(q.CACertificate); err != nil {
		return err
	}
	return checkSignInSettings(r, q.ClientSecret, q.Scope)
}

// These patterns follow RFC 6749, A.2 and A.4. A comma is no part of any known scope, but a likely slip.
var (
	clientSecretPattern = regexp.MustCompile(`^[ -~]*$`)
	scopePattern        = regexp.MustCompile(`^[ !#-+\--\[\]-~]*$`)
)

const maxSignInSetting = 1024

// checkSignInSettings validates a client secret and a scope, and notes them in the audit record without the secret.
func checkSignInSettings(r *gate.Request, secret kms.SensitiveString, scope string) error {
	if len(secret) > maxSignInSetting || !clientSecretPattern.MatchString(string(secret)) {
		return kms.Errorf(kms.CodeValidation, "A client secret must be one line of at most %d ASCII characters.",
			maxSignInSetting)
	}
	if len(scope) > maxSignInSetting || !scopePattern.MatchString(scope) {
		return kms.Errorf(kms.CodeValidation, "Scopes must be separated by spaces and can total at most %d ASCII "+
			"characters. Commas, quotes and backslashes are not allowed.", maxSignInSetting)
	}
	r.NoteTrue("hasClientSecret", secret != "")
	r.Note("scope", scope)
	return nil
}

// validateCABundle rejects a new bundle of CA certificates that contains a damaged certificate, which would otherwise
// be skipped silently.
func validateCABundle(pems string) error {
	if _, err := text.StrictPEM([]byte(pems)); err != nil {
		return kms.Errorf(kms.CodeValidation, "The bundle of CA certificates %v.", err)
	}
	return nil
}

func createOIDC(r *gate.Request, q *kms.CreateOIDCProviderRequest) (*gate.Change, error) {
	return newProvider(r, &kms.Provider{Type: kms.ProviderOIDC, Name: issuerName(q.URL), URL: q.URL, Audiences: q.ClientIDList, CA: q.CACertificate, Keys: q.JWKS,
		Thumbprints: q.ThumbprintList, Tags: q.Tags, ClientSecret: kms.Sensitive(q.ClientSecret), Scope: q.Scope})
}

func listOIDC(r *gate.Request, _ *kms.Empty) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	answer := &kms.ListOIDCProvidersAnswer{Providers: []kms.OIDCProviderEntry{}}
	for _, p := range r.View.Providers(r.Scope.Account, kms.ProviderOIDC) {
		answer.Providers = append(answer.Providers, oidcEntry(r, &p.Provider))
	}
	return answer, nil
}

// editProvider applies edit to a provider atomically, so that a concurrent login is checked against either the old or
// the new provider.
func editProvider(r *gate.Request, kind, given string, edit func(*kms.Provider) error) (*gate.Change, error) {
	old, err := authorizeProvider(r, kind, given)
	if err != nil {
		return nil, err
	}
	p := old.Provider
	if err := edit(&p); err != nil {
		return nil, err
	}
	c := &gate.Change{Event: "provider.changed", Answer: providerAnswer(r, &p)}
	return c, c.Put(r, fsm.Ref{Kind: fsm.KindProvider, ID: old.Record}, &p, r.View.IDs().ProvidersOf(p.Account))
}

// editOIDC is like editProvider, for OIDC operations that have an empty response.
func editOIDC(r *gate.Request, given string, edit func(*kms.Provider) error) (*gate.Change, error) {
	c, err := editProvider(r, kms.ProviderOIDC, given, edit)
	if err != nil {
		return nil, err
	}
	c.Answer = &kms.Empty{}
	return c, nil
}

func checkUpdateOIDC(r *gate.Request, q *kms.UpdateOIDCProviderRequest) error {
	if q.CACertificate == nil && q.JWKS == nil && q.ClientSecret == nil && q.Scope == nil {
		return kms.Errorf(kms.CodeValidation,
			"There is nothing to change: specify ca_certificate, jwks, client_secret or scope.")
	}
	r.NoteTrue("replacesCACertificate", q.CACertificate != nil)
	r.NoteTrue("replacesJWKS", q.JWKS != nil)
	r.NoteTrue("replacesClientSecret", q.ClientSecret != nil)
	r.NoteTrue("replacesScope", q.Scope != nil)
	return checkSignInSettings(r, *cmp.Or(q.ClientSecret, new(kms.SensitiveString)), *cmp.Or(q.Scope, new(string)))
}

// allowReplace checks that the caller may delete provider p and create it again with the same tags. Updating a provider
// requires both permissions, because an update can change whom the account trusts just as a replacement can.
func allowReplace(r *gate.Request, p *kms.Provider, remove, create *kms.Operation) error {
	arn := p.ARN(r.Partition)
	err := r.Allow(&auth.Query{Action: remove.Action, Resource: arn, ResourceAccount: p.Account}, gate.Facts{Tags: p.Tags})
	if err != nil {
		return err
	}
	return r.Allow(&auth.Query{Action: create.Action, Resource: arn, ResourceAccount: p.Account},
		gate.Facts{Message: &kms.CreateOIDCProviderRequest{Tags: p.Tags}})
}

func updateOIDC(r *gate.Request, q *kms.UpdateOIDCProviderRequest) (*gate.Change, error) {
	return editProvider(r, kms.ProviderOIDC, q.Provider, func(p *kms.Provider) error {
		if err := allowReplace(r, p, kms.OpDeleteOIDCProvider, kms.OpCreateOIDCProvider); err != nil {
			return err
		}
		if q.CACertificate != nil {
			p.CA = *q.CACertificate
			if err := validateCABundle(p.CA); err != nil {
				return err
			}
		}
		if q.JWKS != nil {
			p.Keys = *q.JWKS
		}
		if q.ClientSecret != nil {
			p.ClientSecret = kms.Sensitive(*q.ClientSecret)
		}
		p.Scope = *cmp.Or(q.Scope, &p.Scope)
		return checkOIDC(r, p)
	})
}

func addClientID(r *gate.Request, q *kms.ClientIDRequest) (*gate.Change, error) {
	return editOIDC(r, q.Provider, func(p *kms.Provider) error {
		if !slices.Contains(p.Audiences, q.ClientID) {
			p.Audiences = append(slices.Clone(p.Audiences), q.ClientID)
		}
		return checkOIDC(r, p)
	})
}

func removeClientID(r *gate.Request, q *kms.ClientIDRequest) (*gate.Change, error) {
	return editOIDC(r, q.Provider, func(p *kms.Provider) error {
		p.Audiences = slices.DeleteFunc(slices.Clone(p.Audiences), func(id string) bool { return id == q.ClientID })
		return checkOIDC(r, p)
	})
}

func updateThumbprint(r *gate.Request, q *kms.UpdateThumbprintRequest) (*gate.Change, error) {
	return editOIDC(r, q.Provider, func(p *kms.Provider) error {
		p.Thumbprints = q.ThumbprintList
		return nil
	})
}

func tagProvider(r *gate.Request, q *kms.TagProviderRequest) (*gate.Change, error) {
	return editOIDC(r, q.Provider, func(p *kms.Provider) error { return setTags(&p.Tags, q.Tags) })
}

func untagProvider(r *gate.Request, q *kms.UntagProviderRequest) (*gate.Change, error) {
	return editOIDC(r, q.Provider, func(p *kms.Provider) error {
		dropTags(&p.Tags, q.TagKeys)
		return nil
	})
}

// parseMappings validates the mappings from certificates to roles, and adds them to the audit record.
func parseMappings(r *gate.Request, m *validate.Field, v reflect.Value) error {
	all := v.Interface().([]kms.CertificateMapping)
	if err := m.Shape.CheckLength(m.Name, len(all)); err != nil {
		return err
	}
	for _, m := range all {
		if err := role.nameShape.CheckText("role", m.Role); err != nil {
			return err
		}
		asked := 0
		for _, pattern := range []string{m.CommonName, m.Unit, m.DNSName, m.URI, m.Email} {
			if pattern != "" {
				asked++
			}
			if err := validate.Named("MappingText").CheckText("mappings", pattern); err != nil {
				return err
			}
		}
		if asked == 0 {
			return kms.Errorf(kms.CodeValidation,
				"A mapping must select certificates by common_name, organizational_unit, dns_name, uri or email.")
		}
	}
	noteMappings(r, all)
	return nil
}

func checkUpdateAnchor(r *gate.Request, q *kms.UpdateTrustAnchorRequest) error {
	if q.Certificate == "" && len(q.Mappings) == 0 {
		return kms.Errorf(kms.CodeValidation, "There is nothing to change: specify certificate or mappings.")
	}
	r.NoteTrue("replacesCertificate", q.Certificate != "")
	return nil
}

func updateAnchor(r *gate.Request, q *kms.UpdateTrustAnchorRequest) (*gate.Change, error) {
	return editProvider(r, kms.ProviderTrustAnchor, q.Provider, func(p *kms.Provider) error {
		if err := allowReplace(r, p, kms.OpDeleteTrustAnchor, kms.OpCreateTrustAnchor); err != nil {
			return err
		}
		if q.Certificate != "" {
			p.CA = q.Certificate
		}
		if len(q.Mappings) > 0 {
			p.Mappings = q.Mappings
		}
		return nil
	})
}

func noteMappings(r *gate.Request, all []kms.CertificateMapping) {
	entries := make([]audit.Pair, len(all))
	for i, m := range all {
		entries[i] = audit.Members("", audit.Texts("role", m.Role, "commonName", m.CommonName, "organizationalUnit", m.Unit, "dnsName", m.DNSName, "uri", m.URI, "email", m.Email)...)
	}
	r.NoteEntries("mappings", entries)
}

// parseCACertificates checks that pems holds one or more CA certificates in PEM format (RFC 7468).
func parseCACertificates(_ *gate.Request, _, pems string) error {
	bad := kms.Errorf(kms.CodeValidation, "A trust anchor must have one or more CA certificates in PEM format, with "+
		"at most %d per subject and %d bytes in total.", maxCertsPerSubject, maxAnchorPEM)
	if len(pems) > maxAnchorPEM {
		return bad
	}
	blocks, err := text.PEM([]byte(pems))
	if err != nil {
		return bad
	}
	all, err := text.Certificates(blocks)
	if err != nil {
		return bad
	}
	seen := map[string]int{}
	for _, cert := range all {
		if !cert.IsCA || !cert.BasicConstraintsValid || seen[string(cert.RawSubject)] == maxCertsPerSubject {
			return bad
		}
		seen[string(cert.RawSubject)]++
	}
	return validateCABundle(pems)
}

func createAnchor(r *gate.Request, q *kms.CreateTrustAnchorRequest) (*gate.Change, error) {
	return newProvider(r, &kms.Provider{Type: kms.ProviderTrustAnchor, Name: q.Name, CA: q.Certificate, Mappings: q.Mappings})
}

func (d Doors) listAnchors(r *gate.Request, _ *kms.Empty) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	answer := &kms.ListTrustAnchorsAnswer{TrustAnchors: []kms.TrustAnchorEntry{},
		ClientCertificates: d.ClientCertificates}
	for _, p := range r.View.Providers(r.Scope.Account, kms.ProviderTrustAnchor) {
		answer.TrustAnchors = append(answer.TrustAnchors, anchorEntry(r, &p.Provider))
	}
	return answer, nil
}
