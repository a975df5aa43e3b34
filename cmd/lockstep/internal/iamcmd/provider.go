package iamcmd

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) oidcProvider() *cobra.Command {
	return cli.Group("oidc-provider", "Trust the tokens of OpenID Connect issuers",
		`A provider is a token issuer, such as a Kubernetes cluster or a CI system. To
exchange a token for a role session, run
'lockstep assume-role --web-identity-token-file'. The role's trust policy must
specify the issuer. PROVIDER is the provider's ARN, or its URL without
"https://".`,
		a.oidcCreate(), a.oidcGet(), a.oidcList(), a.oidcUpdate(), a.oidcDelete(),
		a.clientIDCommand("add-client-id", "Accept another audience in an issuer's tokens", " is accepted by ",
			cli.NewEmptyOperation(kms.OpAddClientIDToOIDCProvider,
				(*client.Client).AddClientIDToOpenIDConnectProvider)),
		a.clientIDCommand("remove-client-id", "Stop accepting an audience in an issuer's tokens",
			" is not accepted by ",
			cli.NewEmptyOperation(kms.OpRemoveClientIDFromOIDCProvider,
				(*client.Client).RemoveClientIDFromOpenIDConnectProvider)),
		a.oidcThumbprints(), a.oidcTag(), a.oidcUntag())
}

func describeOIDC(w io.Writer, answer *kms.OIDCProviderAnswer) {
	p := &answer.Provider
	cli.Pairs(w, "ARN", p.ARN, "URL", p.URL, "CLIENT IDS", cli.JoinWords(p.ClientIDList), "OWN CA",
		p.CACertificate != "", "OWN KEYS", p.JWKS != "", "CREATED", p.CreatedAt)
	cli.NonZeroPairs(w, "THUMBPRINTS", cli.JoinWords(p.ThumbprintList), "TAGS", cli.FormatContext(p.Tags),
		"CLIENT SECRET", p.HasClientSecret, "SCOPES", p.Scope)
}

// signInFlags holds the flags for the console's sign-in at an issuer.
type signInFlags struct {
	secretFile string
	scopes     []string
}

func (s *signInFlags) define(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.secretFile, "client-secret-file", "",
		"`file` with the OIDC client secret for the web console, or - for standard input; an empty value means no "+
			"secret")
	cmd.Flags().StringSliceVar(&s.scopes, "scope", nil, "`scopes` that the web console requests in addition to "+
		"openid (default: email, profile and groups, if the issuer supports them)")
}

func (s *signInFlags) scope() string { return strings.Join(s.scopes, " ") }

// readClientSecret returns the secret in a file, or "" if no file is named. On a terminal, "-" asks without an echo.
func (a commands) readClientSecret(file string) (kms.SensitiveString, error) {
	if file == "" {
		return "", nil
	}
	read := func() ([]byte, error) { return a.ReadText(file) }
	if terminal, _ := a.In.(*os.File); file == "-" && a.CanAsk() {
		read = func() ([]byte, error) { return a.AskHiddenLine(terminal, "Client secret") }
	}
	content, err := read()
	if err != nil {
		return "", err
	}
	defer clear(content)
	switch secret := bytes.TrimSpace(content); {
	case len(secret) == 0:
		return "", errors.New("the client secret is empty: to use no secret, specify --client-secret-file=")
	case secret[0] == '{' && json.Valid(secret):
		return "", errors.New("the client secret file is JSON: provide only the value of its client_secret field")
	default:
		return kms.SensitiveString(secret), nil
	}
}

