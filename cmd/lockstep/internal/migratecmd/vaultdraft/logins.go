package vaultdraft

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// Tuning is Vault's answer for sys/mounts/auth/PATH/tune, in which the server's defaults are filled in.
type Tuning struct {
	TTL       int    `json:"default_lease_ttl"`
	MaxTTL    int    `json:"max_lease_ttl"`
	TokenType string `json:"token_type"`
}

// LoginConfig is the part of a RoleConfig that says how long and how often credentials work. Times are in seconds.
type LoginConfig struct {
	TTL            int    `json:"token_ttl"`
	MaxTTL         int    `json:"token_max_ttl"`
	ExplicitMaxTTL int    `json:"token_explicit_max_ttl"`
	Period         int    `json:"token_period"`
	Uses           int    `json:"token_num_uses"`
	TokenType      string `json:"token_type"`
	BindsAddress   bool   `json:"token_strictly_bind_ip"`

	RoleID        string `json:"role_id"` // from role/NAME/role-id
	NeedsSecretID *bool  `json:"bind_secret_id"`
	SecretIDTTL   int    `json:"secret_id_ttl"`
	SecretIDUses  int    `json:"secret_id_num_uses"`

	RoleType    string `json:"role_type"`
	ClockLeeway int    `json:"clock_skew_leeway"`
}

const (
	unknownTTL    = 3600 // stands for the default of a mount whose tuning could not be read
	defaultLeeway = 60   // Vault's
	maxLeeway     = 3600 // the cluster's

	maxUnnamedKeys = 16 // how many keys without an id the cluster tries for one token
)

// appRoles is the engine of the paths below an auth method of the type approle.
const appRoles Engine = appRole

var appRoleEngine = engine{
	actions: []string{"iam:GetRole", "iam:*SecretID*"},
	guarded: routeTable{{"read", "role/+/role-id"}, {"list", "role/+/secret-id/"},
		{"update", "role/+/secret-id role/+/custom-secret-id role/+/secret-id/lookup role/+/secret-id-accessor/lookup"},
		{"update delete", "role/+/secret-id/destroy role/+/secret-id-accessor/destroy"}},
	missing: routeTable{{"create read update delete", "role/+"}, {"list", "role role/"},
		{"read update delete", "role/+/+"}, {"update", "tidy/secret-id"}},
}

func (d *Draft) appRoleMounts() (all []Mount) {
	for _, m := range d.Methods {
		if m.HasSecretIDs() {
			all = append(all, Mount{Path: "auth/" + m.Path, Engine: appRoles})
		}
	}
	return all
}

// HasSecretIDs reports whether the method is AppRole.
func (m *Method) HasSecretIDs() bool { return m.Type == appRole }

// HasCertificates reports whether the method takes client certificates.
func (m *Method) HasCertificates() bool { return m.Type == cert }

// Description returns the description of a drafted role, by which later runs recognize it. It ends in '#' and a hash of
// Vault's role and its policies, so that they also notice a change there.
func (d *Draft) Description(m *Method, r *Role) string {
	h := sha256.New()
	config := r.Config
	config.ClaimMappings, config.AliasSource = nil, "" // They matter only to templates, and older drafts lack them.
	_ = json.NewEncoder(h).Encode(config)              // The configuration was decoded from JSON.
	for _, p := range d.Policies {
		if slices.Contains(slices.Concat(r.Config.Policies, r.Config.OldPolicies), p.Name) ||
			p.Name == "default" && !r.Config.NoDefault {
			fmt.Fprintf(h, "%q %q", p.Name, p.source)
			if strings.Contains(p.source, aliasTemplates+m.Accessor+".") {
				fmt.Fprintf(h, "%q %q", r.Config.ClaimMappings, r.Config.AliasSource)
			}
		}
	}
	return fmt.Sprintf("%s%s/%s #%.6x", d.DescriptionPrefix(), identityName(m.Path), identityName(r.Name), h.Sum(nil))
}

// DescriptionPrefix returns what the descriptions of all roles from this Vault begin with.
func (d *Draft) DescriptionPrefix() string {
	return "From Vault (" + identityName(d.Source) + "): auth/"
}

// NameHere returns the name that a role gets in the cluster.
func (d *Draft) NameHere(m *Method, r *Role) string { return identityName(d.rolePrefix(m) + r.Name) }

func appRoleTrust(m *Method, r *Role) *Document {
	s := Statement{Effect: "Allow", Action: []string{kms.OpAssumeRoleWithWebIdentity.Action},
		Principal: map[string]string{"Federated": "auth/" + m.Path}}
	if blocks := r.Config.SecretIDCIDRs; len(blocks) > 0 {
		s.Condition = map[string]map[string][]string{"IpAddress": {"aws:SourceIp": blocks}}
	}
	return newDocument([]Statement{s})
}

// shortest returns the lowest of some limits, of which 0 is none.
func shortest(limits ...int) (lowest int) {
	for _, limit := range limits {
		if limit > 0 {
			lowest = min(limit, cmp.Or(lowest, math.MaxInt32))
		}
	}
	return lowest
}

// hasBatchTokens reports whether a role's tokens are of the type that cannot be renewed.
func (r *Role) hasBatchTokens(m *Method) bool {
	ofMount, isDefault := strings.CutPrefix(cmp.Or(m.Tuning.TokenType, "default-service"), "default-")
	if own := r.Config.TokenType; isDefault && (own == "batch" || own == "service") {
		return own == "batch"
	}
	return ofMount == "batch"
}

