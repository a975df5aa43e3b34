package integration

import (
	"crypto/ecdh"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"math/big"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// world is an account that holds one of every kind of stored object, along with the questions about them. Two regions
// are served.
type world struct {
	*author
	account string
	issuer  *oidctest.Issuer
}

const abroadRegion = "eu-west-1"

// configureForWorld configures a node to host a world.
func configureForWorld(_ int, cfg *config.Node) {
	cfg.Regions, cfg.ClientCertificates = []string{"us-east-1", abroadRegion}, true
}

// worldSite is the site of a node that hosts the additions of level 3.
const worldSite = "east"

// configureForRelease adds the settings that addLevels needs. Earlier releases would reject them.
func configureForRelease(t *testing.T, release int, proxy keyStoreProxy, cfg *config.Node) {
	if release >= 3 {
		cfg.Site = worldSite
		cfg.Limits.MaxSecretValueBytes = 256 << 10
		cfg.VaultListen = freeport.Addr(t)
		proxy.allow(cfg)
	}
	if release >= 4 {
		cfg.KMIPListen = freeport.Addr(t)
	}
	if release >= 6 {
		cfg.Limits.MaxSecretValueBytes = 0
		cfg.Limits.MaxPlaintextBytes = 128 << 10
	}
}

// newWorld creates an account and everything in it. Every kind of record is written, most are changed, and some are
// deleted.
func newWorld(t *testing.T, c *testcluster.Cluster, issuer *oidctest.Issuer) *world {
	t.Helper()
	w := &world{author: &author{t: t, c: c}, issuer: issuer}
	w.Callers = map[string]caller{"operator": basic(c.AccessKeyID, c.SecretAccessKey), "nobody": {}}
	made := w.do("operator", "POST /v1/accounts", `{"name":"world"}`)
	w.account = made.at("account.account_id")
	w.Callers["root"] = basic(made.at("access_key_id"), made.at("secret_access_key"))
	w.specs()
	w.people()
	w.symmetric()
	w.imported()
	w.regions()
	w.grants()
	w.providers()
	w.states()
	w.lists()
	w.operator()
	return w
}

// operator makes and records the operator's requests: settings, accounts and node names.
func (w *world) operator() {
	w.do("operator", "PUT /v1/sys/settings/revocation_bound", `{"value":"45s"}`)
	closed := w.do("operator", "POST /v1/accounts", `{"name":"closed"}`)
	w.Callers["a disabled account"] = basic(closed.at("access_key_id"), closed.at("secret_access_key"))
	w.do("operator", "POST /v1/accounts/"+closed.at("account.account_id")+"/disable?wait=all", "")
	w.do("operator", "POST /v1/sys/members/node-"+w.account+"/allow", "")
	for _, who := range []string{"a disabled account", "an inactive key of dora", "gone", "a revoked session of clerk", "nobody"} {
		// Ask only once, because repeated authentication failures are delayed more and more.
		w.ask(who, "GET /v1/caller-identity", "")
	}
	w.ask("operator", "GET /v1/sys/settings/revocation_bound", "")
}

// addLevels adds the data of every level from 2 up to that of a release.
func (w *world) addLevels(release int, proxy keyStoreProxy) {
	w.level2()
	if release >= 3 {
		w.level3(proxy)
	}
	if release >= 4 {
		w.level4()
	}
	if release >= 5 {
		w.level5()
	}
	if release >= 6 {
		w.level6()
	}
}

// level2 adds the data that only a cluster of level 2 stores: secrets, an account alias and a second set of key shares.
func (w *world) level2() {
	w.do("root", "POST /v1/account-aliases", `{"account_alias":"the-world"}`)
	for _, value := range []string{"destroyed", "hidden", "current"} {
		w.do("root", "POST /v1/secrets/kv%2Fshop/value", `{"value":%s}`, []byte(`{"is":"`+value+`"}`))
	}
	w.do("root", "PUT /v1/secrets/kv%2Fshop", `{"max_versions":5,"metadata":{"of":"the shop"}}`)
	w.do("root", "POST /v1/secrets/kv%2Fshop/destroy-versions", `{"versions":[1]}`)
	w.do("root", "POST /v1/secrets/kv%2Fshop/delete-versions", `{"versions":[2]}`)
	rekey := w.do("operator", "POST /v1/sys/rekey", `{"shares":5,"threshold":3,"key_shares":%s}`, w.c.Shares)
	w.c.Shares = nil
	for _, share := range rekey.in.(map[string]any)["shares"].([]any) {
		w.c.Shares = append(w.c.Shares, share.(string))
	}
	w.do("operator", "POST /v1/sys/rekey/finish", `{"key_shares":%s}`, w.c.Shares)

	// The secret has created a managed key, so the earlier lists of keys and aliases are recorded again.
	w.askAnew("keys", "aliases", "account-aliases", "secrets", "secrets/kv%2Fshop",
		"secrets/kv%2Fshop/value", "secrets/kv%2Fshop/value?version=1", "secrets/kv%2Fshop/value?version=2")
}

// askAnew records the root user's reads of some paths, in place of any earlier ones.
func (w *world) askAnew(paths ...string) {
	for _, path := range paths {
		call := "GET /v1/" + path
		w.Questions = slices.DeleteFunc(w.Questions, func(q question) bool { return q.Region == "" && q.Call == call })
		w.ask("root", call, "")
	}
}

// arn returns the ARN of a resource in the account, such as "user/ann".
func (w *world) arn(of string) string { return "arn:aws:iam::" + w.account + ":" + of }

// key creates a key and returns its id.
func (w *world) key(format string, args ...any) string {
	w.t.Helper()
	return w.do("root", "POST /v1/keys", format, args...).at("key.key_id")
}

// encrypted encrypts text, records a question that decrypts it, and returns the ciphertext.
func (w *world) encrypted(key, text string) string {
	w.t.Helper()
	e := w.do("root", "POST /v1/keys/"+url.PathEscape(key)+"/encrypt", `{"plaintext":%s,"encryption_context":{"of":%s}}`, []byte(text), text).at("ciphertext")
	w.ask("root", "POST /v1/decrypt", `{"ciphertext":%s,"encryption_context":{"of":%s}}`, e, text)
	return e
}

// specs creates a key of every spec and usage, and records questions about the output of each of its algorithms.
func (w *world) specs() {
	message := []byte("signed by the first release")
	for _, spec := range kms.KeySpecs {
		s, served := spec.Spec()
		// These are only larger variants of RSA 2048 and are slow to generate.
		if !served || spec == kms.RSA3072 || spec == kms.RSA4096 {
			continue
		}
		for _, usage := range s.Usages {
			path := "/v1/keys/" + w.key(`{"key_spec":%s,"key_usage":%s}`, spec, usage)
			switch usage {
			case kms.SignVerify:
				for _, algorithm := range s.Signing {
					kind, signed := kms.MessageRaw, message
					if algorithm == kms.Ed25519PHSHA512 { // This algorithm takes only a digest.
						digest := sha512.Sum512(message)
						kind, signed = kms.MessageDigest, digest[:]
					}
					made := w.do("root", "POST "+path+"/sign", `{"message":%s,"message_type":%s,"signing_algorithm":%s}`, signed, kind, algorithm)
					w.ask("root", "POST "+path+"/verify", `{"message":%s,"message_type":%s,"signing_algorithm":%s,"signature":%s}`, signed, kind, algorithm, made.at("signature"))
				}
			case kms.GenerateVerifyMac:
				for _, algorithm := range s.Mac {
					made := w.do("root", "POST "+path+"/generate-mac", `{"message":%s,"mac_algorithm":%s}`, message, algorithm)
					w.ask("root", "POST "+path+"/verify-mac", `{"message":%s,"mac_algorithm":%s,"mac":%s}`, message, algorithm, made.at("mac"))
				}
			case kms.EncryptDecrypt:
				for _, algorithm := range s.Encryption {
					made := w.do("root", "POST "+path+"/encrypt", `{"plaintext":%s,"encryption_algorithm":%s}`, message, algorithm)
					w.ask("root", "POST "+path+"/decrypt", `{"ciphertext":%s,"encryption_algorithm":%s}`, made.at("ciphertext"), algorithm)
				}
			case kms.KeyAgreement:
				w.ask("root", "POST "+path+"/derive-shared-secret",
					`{"public_key":%s,"key_agreement_algorithm":"ECDH"}`, w.peerPublicKey(spec))
			case kms.EncapsulateDecapsulate:
				made := w.do("root", "POST "+path+"/encapsulate", `{"encapsulation_algorithm":"ML_KEM"}`)
				w.ask("root", "POST "+path+"/decapsulate", `{"encapsulation_algorithm":"ML_KEM","shared_secret_ciphertext":%s}`, made.at("shared_secret_ciphertext"))
			}
			if s.Asymmetric {
				w.ask("root", "GET "+path+"/get-public-key", "")
			}
		}
	}
}

// peerPublicKey returns another party's public key for a key agreement.
func (w *world) peerPublicKey(spec kms.KeySpec) []byte {
	curve := map[kms.KeySpec]ecdh.Curve{kms.ECCNISTP256: ecdh.P256(), kms.ECCNISTP384: ecdh.P384(), kms.ECCNISTP521: ecdh.P521()}[spec]
	private, err := curve.GenerateKey(rand.Reader)
	if err != nil {
		w.t.Fatal(err)
	}
	public, err := x509.MarshalPKIXPublicKey(private.PublicKey())
	if err != nil {
		w.t.Fatal(err)
	}
	return public
}

// user creates a user with an access key and an inline policy.
func (w *world) user(name, policy string) (accessKey string) {
	w.t.Helper()
	w.do("root", "POST /v1/users", `{"name":%s,"tags":{"team":"blue"}}`, name)
	if policy != "" {
		w.do("root", "POST /v1/users/"+name+"/put-user-policy", `{"policy_name":"inline","policy_document":%s}`, policy)
	}
	made := w.do("root", "POST /v1/users/"+name+"/create-access-key", "")
	w.Callers[name] = basic(made.at("access_key.access_key_id"), made.at("secret_access_key"))
	return made.at("access_key.access_key_id")
}

// people creates users, groups, roles, managed policies and sessions.
func (w *world) people() {
	use := w.do("root", "POST /v1/policies", `{"name":"use","description":"first","policy_document":%s,"tags":{"a":"b"}}`, allowing("*", "kms:DescribeKey")).at("policy.arn")
	w.do("root", "POST /v1/policies/"+url.PathEscape(use)+"/create-policy-version", `{"policy_document":%s,"set_as_default":true}`, allowing("*", "kms:DescribeKey", "kms:Encrypt", "kms:Decrypt", "kms:ListAliases"))
	bound := w.do("root", "POST /v1/policies", `{"name":"bound","policy_document":%s}`, allowing("*", "kms:DescribeKey", "kms:ListAliases")).at("policy.arn")

	w.user("ann", string(allowing("*", "kms:Encrypt", "sts:AssumeRole", "sts:TagSession")))
	w.user("bob", "")
	w.user("carl", allowsAll)
	w.user("dora", "")
	w.user("gone", "")
	w.do("root", "POST /v1/users/carl/put-user-permissions-boundary", `{"permissions_boundary":%s}`, bound)
	w.do("root", "POST /v1/groups", `{"name":"shop","path":"/trade/"}`)
	w.do("root", "POST /v1/groups/shop/add-user-to-group", `{"user_name":"bob"}`)
	w.do("root", "POST /v1/groups/shop/attach-group-policy", `{"policy_arn":%s}`, use)
	w.do("root", "POST /v1/groups/shop/put-group-policy", `{"policy_name":"never","policy_document":%s}`, strings.Replace(string(allowing("*", "kms:Decrypt")), "Allow", "Deny", 1))

	w.do("root", "POST /v1/roles", `{"name":"clerk","description":"of the shop","max_session_duration":43200,"tags":{"team":"red"},"assume_role_policy_document":%s}`,
		`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":["sts:AssumeRole","sts:TagSession"],"Principal":{"AWS":"`+w.arn("user/ann")+`"}}}`)
	w.do("root", "POST /v1/roles/clerk/attach-role-policy", `{"policy_arn":%s}`, use)
	old := w.do("ann", "POST /v1/assume-role", `{"role_arn":%s,"role_session_name":"old"}`, w.arn("role/clerk"))
	w.do("root", "POST /v1/roles/clerk/revoke-sessions?wait=all", `{}`)
	session := w.do("ann", "POST /v1/assume-role", `{"role_arn":%s,"role_session_name":"morning","duration_seconds":43200,"tags":{"shift":"early"}}`, w.arn("role/clerk"))
	own := w.do("ann", "POST /v1/get-session-token", `{"duration_seconds":129600}`)
	w.Callers["a revoked session of clerk"] = bearer(old.at("session_token"))
	w.Callers["a session of clerk"] = bearer(session.at("session_token"))
	w.Callers["a session of ann"] = bearer(own.at("session_token"))

	off := w.do("root", "POST /v1/users/dora/create-access-key", "")
	w.Callers["an inactive key of dora"] = basic(off.at("access_key.access_key_id"), off.at("secret_access_key"))
	w.do("root", "POST /v1/users/dora/update-access-key?wait=all", `{"access_key_id":%s,"status":"Inactive"}`, off.at("access_key.access_key_id"))
	w.do("root", "POST /v1/users/gone/delete-access-key?wait=all", `{"access_key_id":%s}`, w.accessKeyOf("gone"))
	w.do("root", "DELETE /v1/users/gone", "")
}

func (w *world) accessKeyOf(user string) string {
	r, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(w.Callers[user].Authorization, "Basic "))
	if err != nil {
		w.t.Fatal(err)
	}
	id, _, _ := strings.Cut(string(r), ":")
	return id
}

