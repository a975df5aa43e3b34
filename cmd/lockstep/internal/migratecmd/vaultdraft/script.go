package vaultdraft

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/internal/text"
)

const scriptHead = `#!/bin/sh
# A draft of Vault's policies and roles for this cluster. Read it before you
# run it, especially the lines marked REVIEW. It replaces no policy or role, but
# it does replace auth mounts of the same names: see 'lockstep auth-mount list'.
#
# Vault uses only the most specific path among all policies of a token, but
# Lockstep policies are additive. Each role therefore gets one combined draft.
# A policy vault-NAME assumes that a token has no other policy: two together can
# allow more than in Vault. All these permissions apply only to the Vault API,
# and only in the region that you migrated to.
#
# Templates become claim tags. A login fails if such a claim is
# missing, or contains a slash or wildcard.
#
# Every Lockstep token can hash, create a child token, and read mount settings.
# There is no cubbyhole, response wrapping, or export, import or trim of keys.
set -u
`

const scriptStart = `
failed=0
squeeze() { tr -d ' \t\r\n\\'; }
# has FIELD TEXT compares a field of $provider with a text, apart from spaces.
has() {
  value=$(printf '%s\n' "$provider" | sed -n "s/^    \"$1\": \"//p" |
    sed 's/",*$//; s/\\[nrt]//g' | squeeze)
  [ "$value" = "$(printf %s "$2" | squeeze)" ]
}
# trust ISSUER AUDIENCE [FLAG FILE] trusts an issuer for one more audience.
trust() {
  issuer=$1 name=${1#*://} audience=$2 keys= ca=
  shift 2
  if ! provider=$(lockstep oidc-provider get "$name" -o json 2>/dev/null); then
    lockstep oidc-provider create "$issuer" --client-id "$audience" "$@"
    return
  fi
  case ${1-} in
  --jwks-file) keys=$(cat -- "$2") || return ;;
  --ca-file) ca=$(cat) ;;
  esac
  # An issuer has one set of keys, and whoever holds those would get the role.
  if has url "$issuer" && has jwks "$keys" && has ca_certificate "$ca"; then
    lockstep oidc-provider add-client-id "$name" "$audience"
  else
    echo "The account trusts $name with another URL, other keys or another CA." >&2
    echo "If these are two issuers, move this mount into another account." >&2
    return 1
  fi
}
`

// issuerMark stands for an issuer that Vault does not know. The script replaces it with the value of a variable.
const issuerMark = "@ISSUER@"

// script is a shell script in the making.
type script struct{ variables, body strings.Builder }

func (s *script) printf(format string, args ...any) { fmt.Fprintf(&s.body, format, args...) }

// comment writes a line of comment. Its text comes from Vault, and must not start a new line.
func (s *script) comment(line string) {
	s.printf("# %s\n", text.EscapeInvisible([]byte(strings.Join(strings.Fields(line), " "))))
}

func (s *script) section(title string, reviews []string) {
	s.printf("\n")
	s.comment(title)
	for _, line := range reviews {
		s.comment("REVIEW: " + line)
	}
}

var (
	notInName   = regexp.MustCompile(`[^\w+=,.@-]`)
	notInSymbol = regexp.MustCompile(`\W`)
)

// identityName returns a name that IAM takes. Names that had to change stay different from each other.
func identityName(name string) string {
	if plain := notInName.ReplaceAllString(name, "-"); plain != name {
		return fmt.Sprintf("%s-%.3x", plain, sha256.Sum256([]byte(name)))
	}
	return name
}

func policyName(name string) string { return identityName("vault-" + name) }

// hereDocument returns the lines of a policy for <<'END'. No line of indented JSON is that word.
func hereDocument(d *Document) string {
	lines, _ := json.MarshalIndent(d, "", "  ") // A Document has only strings.
	return string(lines) + "\nEND\n"
}

// Script drafts the policies and roles, and returns the script that creates all equivalents.
func (d *Draft) Script() string {
	var s script
	if d.Review != nil {
		s.section("All policies and roles", d.Review)
	}
	for i := range d.Policies {
		d.writePolicy(&s, &d.Policies[i])
	}
	for _, m := range d.Methods {
		d.writeMethod(&s, m)
	}
	return scriptHead + s.variables.String() + scriptStart + s.body.String() + "\nexit $failed\n"
}

// WithFlags makes every lockstep command of a script end with flags, so that it goes to the cluster that it was drafted
// for. The flags are quoted for a shell, and each follows a blank.
func WithFlags(script, flags string) string {
	if flags == "" {
		return script
	}
	return strings.Replace(script, scriptHead, scriptHead+`lockstep() { command lockstep "$@"`+flags+"; }\n", 1)
}