func (a commands) oidcCreate() *cobra.Command {
	r := &kms.CreateOIDCProviderRequest{}
	var ca, keys string
	cmd := &cobra.Command{Use: "create URL", Short: "Trust an issuer",
		Example: `  lockstep oidc-provider create https://token.actions.example --client-id lockstep
  lockstep oidc-provider create https://k8s.internal --client-id lockstep --ca-file ca.pem
  lockstep oidc-provider create https://offline.internal --client-id lockstep --jwks-file jwks.json
  lockstep oidc-provider create https://id.example.com --client-id ui --client-secret-file - --tag lockstep:console=ui`}
	f := cmd.Flags()
	f.StringArrayVar(&r.ClientIDList, "client-id", nil, "audience that tokens must have, repeatable")
	f.StringVar(&ca, "ca-file", "",
		"PEM file of the CA that signed the issuer's TLS certificate (default: the nodes' system CAs)")
	f.StringVar(&keys, "jwks-file", "", "JWK Set file, only for an issuer that is unreachable from the nodes or is "+
		"not an https URL; these keys do not follow the issuer's rotations")
	f.StringArrayVar(&r.ThumbprintList, "thumbprint", nil, "SHA-1 certificate thumbprint, which Lockstep stores but "+
		"does not check; repeatable")
	cli.TagVar(cmd, &r.Tags)
	var signIn signInFlags
	signIn.define(cmd)
	_ = cmd.MarkFlagRequired("client-id")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpCreateOIDCProvider,
		(*client.Client).CreateOpenIDConnectProvider), r, func(args []string) (err error) {
		r.URL, r.Scope = args[0], signIn.scope()
		if r.ClientSecret, err = a.readClientSecret(signIn.secretFile); err != nil {
			return err
		}
		if r.CACertificate, err = a.readOptionalFile(ca); err != nil {
			return err
		}
		r.JWKS, err = a.readOptionalFile(keys)
		return err
	}, describeOIDC)
}

// readOptionalFile returns the contents of file, or "" if no file is named.
func (a commands) readOptionalFile(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	b, err := a.ReadPEM(file) // A file without PEM blocks, such as a JWK Set or a token, is read as plain text.
	return string(b), err
}

func (a commands) oidcGet() *cobra.Command {
	r := &kms.ProviderRequest{}
	cmd := &cobra.Command{Use: "get PROVIDER", Short: "Describe a trusted issuer", Example: "  lockstep oidc-provider get token.actions.example -o json"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpGetOIDCProvider, (*client.Client).GetOpenIDConnectProvider),
		r, cli.ArgsInto(&r.Provider), describeOIDC)
}

func (a commands) oidcList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the trusted issuers", Example: "  lockstep oidc-provider list"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpListOIDCProviders,
		cli.NoRequest((*client.Client).ListOpenIDConnectProviders)), &kms.Empty{}, cli.ArgsInto(),
		func(w io.Writer, answer *kms.ListOIDCProvidersAnswer) {
			cli.Row(w, "URL", "CLIENT IDS", "ARN")
			cli.Spare(w, "ARN")
			for _, p := range answer.Providers {
				cli.Row(w, p.URL, cli.JoinWords(p.ClientIDList), p.ARN)
			}
		})
}

func (a commands) oidcUpdate() *cobra.Command {
	r := &kms.UpdateOIDCProviderRequest{}
	var ca, keys string
	cmd := &cobra.Command{Use: "update PROVIDER", Short: "Replace an issuer's keys, CA, client secret or scopes",
		Long: `Replaces the settings you specify, without interrupting logins. To rotate the
issuer's keys, keep the old and new keys in one file until the last token signed
with an old key has expired. An update counts as replacing the provider, so you
also need permission to delete and create the provider.`,
		Example: `  lockstep oidc-provider update offline.internal --jwks-file jwks.json
  lockstep oidc-provider update k8s.internal --ca-file ca.pem
  lockstep oidc-provider update offline.internal --jwks-file=
  lockstep oidc-provider update id.example.com --client-secret-file secret.txt --scope email,profile`}
	cmd.Flags().StringVar(&ca, "ca-file", "",
		"PEM file of the CA that signed the issuer's TLS certificate; if empty, Lockstep uses the nodes' system CAs")
	cmd.Flags().StringVar(&keys, "jwks-file", "",
		"JWK Set file, for an issuer that the nodes cannot reach; if empty, the nodes fetch the keys from the issuer")
	var signIn signInFlags
	signIn.define(cmd)
	cmd.MarkFlagsOneRequired("ca-file", "jwks-file", "client-secret-file", "scope")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpUpdateOIDCProvider,
		(*client.Client).UpdateOpenIDConnectProvider), r, func(args []string) (err error) {
		r.Provider = args[0]
		if cmd.Flags().Changed("scope") {
			r.Scope = new(signIn.scope())
		}
		if cmd.Flags().Changed("client-secret-file") {
			r.ClientSecret = new(kms.SensitiveString)
			if *r.ClientSecret, err = a.readClientSecret(signIn.secretFile); err != nil {
				return err
			}
		}
		if r.CACertificate, err = a.readFlagFile(cmd, "ca-file", ca); err != nil {
			return err
		}
		r.JWKS, err = a.readFlagFile(cmd, "jwks-file", keys)
		return err
	}, describeOIDC)
}

