package integration

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// TestSuspendStopsEveryCredential suspends each kind of identity, and tries everything that it holds at every API of
// every node. A bystander of the same kind uses the same roles and providers.
func TestSuspendStopsEveryCredential(t *testing.T) {
	t.Parallel()
	o := startOffboarding(t)
	for kind, create := range map[string]func(name string) leaver{
		"user": o.newUser, "role": o.newRole, "person": o.newPerson, "machine": o.newMachine, "job": o.newJob,
		"database": o.newKMIPClient,
	} {
		who, bystander := create(kind+"-leaves"), create(kind+"-stays")
		sessions, others := who.signIn(), append(bystander.signIn(), bystander.lasting...)
		o.expect(kind+", at first", accepted, who.lasting, sessions)

		o.do("root", "POST /v1/suspend-access?wait=all", "%s", any(who.name))
		o.expect(kind+", suspended", rejected, sessions, who.lasting)
		o.expect(kind+", bystander", accepted, others)

		o.do("root", "POST /v1/resume-access?wait=all", "%s", any(who.name))
		o.expect(kind+", resumed", accepted, who.lasting, who.signIn())
		o.expect(kind+", resumed", rejected, sessions)
	}
	t.Logf("%d HTTP requests", o.requests)
}

// leaver is an identity with its credentials.
type leaver struct {
	name    kms.AccessRequest
	lasting []credentialUse        // of the long-lived credentials
	signIn  func() []credentialUse // obtains new sessions and tokens
}

// offboarding is a cluster with every API and every way to sign in.
type offboarding struct {
	*world
	ca       *authority
	keyID    string
	requests int
}

func startOffboarding(t *testing.T) *offboarding {
	c := testcluster.Start(t, testcluster.Options{TLS: true, Config: func(_ int, cfg *config.Node) {
		cfg.ClientCertificates, cfg.TrustedProxies = true, []string{"127.0.0.1"}
		cfg.VaultListen, cfg.KMIPListen = freeport.Addr(t), freeport.Addr(t)
	}})
	o := &offboarding{ca: newAuthority(t), world: &world{author: &author{t: t, c: c}, issuer: oidctest.New(t),
		account: c.Nodes[0].Config.OperatorAccountID}}
	o.Callers = map[string]caller{"root": basic(c.AccessKeyID, c.SecretAccessKey)}
	o.keyID = o.key(`{}`)
	o.do("root", "POST /v1/aliases", `{"name":"alias/app","target_key_id":%s}`, o.keyID)
	o.createProviders()
	o.createRole("shared")
	o.createRole("chained")
	return o
}

func (o *offboarding) createProviders() {
	o.do("root", "POST /v1/oidc-providers", `{"url":%s,"client_id_list":["lockstep"],"jwks":%s}`,
		o.issuer.URL(), o.issuer.Keys())
	o.do("root", "POST /v1/trust-anchors", `{"name":"machines","certificate":%s,"mappings":[
		{"role":"shared","common_name":"machine-*"}, {"role":"role-leaves","common_name":"role-leaves"},
		{"role":"role-stays","common_name":"role-stays"}]}`, o.ca.pem())
}

// createRole creates a role that trusts every way to sign in. Its logins at the Vault API get stored tokens.
func (o *offboarding) createRole(name string) {
	provider := o.arn("oidc-provider/" + strings.TrimPrefix(o.issuer.URL(), "https://"))
	o.do("root", "POST /v1/roles", `{"name":%s,"assume_role_policy_document":%s}`, name, trusting("sts:*", fmt.Sprintf(
		`{"AWS":%q,"Federated":[%q,"auth/approle"],"Service":"rolesanywhere.amazonaws.com"}`, o.arn("root"), provider)))
	o.do("root", "POST /v1/roles/"+name+"/put-role-policy", `{"policy_name":"all","policy_document":%s}`, allowsAll)
	o.do("root", "PUT /v1/roles/"+name, `{"role_id":%s,"token_ttl":3600,"token_periodic":true}`, name)
}

func (o *offboarding) newUser(name string) leaver {
	o.user(name, allowsAll)
	made := o.do("root", "POST /v1/users/"+name+"/create-access-key", "")
	key := credentials{id: made.at("access_key.access_key_id"), secret: made.at("secret_access_key")}
	token := key.id + "." + key.secret
	l := leaver{name: kms.AccessRequest{Name: name}}
	l.lasting = append(o.signedUses("access key", key), o.restUse("access key", name),
		o.vaultUse("access key", token, transitEncrypt),
		o.consoleSignInUse(key))
	l.signIn = func() []credentialUse {
		own := sessionOf(o.do(name, "POST /v1/get-session-token", `{}`))
		all := append(o.sessionUses("own session", own), o.sessionUses("role session", o.assume(name, "shared"))...)
		all = append(all, o.tokenUses("child of an access key", o.child(token))...)
		return append(all, o.consoleUse("console session", o.consoleSignIn(o.node(), key, "").cookie),
			o.consoleUse("console session in a role", o.consoleSignIn(o.node(), key, "shared").cookie))
	}
	return l
}