// rolePrefix returns what goes before the names of a method's roles. Roles of an account share one set of names, so a
// method needs a prefix if another has a role of the same name.
func (d *Draft) rolePrefix(m *Method) string {
	for _, other := range d.Methods {
		if other == m {
			continue
		}
		for _, r := range other.Roles {
			if slices.ContainsFunc(m.Roles, func(own *Role) bool { return strings.EqualFold(own.Name, r.Name) }) {
				return identityName(m.Path) + "-"
			}
		}
	}
	return ""
}

// issuer is the issuer of a method's tokens.
type issuer struct {
	word   string // its URL as a word of the script
	name   string // its name in policies
	flags  string // for 'oidc-provider create'
	input  string // the here document that the flags refer to
	filter string // the command that turns a trust policy's issuerMark into the name, if needed
}

func issuerName(url string) string {
	_, name, _ := strings.Cut(url, "://")
	return cmp.Or(name, url)
}

// optionalKeys explains the variable for a key file, and requires it only for an issuer that cannot be discovered. Its
// arguments are the variable, the issuer as a word, and the remedy.
const optionalKeys = `# Nodes fetch the issuer's signing keys. Set %[1]s to a JWK Set file
# only if they cannot: logins then fail when the keys rotate (weekly on EKS).
case %[2]s in
https://kubernetes.default | https://kubernetes.default[.:/]*) false ;;
https://*) ;;
*) false ;;
esac || : "${%[1]s:?%[3]s}"
`

// defaultAudience is a comment and not a remark, because changed remarks would invalidate the IDs given to --accept.
const defaultAudience = `# Roles without an audience accept every client ID of the provider. This script
# adds the issuer URL, the usual audience of default pod tokens. Managed clusters
# often use another: add it with 'lockstep oidc-provider add-client-id'. Default
# tokens last up to a year, so move pods to short-lived projected tokens with
# their own audience, and then remove the client ID of the default tokens.
`

// findIssuer returns a method's issuer. For what Vault does not know, it makes the script ask for a variable.
func (s *script) findIssuer(m *Method) issuer {
	suffix := strings.ToUpper(notInSymbol.ReplaceAllString(identityName(m.Path), "_"))
	ask := func(variable, remedy string) string {
		fmt.Fprintf(&s.variables, ": \"${%s_%s:?%s}\"\n", variable, suffix, remedy)
		return fmt.Sprintf(`"$%s_%s"`, variable, suffix)
	}
	askIssuer, askKeys := "set it to the iss claim of the tokens", "set it to a file with the JWK Set of the issuer"
	if m.Type == kubernetes {
		askIssuer = "set it to the issuer in: kubectl get --raw /.well-known/openid-configuration"
		askKeys = "set it to a file with the output of: kubectl get --raw /openid/v1/jwks"
	}
	c := m.Config
	url := cmp.Or(c.BoundIssuer, c.DiscoveryURL)
	i := issuer{word: text.ShellWord(url), name: issuerName(url)}
	if url == "" {
		i = issuer{word: ask("ISSUER", askIssuer), name: issuerMark,
			filter: fmt.Sprintf(`sed "s|%s|${ISSUER_%s#*://}|g"`, issuerMark, suffix)}
	}
	if m.Type == kubernetes && slices.ContainsFunc(m.Roles, func(r *Role) bool { return len(r.audiences(m)) == 0 }) {
		s.variables.WriteString(defaultAudience)
	}
	noKeyURL := c.DiscoveryURL == "" && c.JWKSURL == ""
	if set := jwkSet(c.PublicKeys); set != "" {
		i.flags, i.input = ` --jwks-file "${JWKS_`+suffix+`:--}" <<'END'`, set+"\nEND\n"
	} else if noKeyURL && len(c.PublicKeys) > 0 || m.hasIssuerWithoutHTTPS() {
		i.flags = " --jwks-file " + ask("JWKS", askKeys)
	} else if noKeyURL {
		fmt.Fprintf(&s.variables, optionalKeys, "JWKS_"+suffix, i.word, askKeys)
		i.flags = fmt.Sprintf(` ${JWKS_%[1]s:+--jwks-file "$JWKS_%[1]s"}`, suffix)
	} else if ca := authorities(c.DiscoveryCA); ca != "" {
		i.flags, i.input = " --ca-file - <<'END'", ca+"END\n"
	}
	return i
}

