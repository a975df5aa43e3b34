package vaultdraft

import (
	"cmp"
	"encoding/pem"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/text"
)

// The types of auth methods that have an equivalent.
const (
	kubernetes = "kubernetes"
	jwt        = "jwt"
	oidc       = "oidc"
	appRole    = "approle"
	cert       = "cert"
)

// RoleFolder returns the folder in which a type of auth method keeps its roles, or "" if it has no equivalent.
func RoleFolder(methodType string) string {
	return map[string]string{kubernetes: "role", jwt: "role", oidc: "role", appRole: "role", cert: "certs"}[methodType]
}

// Method is an auth method of Vault's with its roles.
type Method struct {
	Path   string       `json:"path"` // below auth/
	Type   string       `json:"type"`
	Config MethodConfig `json:"-"`
	Tuning Tuning       `json:"-"`
	Roles  []*Role      `json:"roles,omitempty"`
	Review []string     `json:"review,omitempty"`

	Accessor  string `json:"-"` // its name in policy templates
	MayRevoke bool   `json:"-"` // It has revocation lists, or they could not be listed.
}

// MethodConfig is Vault's answer for auth/PATH/config.
type MethodConfig struct {
	BoundIssuer  string `json:"bound_issuer"`
	DiscoveryURL string `json:"oidc_discovery_url"`
	DiscoveryCA  string `json:"oidc_discovery_ca_pem"`
	JWKSURL      string `json:"jwks_url"`
	ClientID     string `json:"oidc_client_id"`
	DefaultRole  string `json:"default_role"`

	Algorithms []string `json:"jwt_supported_algs"`
	PublicKeys []string `json:"jwt_validation_pubkeys"`
}

// Role is a role of Vault's and its equivalent.
type Role struct {
	Name     string     `json:"name"`
	Config   RoleConfig `json:"-"`
	Policies []string   `json:"policies,omitempty"` // the names in Vault
	Commands string     `json:"draft,omitempty"`    // the role's part of the script; empty if it is left out
	Review   []string   `json:"review,omitempty"`

	ClaimTags map[string]string `json:"claim_tags,omitempty"` // the claims that its policies' templates use, by tag key
	method    *Method
	documents []*Document
}

// RoleConfig is Vault's answer for a role of any type.
type RoleConfig struct {
	LoginConfig
	Policies      []string `json:"token_policies"`
	OldPolicies   []string `json:"policies"`
	NoDefault     bool     `json:"token_no_default_policy"`
	TokenCIDRs    []any    `json:"token_bound_cidrs"`
	SecretIDCIDRs []string `json:"secret_id_bound_cidrs"`

	ServiceAccounts   []string `json:"bound_service_account_names"`
	Namespaces        []string `json:"bound_service_account_namespaces"`
	NamespaceSelector string   `json:"bound_service_account_namespace_selector"`
	Audience          string   `json:"audience"`

	Audiences  []string       `json:"bound_audiences"`
	Subject    string         `json:"bound_subject"`
	Claims     map[string]any `json:"bound_claims"`
	ClaimsType string         `json:"bound_claims_type"`

	UserClaim     string `json:"user_claim"`
	UserIsPointer bool   `json:"user_claim_json_pointer"`
	GroupsClaim   string `json:"groups_claim"`

	ClaimMappings map[string]string `json:"claim_mappings,omitempty"`
	AliasSource   string            `json:"alias_name_source,omitempty"`

	Certificate string   `json:"certificate"`
	CommonNames []string `json:"allowed_common_names"`
	Units       []string `json:"allowed_organizational_units"`
	DNSNames    []string `json:"allowed_dns_sans"`
	URIs        []string `json:"allowed_uri_sans"`
	Emails      []string `json:"allowed_email_sans"`
	AnyNames    []string `json:"allowed_names"`
	Extensions  []string `json:"required_extensions"`
	OCSP        bool     `json:"ocsp_enabled"`
}