// symmetric creates rotated keys, a ciphertext for each version of their material, and aliases.
func (w *world) symmetric() {
	app := w.key(`{"description":"of the app","tags":{"team":"blue","stage":"test"}}`)
	path := "/v1/keys/" + app
	w.do("root", "POST /v1/aliases", `{"name":"alias/app","target_key_id":%s}`, app)
	w.encrypted("alias/app", "before any rotation")
	for _, text := range []string{"after one rotation", "after two rotations"} {
		w.do("root", "POST "+path+"/rotate", "")
		w.encrypted(app, text)
	}
	w.do("root", "POST "+path+"/enable-key-rotation", `{"rotation_period_in_days":180}`)
	w.do("root", "POST "+path+"/update-key-description", `{"description":"of the app, changed"}`)
	w.do("root", "POST "+path+"/tag-resource", `{"tags":{"stage":"live"}}`)
	w.do("root", "POST "+path+"/untag-resource", `{"tag_keys":["team"]}`)
	other := w.key(`{"policy":%s}`, `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"`+w.arn("root")+`"},"Action":"kms:*","Resource":"*"},
		{"Effect":"Deny","Principal":{"AWS":"`+w.arn("user/bob")+`"},"Action":"kms:Encrypt","Resource":"*"}]}`)
	for _, name := range []string{"moved", "deleted"} {
		w.do("root", "POST /v1/aliases", `{"name":%s,"target_key_id":%s}`, "alias/"+name, app)
	}
	w.do("root", "PUT /v1/aliases/moved", `{"target_key_id":%s}`, other)
	w.do("root", "DELETE /v1/aliases/deleted", "")
	w.encrypted("alias/moved", "of the key that the alias was moved to")
	w.encrypted("alias/aws/world", "of a managed key")
	for _, name := range []string{"alias%2Fapp", "alias%2Fmoved", "alias%2Fdeleted"} {
		for _, who := range []string{"root", "operator", "ann", "bob", "carl", "dora", "a session of clerk", "a session of ann"} {
			w.ask(who, "POST /v1/keys/"+name+"/encrypt", `{"plaintext":"eA==","dry_run":true}`)
			w.ask(who, "GET /v1/keys/"+name, "")
		}
	}
}