func (d *Draft) writeMethod(s *script, m *Method) {
	switch m.Type {
	case appRole:
	case cert:
		if m.MayRevoke || slices.ContainsFunc(m.Roles, func(r *Role) bool { return r.Config.OCSP }) {
			review(&m.Review, "Revoked certificates work in Lockstep, since neither revocation lists nor "+
				"OCSP are read.")
		}
	case kubernetes:
		if len(m.Roles) > 0 { // Vault has Kubernetes review the token of every login.
			review(&m.Review, "Tokens are checked by their signature, so a token stays valid until it expires, even "+
				"if its pod is gone. Tokens that never expire, from Secrets, are refused.")
		}
	case jwt, oidc:
		m.reviewKeys()
		m.reviewAlgorithms()
	default:
		review(&m.Review, "The type %s has no equivalent.", m.Type)
	}
	s.section(fmt.Sprintf("auth/%s (%s)", m.Path, m.Type), m.Review)
	if len(m.Roles) == 0 {
		return
	}
	prefix := d.rolePrefix(m)
	var i issuer
	s.printf("lockstep auth-mount put %s", text.ShellWord(m.Path))
	if m.Type != appRole && m.Type != cert {
		i = s.findIssuer(m)
		s.printf(" --issuer %s", i.word)
	}
	if prefix != "" {
		s.printf(" --role-prefix %s", prefix)
	}
	if m.Config.DefaultRole != "" {
		s.printf(" --default-role %s", text.ShellWord(m.Config.DefaultRole))
	}
	s.printf(" || failed=1\n")
	for _, r := range m.Roles {
		d.draftRole(m, r, identityName(prefix+r.Name), i)
		s.section(fmt.Sprintf("Role %s of auth/%s", r.Name, m.Path), r.Review)
		s.printf("%s", r.Commands)
	}
}

func claimTagFlags(claims map[string]string) (flags string) {
	for _, key := range slices.Sorted(maps.Keys(claims)) {
		flags += " --claim-tag " + text.ShellWord(key+"="+claims[key])
	}
	return flags
}

func (d *Draft) draftRole(m *Method, r *Role, name string, i issuer) {
	r.Policies = slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.Config.Policies, r.Config.OldPolicies))))
	if obstacle := r.obstacle(m); obstacle != "" {
		review(&r.Review, "The role is skipped, because %s.", obstacle)
		return
	}
	if m.Type != appRole && m.Type != cert {
		if open := policy.OpenTrust(compact(d.webTrust(m, r, i.name))); open != nil {
			review(&r.Review, "The role is skipped, because Lockstep would refuse it. %s", open[0])
			return
		}
	}
	if r.Config.NamespaceSelector != "" {
		review(&r.Review, "The namespaces that it selects by their labels are left out.")
	}
	if claim := r.Config.GroupsClaim; claim != "" { // No condition tells an empty list from a missing one.
		review(&r.Review, "The role ALSO accepts tokens without its groups_claim %s.", claim)
	}
	// Each command depends on the one before, so that no right goes to another identity that has the name already.
	var s script
	session := ""
	if ttl := time.Duration(r.Config.TTL) * time.Second; ttl > time.Hour {
		session = fmt.Sprintf(" --max-session %dm", int(min(ttl, 12*time.Hour).Minutes()))
	}
	r.method = m
	attach := d.grantCommands(r, "role", name)
	session += claimTagFlags(r.ClaimTags)
	last := ""
	create := fmt.Sprintf("lockstep role create %s%s --description %s --trust -", text.ShellWord(name), session,
		text.ShellWord(d.Description(m, r)))
	switch {
	case m.Type == appRole:
		s.printf("%s <<'END' &&\n%s", create, hereDocument(appRoleTrust(m, r)))
	case m.Type == cert:
		last = " &&\n  lockstep trust-anchor create " + name + " --ca-file -"
		own := r.anchor(name)
		for _, mapping := range own.Mappings {
			last += " --map " + text.ShellWord(mapFlag(mapping))
		}
		for _, method := range d.Methods {
			for _, other := range method.Roles {
				if method.Type == cert && other.obstacle(method) == "" {
					r.reviewShadows(own, other.anchor(d.NameHere(method, other)))
				}
			}
		}
		last += " <<'END'"
		s.printf("%s <<'END' &&\n%s", create, hereDocument(certificateTrust))
	default:
		audiences := []string{i.word}
		if own := r.audiences(m); len(own) > 0 {
			audiences = nil
			for _, audience := range own {
				audiences = append(audiences, text.ShellWord(audience))
			}
		}
		for _, audience := range audiences {
			s.printf("trust %s %s%s &&\n%s", i.word, audience, i.flags, i.input)
		}
		if trust := hereDocument(d.webTrust(m, r, i.name)); i.filter == "" {
			s.printf("%s <<'END' &&\n%s", create, trust)
		} else {
			s.printf("%s <<'END' | %s &&\n%s", i.filter, create, trust)
		}
	}
	s.printf("%s &&\n", r.loginCommand(m, name))
	s.printf("%s%s || failed=1\n", strings.Join(attach, " &&\n"), last)
	if m.Type == cert {
		s.printf("%sEND\n", authorities(r.Config.Certificate))
	}
	r.Commands = s.body.String()
}