// newRole returns a role with the credentials of all who use it.
func (o *offboarding) newRole(name string) leaver {
	o.createRole(name)
	o.user("of-"+name, allowsAll)
	l := leaver{name: kms.AccessRequest{Name: name}, lasting: []credentialUse{o.assumeUse("of-"+name, name)}}
	holders := []leaver{o.person(name, name), o.machine(name, name), o.job(name)}
	for _, h := range holders {
		l.lasting = append(l.lasting, h.lasting...)
	}
	l.signIn = func() []credentialUse {
		all := o.sessionUses("user's session", o.assume("of-"+name, name))
		for _, h := range holders {
			all = append(all, h.signIn()...)
		}
		return all
	}
	return l
}

func (o *offboarding) newPerson(name string) leaver  { return o.person(name, "shared") }
func (o *offboarding) newMachine(name string) leaver { return o.machine(name, "shared") }
func (o *offboarding) newJob(string) leaver          { return o.job("shared") }

func (o *offboarding) person(name, role string) leaver {
	jwt := o.issuer.Token(map[string]any{"sub": name, "aud": "lockstep"})
	login := o.loginUse("nobody", "jwt", body(`{"role":%s,"jwt":%s}`, role, jwt))
	exchanges := o.webIdentityUses(role, jwt)
	return leaver{kms.AccessRequest{Name: name, Issuer: o.issuer.URL()}, append(exchanges, login),
		func() []credentialUse {
			session := sessionOf(o.obtain(exchanges[0]))
			return append(o.sessionUses("web identity session", session), o.storedTokenUses(login)...)
		}}
}

func (o *offboarding) machine(name, role string) leaver {
	o.addCertificate(name, o.ca.client(o.t, name, nil))
	login := o.loginUse(name, "cert", body(`{"name":%s}`, role))
	return leaver{kms.AccessRequest{Name: name, Issuer: "machines"},
		[]credentialUse{login, o.restUse("certificate", name)}, func() []credentialUse {
			session := sessionOf(o.do(name, "POST /v1/assume-role", `{"role_arn":%s}`, o.arn("role/"+role)))
			return append(o.sessionUses("certificate's session", session), o.storedTokenUses(login)...)
		}}
}

func (o *offboarding) job(role string) leaver {
	made, err := o.c.Client().CreateSecretID(background(o.t), &kms.CreateSecretIDRequest{Name: role})
	check(o.t, err)
	login := o.loginUse("nobody", "approle", body(`{"role_id":%s,"secret_id":%s}`, role, string(made.SecretID)))
	return leaver{kms.AccessRequest{Name: made.Entry.Accessor, Issuer: "auth/approle"}, []credentialUse{login},
		func() []credentialUse { return o.storedTokenUses(login) }}
}

func (o *offboarding) newKMIPClient(name string) leaver {
	cert := servicetest.KMIPCertificate(o.account, name, time.Now().AddDate(1, 0, 0))
	o.addCertificate(name, tls.Certificate{Certificate: cert.Certificate, PrivateKey: cert.PrivateKey})
	o.do("root", "POST /v1/kmip/clients", `{"name":%s,"scope":"db","certificate":%s}`, name,
		servicetest.CertificatePEM(cert))
	return leaver{kms.AccessRequest{Name: name}, o.kmipUses(name), func() []credentialUse { return nil }}
}

func (o *offboarding) addCertificate(as string, cert tls.Certificate) {
	der, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	check(o.t, err)
	public := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Certificate[0]})
	private := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	o.Callers[as] = caller{Certificate: string(public) + string(private)}
}

func sessionOf(v value) credentials {
	return credentials{v.at("access_key_id"), v.at("secret_access_key"), v.at("session_token")}
}

func (o *offboarding) assume(as, role string) credentials {
	return sessionOf(o.obtain(o.assumeUse(as, role)))
}

func (o *offboarding) child(parent string) string {
	o.Callers["parent"] = caller{Authorization: "Bearer " + parent, Vault: true}
	return o.do("parent", "POST /v1/auth/token/create", `{}`).at("auth.client_token")
}

// familyUses returns the uses of a token, of its child, and of a role session that the child obtains.
func (o *offboarding) familyUses(what, token string) []credentialUse {
	child := o.child(token)
	o.Callers["child"] = bearer(child)
	chained := o.assume("child", "chained")
	return slices.Concat(o.tokenUses(what, token), o.tokenUses("child of "+what, child),
		o.tokenUses("chain from "+what, chained.token), o.signedUses("chain from "+what, chained))
}

func (o *offboarding) sessionUses(what string, session credentials) []credentialUse {
	return append(o.signedUses(what, session), o.familyUses(what, session.token)...)
}

func (o *offboarding) storedTokenUses(login credentialUse) []credentialUse {
	what, token := "token of "+login.name, o.obtain(login).at("auth.client_token")
	return append(o.familyUses(what, token), o.vaultUse(what, token, "auth/token/renew-self"))
}