// readFlagFile returns the contents of the file that a flag names, or nil if the flag was not given.
func (a commands) readFlagFile(cmd *cobra.Command, flag, file string) (*string, error) {
	if !cmd.Flags().Changed(flag) {
		return nil, nil
	}
	text, err := a.readOptionalFile(file)
	return &text, err
}

func (a commands) oidcDelete() *cobra.Command {
	r := &kms.ProviderRequest{}
	cmd := &cobra.Command{Use: "delete PROVIDER", Short: "Stop trusting an issuer",
		Long: `Stops accepting the issuer's tokens, and ends every session and token that came
from them, even if you create the provider again. To change a provider and keep
its sessions, use 'lockstep oidc-provider update'. You cannot delete the provider
that your own session came from.`,
		Example: "  lockstep oidc-provider delete token.actions.example --wait all"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpDeleteOIDCProvider,
		(*client.Client).DeleteOpenIDConnectProvider), r, cli.ArgsInto(&r.Provider),
		cli.PrintSentence(func() string { return r.Provider + " is deleted." }))
}

func (a commands) clientIDCommand(use, short, is string,
	m cli.Operation[kms.ClientIDRequest, kms.Empty]) *cobra.Command {
	r := &kms.ClientIDRequest{}
	cmd := &cobra.Command{Use: use + " PROVIDER CLIENT-ID", Short: short, Example: "  lockstep oidc-provider " + use + " token.actions.example lockstep"}
	return cli.Command(a.App, cmd, m, r, cli.ArgsInto(&r.Provider, &r.ClientID), cli.PrintSentence(func() string {
		return r.ClientID + is + r.Provider + "."
	}))
}

func (a commands) oidcThumbprints() *cobra.Command {
	r := &kms.UpdateThumbprintRequest{}
	cmd := &cobra.Command{Use: "set-thumbprints PROVIDER THUMBPRINT...", Short: "Replace an issuer's stored thumbprints", Args: cli.AtLeast("PROVIDER", "THUMBPRINT"),
		Long: "Replaces an issuer's thumbprints. Lockstep stores them for other tools to compare, and does not " +
			"use them to verify the issuer's certificate.",
		Example: "  lockstep oidc-provider set-thumbprints token.actions.example 990f4193972f2becf12ddeda5237f9c952f20d9e"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpUpdateOIDCThumbprint,
		(*client.Client).UpdateOpenIDConnectProviderThumbprint), r, func(args []string) error {
		r.Provider, r.ThumbprintList = args[0], args[1:]
		return nil
	}, cli.PrintSentence(func() string { return r.Provider + " has these thumbprints." }))
}

func (a commands) oidcTag() *cobra.Command {
	r := &kms.TagProviderRequest{}
	cmd := &cobra.Command{Use: "tag PROVIDER TAG=VALUE...", Short: "Set tags of an issuer", Args: cli.AtLeast("PROVIDER", "TAG=VALUE"),
		Example: "  lockstep oidc-provider tag token.actions.example team=payments"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpTagOIDCProvider,
		(*client.Client).TagOpenIDConnectProvider), r, func(args []string) (err error) {
		r.Provider = args[0]
		r.Tags, err = cli.ParseTags(args[1:])
		return err
	}, cli.PrintSentence(func() string { return r.Provider + " is tagged." }))
}