// logins returns the settings under which a role's credentials last as they do in Vault.
func (r *Role) logins(m *Method) kms.RoleLogins {
	c := r.Config
	l := kms.RoleLogins{RoleID: c.RoleID, SecretIDUses: c.SecretIDUses, TokenUses: c.Uses,
		TokenMaxTTL: shortest(m.Tuning.MaxTTL, c.MaxTTL, c.ExplicitMaxTTL)}
	l.TokenTTL = shortest(cmp.Or(c.Period, c.TTL, m.Tuning.TTL, unknownTTL), l.TokenMaxTTL)
	if r.hasBatchTokens(m) {
		l.TokenMaxTTL = 0
	} else if c.Period > 0 {
		l.TokenPeriodic = true
		l.TokenMaxTTL = shortest(c.ExplicitMaxTTL)
	}
	if c.SecretIDTTL > 0 {
		l.SecretIDTTL = shortest(c.SecretIDTTL, m.Tuning.MaxTTL)
	}
	if m.Type != appRole && m.Type != cert {
		l.AnyAZP = c.RoleType != oidc
		l.ClockLeeway = min(max(cmp.Or(c.ClockLeeway, defaultLeeway), 1), maxLeeway)
	}
	return l
}

// loginCommand returns the command that gives a role its settings for logins, and remarks on what they cannot say.
func (r *Role) loginCommand(m *Method, name string) string {
	l := r.logins(m)
	if leeway := r.Config.ClockLeeway; leeway != 0 && leeway != l.ClockLeeway {
		review(&r.Review, "Its clock_skew_leeway is %ds in Lockstep.", l.ClockLeeway)
	}
	if r.Config.RoleType == oidc {
		review(&r.Review, "Vault browser sign-in is not supported: people use 'lockstep login'. The role also "+
			"accepts an ID token without a browser.")
	}
	command := "  lockstep role update " + text.ShellWord(name)
	add := func(isSet bool, flag string, value ...any) {
		if isSet {
			command += " \\\n    " + strings.TrimSpace("--"+flag+" "+fmt.Sprint(value...))
		}
	}
	addTime := func(flag string, n int) { add(n > 0, flag, time.Duration(n)*time.Second) }
	add(l.RoleID != "", "role-id", text.ShellWord(l.RoleID))
	addTime("secret-id-ttl", l.SecretIDTTL)
	add(l.SecretIDUses > 0, "secret-id-uses", l.SecretIDUses)
	addTime("token-ttl", l.TokenTTL)
	addTime("token-max-ttl", l.TokenMaxTTL)
	add(l.TokenPeriodic, "token-periodic")
	add(l.TokenUses > 0, "token-uses", l.TokenUses)
	add(l.AnyAZP, "any-azp")
	addTime("clock-leeway", l.ClockLeeway)
	return command
}

func (m *Method) hasIssuerWithoutHTTPS() bool {
	url := cmp.Or(m.Config.BoundIssuer, m.Config.DiscoveryURL)
	return url != "" && !strings.HasPrefix(url, "https://")
}

// reviewKeys remarks on an issuer whose keys the cluster does not find where Vault does.
func (m *Method) reviewKeys() {
	switch c := m.Config; {
	case c.DiscoveryURL == "" && c.JWKSURL == "":
	case m.hasIssuerWithoutHTTPS():
		review(&m.Review, "Its issuer is not an HTTPS URL, so its keys come from a file. When they change, run "+
			"'lockstep oidc-provider update --jwks-file'.")
	case c.JWKSURL != "":
		review(&m.Review, "Its keys are found at the issuer's /.well-known/openid-configuration, not at jwks_url. If "+
			"the issuer has none, run 'lockstep oidc-provider update --jwks-file'.")
	}
}

// publicKeyOf returns the key of a public key or certificate in PEM, or nil.
func publicKeyOf(key string) any {
	block, _ := pem.Decode([]byte(key))
	if block == nil {
		return nil
	}
	if c, err := x509.ParseCertificate(block.Bytes); err == nil {
		return c.PublicKey
	}
	public, _ := x509.ParsePKIXPublicKey(block.Bytes)
	return public
}

// jwkSet converts keys in PEM. It returns "" if there are none, or the cluster could not use them all.
func jwkSet(keys []string) string {
	var set jose.JSONWebKeySet
	for _, key := range keys {
		set.Keys = append(set.Keys, jose.JSONWebKey{Key: publicKeyOf(key)})
	}
	document, err := json.Marshal(set)
	if err != nil || len(keys) == 0 || len(keys) > maxUnnamedKeys {
		return ""
	}
	return string(document)
}

var rsaAlgorithms = []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"}

// algorithmsOf returns the algorithms that the cluster takes with a key in PEM, or with any key if there is none.
func algorithmsOf(key string) []string {
	switch public := publicKeyOf(key).(type) {
	case *rsa.PublicKey:
		return rsaAlgorithms
	case *ecdsa.PublicKey:
		return []string{fmt.Sprint("ES", min(public.Params().BitSize, 512))}
	case ed25519.PublicKey:
		return []string{"EdDSA"}
	}
	return append([]string{"ES256", "ES384", "ES512", "EdDSA"}, rsaAlgorithms...)
}

// reviewAlgorithms remarks on a list of algorithms that refuses a signature by one of the issuer's keys.
func (m *Method) reviewAlgorithms() {
	listed, keys := m.Config.Algorithms, m.Config.PublicKeys
	if len(keys) == 0 {
		keys = []string{""}
	}
	isRefused := func(algorithm string) bool { return len(listed) > 0 && !slices.Contains(listed, algorithm) }
	for _, key := range keys {
		if slices.ContainsFunc(algorithmsOf(key), isRefused) {
			review(&m.Review, "jwt_supported_algs (%s) does not apply in Lockstep. Every key of the issuer is "+
				"accepted, restricted only by its alg in the JWK Set.", strings.Join(listed, ", "))
		}
	}
}