// obstacle returns the restriction of a role that the draft cannot express, or "".
func (r *Role) obstacle(m *Method) string {
	switch c := r.Config; {
	case m.Type == appRole && c.RoleID == "":
		return "its role ID could not be read"
	case c.NeedsSecretID != nil && !*c.NeedsSecretID:
		return "it has no secret ID requirement, and Lockstep requires a secret ID for every AppRole login"
	case len(c.TokenCIDRs) > 0 || c.BindsAddress:
		return "it is bound to addresses. Create the role manually, with a Deny on aws:SourceIp"
	case m.Type == kubernetes && len(c.Namespaces) == 0:
		return "it selects namespaces by their labels, which tokens do not have"
	case m.Type == kubernetes && len(c.ServiceAccounts) == 0:
		return "it names no service account"
	case len(c.AnyNames)+len(c.Extensions) > 0:
		return "it has allowed_names or required_extensions"
	case m.Type == cert && authorities(c.Certificate) == "":
		return "its certificate is not that of a CA"
	case m.Type == cert && len(r.anchor(r.Name).Mappings) > maxMappings:
		return "it allows too many combinations of names"
	case (m.Type == jwt || m.Type == oidc) && len(r.audiences(m)) == 0:
		return "it names no audience, which Lockstep requires in every token"
	}
	for _, claim := range slices.Sorted(maps.Keys(r.Config.Claims)) {
		if claimValues(r.Config.Claims[claim]) == nil {
			return "its claim " + claim + " is bound to something other than text"
		}
	}
	return ""
}

// audiences returns the audiences that the role's tokens may have. For Kubernetes, none means the default one.
func (r *Role) audiences(m *Method) []string {
	if one := cmp.Or(r.Config.Audience, m.Config.ClientID); len(r.Config.Audiences) == 0 && one != "" {
		return []string{one}
	}
	return r.Config.Audiences
}

// claimValues returns the values that a claim is bound to, or nil unless all are strings.
func claimValues(bound any) (values []string) {
	list, isList := bound.([]any)
	if !isList {
		list = []any{bound}
	}
	for _, v := range list {
		text, ok := v.(string)
		if !ok {
			return nil
		}
		values = append(values, text)
	}
	return values
}

var (
	globs   = strings.NewReplacer("?", "${?}", "$", "${$}")
	pointer = strings.NewReplacer("~1", "/", "~0", "~")
)

// webTrust returns the trust policy for tokens of an issuer, which is given without its scheme.
func (d *Draft) webTrust(m *Method, r *Role, issuer string) *Document {
	c, like := r.Config, map[string][]string{}
	add := func(claim string, escape *strings.Replacer, values ...string) {
		for _, v := range values {
			like[issuer+":"+claim] = append(like[issuer+":"+claim], escape.Replace(v))
		}
	}
	for _, namespace := range c.Namespaces {
		for _, name := range c.ServiceAccounts {
			add("sub", globs, "system:serviceaccount:"+namespace+":"+name)
		}
	}
	for claim, bound := range c.Claims {
		if path, isPointer := strings.CutPrefix(claim, "/"); isPointer {
			claim = pointer.Replace(path)
		}
		escape := literals
		if c.ClaimsType == "glob" {
			escape = globs
		}
		if claim == "aud" {
			claim = "oaud" // The key aud has only the audience that the provider accepted.
		}
		add(claim, escape, claimValues(bound)...)
	}
	// Each operator must hold by itself, whereas the values below one key are alternatives.
	equals := map[string][]string{}
	for _, audience := range r.audiences(m) {
		equals[issuer+":oaud"] = append(equals[issuer+":oaud"], literals.Replace(audience))
	}
	if c.Subject != "" {
		equals[issuer+":sub"] = []string{literals.Replace(c.Subject)}
	}
	condition := map[string]map[string][]string{anyLike: like, "ForAnyValue:StringEquals": equals}
	user := c.UserClaim
	if path, ok := strings.CutPrefix(user, "/"); ok && c.UserIsPointer {
		user = pointer.Replace(path)
	}
	if !slices.Contains([]string{"", "sub", "iss", "aud"}, user) { // Every token needs these three here.
		condition["Null"] = map[string][]string{issuer + ":" + user: {"false"}}
	}
	maps.DeleteFunc(condition, func(_ string, keys map[string][]string) bool { return len(keys) == 0 })
	return newDocument([]Statement{{Effect: "Allow", Action: []string{"sts:AssumeRoleWithWebIdentity"},
		Principal: map[string]string{"Federated": d.arn("iam", "", "oidc-provider/"+issuer)}, Condition: condition}})
}

var certificateTrust = newDocument([]Statement{{Effect: "Allow", Action: []string{"sts:AssumeRole"},
	Principal: map[string]string{"Service": "rolesanywhere.amazonaws.com"}}})

// authorities returns the CA certificates among some PEM blocks, and nothing else of the text.
func authorities(blocks string) (all string) {
	readable, _ := text.Certificates([]byte(blocks))
	for _, c := range readable {
		if c.IsCA {
			all += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw}))
		}
	}
	return all
}