func (a commands) oidcUntag() *cobra.Command {
	r := &kms.UntagProviderRequest{}
	cmd := &cobra.Command{Use: "untag PROVIDER TAG...", Short: "Remove tags from an issuer", Args: cli.AtLeast("PROVIDER", "TAG"),
		Example: "  lockstep oidc-provider untag token.actions.example team"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpUntagOIDCProvider,
		(*client.Client).UntagOpenIDConnectProvider), r, func(args []string) error {
		r.Provider, r.TagKeys = args[0], args[1:]
		return nil
	}, cli.PrintSentence(func() string { return r.Provider + " does not have these tags." }))
}

func (a commands) trustAnchor() *cobra.Command {
	return cli.Group("trust-anchor", "Trust the client certificates of certificate authorities",
		`A trust anchor is a certificate authority with mappings from certificates to
roles. A client with a certificate from that authority gets the role of the
first mapping that matches. The argument PROVIDER is the trust anchor's ARN or
name.`,
		a.anchorCreate(), a.anchorGet(), a.anchorList(), a.anchorUpdate(), a.anchorDelete())
}

func describeAnchor(w io.Writer, answer *kms.TrustAnchorAnswer) {
	t := &answer.TrustAnchor
	cli.Pairs(w, "NAME", t.Name, "ARN", t.ARN, "CREATED", t.CreatedAt)
	for i := range t.Mappings {
		cli.Row(w, "MAPPING", mappingText(&t.Mappings[i]))
	}
	for _, text := range answer.Warnings {
		cli.Row(w, "WARNING", cli.Advice(w, text))
	}
}

func (a commands) anchorCreate() *cobra.Command {
	r := &kms.CreateTrustAnchorRequest{}
	var ca string
	var mappings []string
	cmd := &cobra.Command{Use: "create NAME", Short: "Trust a certificate authority",
		Long: `Trusts the client certificates issued by a certificate authority. Each --map
flag maps matching certificates to a role. A mapping has role=ROLE and at least
one condition: cn=, ou=, dns=, uri= or email=. All conditions must match, and *
stands for any characters. The first matching mapping wins. Quote a condition
that contains a comma: 'role=shop,"cn=Doe, Ann"'.`,
		Example: `  lockstep trust-anchor create office --ca-file ca.pem --map role=shop,cn=shop-*
  lockstep trust-anchor create mesh --ca-file ca.pem --map role=shop,uri=spiffe://example/shop --map role=other,ou=others`}
	f := cmd.Flags()
	f.StringVar(&ca, "ca-file", "", "PEM file of the authority's certificates")
	f.StringArrayVar(&mappings, "map", nil, "role=ROLE,cn=...,ou=...,dns=...,uri=...,email=..., repeatable")
	_ = cmd.MarkFlagRequired("ca-file")
	_ = cmd.MarkFlagRequired("map")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpCreateTrustAnchor, (*client.Client).CreateTrustAnchor), r,
		func(args []string) (err error) {
			r.Name = args[0]
			if r.Mappings, err = parseMappings(a.Resolver(cmd.Context()), mappings); err != nil {
				return err
			}
			r.Certificate, err = a.readOptionalFile(ca)
			return err
		}, describeAnchor)
}

func (a commands) anchorUpdate() *cobra.Command {
	r := &kms.UpdateTrustAnchorRequest{}
	var ca string
	var mappings []string
	cmd := &cobra.Command{Use: "update PROVIDER", Short: "Replace a trust anchor's authorities or its mappings",
		Long: `Replaces the CA certificates, the mappings or both, without interrupting logins.
To rotate a CA, put the old and new certificates in one file until all clients
have switched. The two certificates may have the same subject. --map works as in
'trust-anchor create'. An update counts as replacing the trust anchor, so you
also need permission to delete and create the trust anchor.

Credentials already issued by AssumeRole stay valid. To revoke them, run
'lockstep role revoke-sessions' for each role in the mappings.`,
		Example: `  lockstep trust-anchor update office --ca-file old-and-new.pem
  lockstep trust-anchor update office --map role=shop,cn=shop-* --map role=till,ou=tills`}
	cmd.Flags().StringVar(&ca, "ca-file", "", "PEM file of the authority's certificates")
	cmd.Flags().StringArrayVar(&mappings, "map", nil, "role=ROLE,cn=...,ou=...,dns=...,uri=...,email=..., repeatable; replaces all existing mappings")
	cmd.MarkFlagsOneRequired("ca-file", "map")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpUpdateTrustAnchor, (*client.Client).UpdateTrustAnchor), r,
		func(args []string) (err error) {
			r.Provider = args[0]
			if r.Mappings, err = parseMappings(a.Resolver(cmd.Context()), mappings); err != nil {
				return err
			}
			r.Certificate, err = a.readOptionalFile(ca)
			return err
		}, describeAnchor)
}