// imported creates keys with imported material.
func (w *world) imported() {
	bring := func(rest string) string {
		key := w.key(`{"origin":"EXTERNAL"}`)
		p := w.do("root", "POST /v1/keys/"+key+"/get-parameters-for-import", `{"wrapping_algorithm":"RSAES_OAEP_SHA_256","wrapping_key_spec":"RSA_2048"}`)
		der, err := base64.StdEncoding.DecodeString(p.at("public_key"))
		if err != nil {
			w.t.Fatal(err)
		}
		of, err := x509.ParsePKIXPublicKey(der)
		if err != nil {
			w.t.Fatal(err)
		}
		wrapped, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, of.(*rsa.PublicKey), []byte(rand.Text() + rand.Text())[:32], nil)
		if err != nil {
			w.t.Fatal(err)
		}
		w.do("root", "POST /v1/keys/"+key+"/import-key-material", `{"import_token":%s,"encrypted_key_material":%s,`+rest+`}`, p.at("import_token"), wrapped)
		return key
	}
	w.encrypted(bring(`"expiration_model":"KEY_MATERIAL_DOES_NOT_EXPIRE"`), "of imported material")
	deleted := bring(`"expiration_model":"KEY_MATERIAL_DOES_NOT_EXPIRE"`)
	w.do("root", "POST /v1/keys/"+deleted+"/delete-imported-key-material?wait=all", `{}`)
	w.askRefusedEncrypt(deleted)
}

