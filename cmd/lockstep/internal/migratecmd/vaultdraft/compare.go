package vaultdraft

import (
	"cmp"
	"crypto/fips140"
	"crypto/x509"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/lockstep-kms/lockstep/kms"
)

// Installed is what the cluster has for one of Vault's roles.
type Installed struct {
	Mount     kms.AuthMountEntry
	Role      kms.IdentityEntry
	Policies  []string // the documents of the role's managed policies
	Inline    []string // those of its inline policies
	Providers []kms.OIDCProviderEntry
	Anchors   []kms.TrustAnchorEntry
}

// Compare returns the parts of a role that differ from its draft, and the values that it compared for them.
// Call it after Script.
func (d *Draft) Compare(m *Method, r *Role, here Installed) (parts []string, values []any) {
	need := func(isSame bool, part string, compared ...any) {
		if !isSame {
			review(&parts, "%s", part)
			values = append(values, compared)
		}
	}
	trust := certificateTrust
	switch m.Type {
	case appRole:
		trust = appRoleTrust(m, r)
	case cert:
		want, mappings := r.anchor(here.Role.Name), []kms.CertificateMapping{}
		for _, a := range here.Anchors {
			for _, mapping := range a.Mappings {
				if strings.EqualFold(mapping.Role, want.Name) {
					mappings = append(mappings, mapping)
					need(a.Name == want.Name && authorities(a.Certificate) == want.Certificate, "trust anchor", want, a)
				} else {
					need(a.Name != want.Name, "trust anchor", a)
				}
			}
		}
		need(slices.Equal(mappings, want.Mappings), "trust anchor", want, mappings)
		r.reviewShadows(want, here.Anchors...)
	default:
		url := cmp.Or(m.Config.BoundIssuer, m.Config.DiscoveryURL, here.Mount.Issuer)
		trust = d.webTrust(m, r, issuerName(url))
		need(here.Mount.Issuer == url, "issuer of the auth mount", url, here.Mount.Issuer)
		need(slices.ContainsFunc(here.Providers, func(p kms.OIDCProviderEntry) bool {
			isMissing := func(audience string) bool { return !slices.Contains(p.ClientIDList, audience) }
			return p.URL == url && !slices.ContainsFunc(r.audiences(m), isMissing) && m.hasKeysOf(p)
		}), "OIDC provider (issuer, audiences or keys)", m.Config, r.audiences(m), here.Providers)
	}
	need(SameDocuments([]*Document{trust}, here.Role.AssumeRolePolicyDocument), "trust policy",
		trust, here.Role.AssumeRolePolicyDocument)
	need(SameDocuments(r.documents, here.Policies...) && here.Inline == nil, "policies",
		r.documents, here.Policies, here.Inline)
	fields := differingFields(r.logins(m), *cmp.Or(here.Role.Logins, &kms.RoleLogins{}))
	need(fields == "", "login settings ("+fields+")", r.logins(m), here.Role.Logins)
	need(maps.Equal(here.Role.ClaimTags, r.ClaimTags), "claim tags", r.ClaimTags, here.Role.ClaimTags)
	need(here.Role.PermissionsBoundary == "", "permissions boundary", here.Role.PermissionsBoundary)
	need(!here.Role.Suspended, "suspension")
	return parts, values
}

// differingFields lists the JSON names of the settings that differ.
func differingFields(a, b kms.RoleLogins) string {
	var names []string
	for i, field := range reflect.VisibleFields(reflect.TypeOf(a)) {
		if !reflect.ValueOf(a).Field(i).Equal(reflect.ValueOf(b).Field(i)) {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// SameDocuments reports whether some policies equal their drafts, apart from order and layout.
func SameDocuments(drafts []*Document, policies ...string) bool {
	want, got := map[string]bool{}, map[string]bool{}
	for _, d := range drafts {
		want[canonical(d)] = true
	}
	for _, p := range policies {
		got[canonical(json.RawMessage(p))] = true
	}
	return maps.Equal(want, got)
}

// hasKeysOf reports whether a provider verifies tokens with the method's keys, as far as Vault knows them.
func (m *Method) hasKeysOf(p kms.OIDCProviderEntry) bool {
	if m.Config.DiscoveryURL != "" && !m.hasIssuerWithoutHTTPS() {
		return p.JWKS == "" && authorities(p.CACertificate) == authorities(m.Config.DiscoveryCA)
	}
	var set jose.JSONWebKeySet
	// An unreadable set matches no keys. The library takes SHA-1 thumbprints, which fips140=only would panic at.
	fips140.WithoutEnforcement(func() { _ = json.Unmarshal([]byte(p.JWKS), &set) })
	want, got := map[string]bool{}, map[string]bool{}
	for _, k := range set.Keys {
		der, _ := x509.MarshalPKIXPublicKey(k.Key)
		got[string(der)] = true
	}
	for _, key := range m.Config.PublicKeys {
		der, err := x509.MarshalPKIXPublicKey(publicKeyOf(key))
		if err != nil {
			return false
		}
		want[string(der)] = true
	}
	return len(want) == 0 || maps.Equal(want, got)
}