func parseMappings(r *names.Resolver, given []string) (all []kms.CertificateMapping, err error) {
	for _, one := range given {
		m, err := parseMapping(one)
		if err != nil {
			return nil, err
		}
		if m.Role, err = r.Name("role", m.Role); err != nil {
			return nil, err
		}
		all = append(all, m)
	}
	return all, nil
}

// mappingParts returns pointers to the fields of m, which maps client certificates to a role. Each pointer comes with
// the field's name in the --map flag.
func mappingParts(m *kms.CertificateMapping) []struct {
	name  string
	value *string
} {
	return []struct {
		name  string
		value *string
	}{{"role", &m.Role}, {"cn", &m.CommonName}, {"ou", &m.Unit}, {"dns", &m.DNSName}, {"uri", &m.URI}, {"email", &m.Email}}
}

func parseMapping(given string) (kms.CertificateMapping, error) {
	var m kms.CertificateMapping
	wrong := cli.UsageErrorf("invalid --map %q: specify role=ROLE and at least one of cn=, ou=, dns=, uri= and "+
		"email=. Separate the fields with commas, and use each only once", given)
	parts, err := csv.NewReader(strings.NewReader(given)).Read()
	if err != nil || len(parts) < 2 {
		return m, wrong
	}
	for _, part := range parts {
		name, value, _ := strings.Cut(part, "=")
		known := false
		for _, p := range mappingParts(&m) {
			if p.name == name && *p.value == "" && value != "" {
				*p.value, known = value, true
			}
		}
		if !known {
			return m, wrong
		}
	}
	if m.Role == "" {
		return m, wrong
	}
	return m, nil
}

func mappingText(m *kms.CertificateMapping) string {
	var parts []string
	for _, p := range mappingParts(m) {
		if *p.value != "" {
			parts = append(parts, p.name+"="+*p.value)
		}
	}
	return strings.Join(parts, ", ")
}

func (a commands) anchorGet() *cobra.Command {
	r := &kms.ProviderRequest{}
	cmd := &cobra.Command{Use: "get PROVIDER", Short: "Describe a trust anchor", Example: "  lockstep trust-anchor get office -o json"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpGetTrustAnchor, (*client.Client).GetTrustAnchor), r,
		cli.ArgsInto(&r.Provider), describeAnchor)
}

func (a commands) anchorList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the trust anchors", Example: "  lockstep trust-anchor list"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpListTrustAnchors,
		cli.NoRequest((*client.Client).ListTrustAnchors)), &kms.Empty{}, cli.ArgsInto(),
		func(w io.Writer, answer *kms.ListTrustAnchorsAnswer) {
			cli.Row(w, "NAME", "MAPPINGS", "ARN", "CREATED")
			cli.Spare(w, "ARN", "CREATED")
			for _, t := range answer.TrustAnchors {
				cli.Row(w, t.Name, len(t.Mappings), t.ARN, t.CreatedAt)
			}
		})
}

func (a commands) anchorDelete() *cobra.Command {
	r := &kms.ProviderRequest{}
	cmd := &cobra.Command{Use: "delete PROVIDER", Short: "Stop trusting a certificate authority",
		Long: `Stops accepting the anchor's certificates, and ends every session and token that
came from them, even if you create the anchor again. To change an anchor and keep
its sessions, use 'lockstep trust-anchor update'. You cannot delete the anchor
that your own session came from.`,
		Example: "  lockstep trust-anchor delete office --wait all"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpDeleteTrustAnchor, (*client.Client).DeleteTrustAnchor),
		r, cli.ArgsInto(&r.Provider),
		cli.PrintSentence(func() string { return r.Provider + " is deleted." }))
}