// askRefusedEncrypt records an encryption that is refused.
func (w *world) askRefusedEncrypt(key string) {
	w.t.Helper()
	w.ask("root", "POST /v1/keys/"+key+"/encrypt", `{"plaintext":"eA=="}`)
}

// regions creates a multi-Region key with a replica key, which ends up as the primary key.
func (w *world) regions() {
	key := w.key(`{"multi_region":true}`)
	w.do("root", "POST /v1/keys/"+key+"/replicate-key", `{"replica_region":%s,"description":"abroad"}`, abroadRegion)
	e := w.encrypted(key, "travels")
	w.askInRegion(abroadRegion, "root", "POST /v1/keys/"+key+"/decrypt",
		`{"ciphertext":%s,"encryption_context":{"of":"travels"}}`, e)
	w.do("root", "POST /v1/keys/"+key+"/update-primary-region", `{"primary_region":%s}`, abroadRegion)
	w.ask("root", "GET /v1/keys/"+key, "")
	w.askInRegion(abroadRegion, "root", "GET /v1/keys/"+key, "")
	w.askInRegion(abroadRegion, "root", "GET /v1/keys", "")
}

// grants gives a user permissions through a grant with a constraint, and withdraws other grants.
func (w *world) grants() {
	path := "/v1/keys/" + w.key(`{"description":"has grants"}`)
	grant := func(rest string) string {
		return w.do("root", "POST "+path+"/create-grant", `{"grantee_principal":%s,"retiring_principal":%s,`+rest+`}`, w.arn("user/dora"), w.arn("root")).at("grant_id")
	}
	grant(`"name":"kept","operations":["Encrypt"],"constraints":{"encryption_context_subset":{"shop":"1"}}`)
	w.do("root", "POST "+path+"/revoke-grant?wait=all", `{"grant_id":%s}`, grant(`"operations":["DescribeKey"]`))
	for _, context := range []map[string]string{{"shop": "1", "till": "2"}, {"shop": "2"}, {}} {
		w.ask("dora", "POST "+path+"/encrypt", `{"plaintext":"eA==","dry_run":true,"encryption_context":%s}`, context)
	}
	w.ask("dora", "GET "+path, "")
	w.ask("root", "GET "+path+"/list-grants", "")
	w.ask("root", "GET /v1/list-retirable-grants?retiring_principal="+url.QueryEscape(w.arn("root")), "")
}

// providers allows an issuer's tokens and a CA's certificates to assume roles.
func (w *world) providers() {
	name := strings.TrimPrefix(w.issuer.URL(), "https://")
	w.do("root", "POST /v1/oidc-providers", `{"url":%s,"client_id_list":["lockstep"],"jwks":%s,"tags":{"a":"b"}}`, w.issuer.URL(), w.issuer.Keys())
	w.do("root", "POST /v1/roles", `{"name":"pod","assume_role_policy_document":%s}`, trusting("sts:AssumeRoleWithWebIdentity", `{"Federated":"`+w.arn("oidc-provider/"+name)+`"}`))
	w.ask("nobody", "POST /v1/assume-role-with-web-identity", `{"role_arn":%s,"role_session_name":"pod","web_identity_token":%s}`, w.arn("role/pod"), w.issuer.Token(map[string]any{"sub": "app", "aud": "lockstep"}))
	w.ask("root", "GET /v1/oidc-providers/"+url.PathEscape(name), "")

	anchor, device := w.device("till-1")
	w.do("root", "POST /v1/trust-anchors", `{"name":"devices","certificate":%s,"mappings":[{"role":"device","common_name":"till-*"}]}`, anchor)
	w.do("root", "POST /v1/roles", `{"name":"device","assume_role_policy_document":%s}`, trusting("sts:AssumeRole", `{"Service":"rolesanywhere.amazonaws.com"}`))
	w.Callers["a device"] = caller{Certificate: device, Account: w.account}
	w.ask("a device", "GET /v1/caller-identity", "")
	w.ask("root", "GET /v1/trust-anchors/devices", "")
}

// device returns a CA and a client certificate that it issued, with its key, all in PEM. They stay valid for later
// releases.
func (w *world) device(name string) (anchor, device string) {
	from, to := time.Now().Add(-time.Hour), time.Now().AddDate(100, 0, 0)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "devices"}, NotBefore: from, NotAfter: to,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	ca, signer := issue(w.t, template, template, nil)
	cert, key := issue(w.t, &x509.Certificate{SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: name}, NotBefore: from, NotAfter: to,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}, ca, signer)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		w.t.Fatal(err)
	}
	block := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return block("CERTIFICATE", ca.Raw), block("CERTIFICATE", cert.Raw) + block("PRIVATE KEY", der)
}

// states creates a key in each possible key state.
func (w *world) states() {
	disabled, pending := w.key(`{"description":"disabled"}`), w.key(`{"description":"to be deleted"}`)
	e := w.do("root", "POST /v1/keys/"+disabled+"/encrypt", `{"plaintext":"eA=="}`).at("ciphertext")
	w.do("root", "POST /v1/keys/"+disabled+"/disable?wait=all", "")
	w.do("root", "POST /v1/keys/"+pending+"/schedule-deletion?wait=all", `{"pending_window_in_days":7}`)
	w.askRefusedEncrypt(disabled)
	w.askRefusedEncrypt(pending)
	w.ask("root", "POST /v1/decrypt", `{"ciphertext":%s}`, e)
}

// lists records questions about everything that can be listed and described.
func (w *world) lists() {
	keys, _ := w.do("root", "GET /v1/keys?limit=1000", "").in.(map[string]any)["keys"].([]any)
	for _, k := range keys {
		path := "/v1/keys/" + value{w.t, k}.at("key_id")
		for _, call := range []string{"", "/get-key-policy", "/list-resource-tags", "/get-key-rotation-status", "/list-key-rotations?include_key_material=ALL_KEY_MATERIAL", "/list-grants"} {
			w.ask("root", "GET "+path+call, "")
		}
	}
	for _, call := range []string{"keys", "aliases", "users", "groups", "roles", "policies", "oidc-providers", "trust-anchors", "caller-identity",
		"users/ann", "users/ann/get-user-policy?policy_name=inline", "users/bob/list-groups-for-user", "users/dora/list-access-keys", "users/carl",
		"groups/shop", "groups/shop/list-attached-group-policies", "groups/shop/get-group-policy?policy_name=never", "roles/clerk", "roles/clerk/list-attached-role-policies", "users/gone",
		"policies/" + url.PathEscape(w.arn("policy/use")), "policies/" + url.PathEscape(w.arn("policy/use")) + "/list-policy-versions",
		"policies/" + url.PathEscape(w.arn("policy/use")) + "/list-entities-for-policy", "policies/" + url.PathEscape(w.arn("policy/use")) + "/get-policy-version?version_id=v1"} {
		w.ask("root", "GET /v1/"+call, "")
	}
	w.ask("root", "POST /v1/keys/alias%2Fapp/who-can", `{"action":"kms:Encrypt"}`)
	w.ask("root", "POST /v1/get-resources", `{"tag_filters":[{"key":"stage","values":["live"]}]}`)
	w.ask("root", "POST /v1/policy/simulate", `{"principal_arn":%s,"action":"kms:Encrypt","resource":"alias/app"}`, w.arn("user/bob"))
}
