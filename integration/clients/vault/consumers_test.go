package vault

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/vault/api"
	"github.com/hashicorp/vault/api/auth/approle"
)

// Each test here replays the requests that one program sends with its default settings, in its order, and checks what
// the program reads from the responses. Programs that use Vault's Go client are replayed with it.

// at returns the value at a path of members, or nil.
func at(v any, path ...string) any {
	for _, name := range path {
		members, _ := v.(object)
		v = members[name]
	}
	return v
}

// send makes a request without Vault's Go client, and returns the response's JSON, or nil if it has no body.
func (s *site) send(header http.Header, method, path string, body object, status int) (answer object) {
	s.t.Helper()
	var text []byte
	if body != nil {
		text = must(json.Marshal(body))(s.t)
	}
	q := must(http.NewRequestWithContext(s.t.Context(), method, s.Vault[1]+path, bytes.NewReader(text)))(s.t)
	q.Header = header
	response := must(s.root().CloneConfig().HttpClient.Do(q))(s.t)
	defer response.Body.Close()
	text = must(io.ReadAll(response.Body))(s.t)
	if response.StatusCode != status || len(text) > 0 && json.Unmarshal(text, &answer) != nil {
		s.t.Fatalf("%s %s: %s %s, want %d", method, path, response.Status, text, status)
	}
	return answer
}

func TestVaultSecretsOperator(t *testing.T) {
	s := newSite(t, "kv:GetSecret", "kms:Encrypt", "kms:Decrypt")
	mount := s.role + "-cache"
	check(t, s.root().Sys().Mount(mount, &api.MountInput{Type: "transit"}))
	must(s.root().Logical().Write(mount+"/keys/vso-client-cache", nil))(t)
	path := s.store("db")

	v, login := s.pod("kubernetes")
	renewed := must(v.Logical().Write("/auth/token/renew-self", nil))(t) // It gives up if this fails.
	if a := renewed.Auth; !login.Auth.Renewable || !a.Renewable || a.Accessor == "" || a.ClientToken != v.Token() ||
		a.LeaseDuration > login.Auth.LeaseDuration+1 || a.LeaseDuration < 3000 {
		t.Fatalf("a lease of %d s is renewed as %d s, renewable %t", login.Auth.LeaseDuration, a.LeaseDuration,
			a.Renewable)
	}
	secret := must(v.Logical().ReadWithData("secret/data/"+path, map[string][]string{"version": {"1"}}))(t)
	same(t, "the password", at(secret.Data, "data", "password"), "hunter2")

	cached := base64.StdEncoding.EncodeToString(must(json.Marshal(renewed))(t))
	sealed := must(v.Logical().Write(mount+"/encrypt/vso-client-cache",
		object{"name": "vso-client-cache", "plaintext": cached}))(t)
	opened := must(v.Logical().Write(mount+"/decrypt/vso-client-cache",
		object{"name": "vso-client-cache", "ciphertext": sealed.Data["ciphertext"]}))(t)
	same(t, "the cache has the login", opened.Data["plaintext"] == cached, true)
	check(t, v.Auth().Token().RevokeSelf(""))
	s.dead(v.Token())
}

func TestExternalSecrets(t *testing.T) {
	s := newSite(t, "kv:*")
	path, pushed := s.store("db"), s.role+"/pushed"
	// After every synchronization it looks its token up, and revokes it.
	finish := func(v *api.Client) {
		token := must(v.Auth().Token().LookupSelf())(t).Data
		must(time.Parse(time.RFC3339, token["expire_time"].(string)))(t)
		if token["type"] != "service" || must(token["ttl"].(json.Number).Int64())(t) < 60 {
			t.Fatalf("the token has the type %v and the ttl %v", token["type"], token["ttl"])
		}
		check(t, v.Auth().Token().RevokeSelf(v.Token()))
		s.dead(v.Token())
	}
	v, _ := s.pod("kubernetes")
	store := v.Logical()
	same(t, "the password", at(must(store.Read("secret/data/"+path))(t).Data, "data", "password"), "hunter2")
	same(t, "the list", must(store.List("secret/metadata/" + s.role + "/"))(t).Data["keys"], "[db]")

	same(t, "the secret is missing", must(store.Read("secret/data/"+pushed))(t) == nil, true)
	must(store.Write("secret/metadata/"+pushed, object{"custom_metadata": object{"managed-by": "external-secrets"}}))(t)
	must(store.Write("secret/data/"+pushed, object{"data": object{"a": "b"}, "options": object{"cas": 0}}))(t)
	metadata := must(store.Read("secret/metadata/" + pushed))(t).Data
	same(t, "the manager", at(metadata, "custom_metadata", "managed-by"), "external-secrets")
	same(t, "the version", metadata["current_version"], 1)
	must(store.Delete("secret/data/" + pushed))(t)
	must(store.Delete("secret/metadata/" + pushed))(t)
	finish(v)

	key := s.Run(`lockstep user create $USER; lockstep user policy put $USER rights policy.json
		lockstep access-key create $USER -o json --wait all`, "USER="+s.role)
	field := func(name string) string {
		return regexp.MustCompile(`"` + name + `": "([^"]*)"`).FindStringSubmatch(key)[1]
	}
	for range 2 {
		v := s.as(2, "")
		must(v.Auth().Login(t.Context(), must(approle.NewAppRoleAuth(field("access_key_id"),
			&approle.SecretID{FromString: field("secret_access_key")}))(t)))(t)
		must(v.Logical().Read("secret/data/" + path))(t)
		finish(v)
	}
}

func TestCSIProvider(t *testing.T) {
	s := newSite(t, "kv:GetSecret")
	path, header := s.store("db"), http.Header{"X-Vault-Request": {"true"}}
	logIn := func() {
		login := s.send(header, "POST", "/v1/auth/kubernetes/login", object{"jwt": s.podToken(), "role": s.role}, 200)
		header.Set("X-Vault-Token", at(login, "auth", "client_token").(string))
	}
	logIn()
	same(t, "the password", at(s.send(header, "GET", "/v1/secret/data/"+path, nil, 200), "data", "data", "password"),
		"hunter2")
	// It never renews. After a 403 it logs in again, with the old token still in the header.
	s.Run("lockstep role revoke-sessions --wait all " + s.role)
	s.send(header, "GET", "/v1/secret/data/"+path, nil, 403)
	logIn()
	s.send(header, "GET", "/v1/secret/data/"+path+"?version=1", nil, 200)
}

func TestTerraformProvider(t *testing.T) {
	s := newSite(t, "kms:*", "kv:*", "vault:*")
	v := s.as(1, "")
	login := must(v.Logical().Write("auth/jwt/login", object{"role": s.role, "jwt": s.podToken()}))(t)
	v.SetToken(login.Auth.ClientToken)
	if ttl := must(must(v.Auth().Token().LookupSelf())(t).TokenTTL())(t); ttl < 15*time.Minute {
		t.Errorf("the provider would warn of a token that lasts %s", ttl)
	}
	child := must(v.Auth().Token().Create(&api.TokenCreateRequest{DisplayName: "terraform", TTL: "1200s",
		ExplicitMaxTTL: "1200s", Renewable: new(false)}))(t)
	same(t, "the warnings", child.Warnings, "[]")
	v.SetToken(child.Auth.ClientToken)
	same(t, "the version", must(v.Sys().SealStatus())(t).Version, "1.15.0+lockstep")

	transit, kv := s.role+"/transit", s.role+"-kv"
	for path, kind := range map[string]string{transit: "transit", kv: "kv-v2"} {
		check(t, v.Sys().Mount(path, &api.MountInput{Type: kind, Description: "shop", Options: map[string]string{},
			Config: api.MountConfigInput{DefaultLeaseTTL: "0s", MaxLeaseTTL: "0s"}}))
		check(t, v.Sys().TuneMount(path, api.MountConfigInput{DefaultLeaseTTL: "3600s", MaxLeaseTTL: "0s",
			Options: map[string]string{}}))
		m := must(v.Sys().GetMount(path))(t)
		if version := m.Options["version"]; version != "" {
			m.Type += "-v" + version
		}
		same(t, "the mount", []any{m.Type, m.Description, m.Config.DefaultLeaseTTL, m.Accessor != ""},
			[]any{kind, "shop", 3600, true})
	}

	key := transit + "/keys/orders"
	must(v.Logical().Write(key, object{"type": "aes256-gcm96", "convergent_encryption": false, "derived": false,
		"auto_rotate_period": 30 * 86400, "key_size": 0}))(t)
	must(v.Logical().Write(key+"/config", object{"min_decryption_version": 1, "min_encryption_versoin": 0,
		"deletion_allowed": true, "exportable": false, "allow_plaintext_backup": false,
		"auto_rotate_period": 30 * 86400}))(t)
	described := must(v.Logical().Read(key))(t).Data
	for name, want := range (object{"type": "aes256-gcm96", "latest_version": 1, "min_available_version": 0,
		"min_decryption_version": 1, "min_encryption_version": 0, "deletion_allowed": true, "exportable": false,
		"auto_rotate_period": 30 * 86400}) {
		same(t, name, described[name], want)
	}
	must(v.Logical().Write(kv+"/data/db", object{"data": object{"a": "b"}, "cas": 0, "options": object{}}))(t)
	same(t, "the version", at(must(v.Logical().Read(kv+"/data/db"))(t).Data, "metadata", "version"), 1)

	must(v.Logical().Delete(key))(t)
	must(v.Logical().Delete(kv + "/metadata/db"))(t)
	check(t, v.Sys().Unmount(kv))
	check(t, v.Sys().Unmount(transit))
	if _, err := v.Sys().GetMount(transit); err == nil || !strings.Contains(err.Error(), "No secret engine mount at") {
		t.Errorf("a destroyed mount: %v", err)
	}
	check(t, s.as(0, login.Auth.ClientToken).Auth().Token().RevokeSelf(""))
	s.dead(v.Token())
}

// TestRookAndCephCSI replays libopenstorage/secrets, through which both keep the passphrases of volumes.
func TestRookAndCephCSI(t *testing.T) {
	s := newSite(t, "kv:GetSecret", "kv:PutSecret", "kv:DestroySecret")
	v, _ := s.pod("kubernetes")
	mount := must(v.Sys().ListMounts())(t)["secret/"]
	if mount == nil || mount.Options["version"] != "2" {
		t.Fatalf("secret/ is %+v", mount)
	}
	volume := "0001-0009-rook-ceph-0000000000000001-" + s.role
	same(t, "the passphrase is missing", must(v.Logical().Read("secret/data/"+volume))(t) == nil, true)
	must(v.Logical().Write("secret/data/"+volume, object{"data": object{"data": object{"passphrase": "p"}}}))(t)
	same(t, "the passphrase", at(must(v.Logical().Read("secret/data/"+volume))(t).Data, "data", "data", "passphrase"),
		"p")
	must(v.Logical().Delete("secret/metadata/" + volume))(t)
}

func TestCephSSES3(t *testing.T) {
	s := newSite(t, "kms:*")
	v, _ := s.pod("kubernetes")
	// The gateway sends no User-Agent, and names a key after its bucket's id. It gives up deleting the key if either
	// of the last two responses has a body.
	header := http.Header{"X-Vault-Token": {v.Token()}, "User-Agent": {""}}
	const bucket = "7d1f0c52-3b0e-4c7a-9d55-0a6c1e2f8b34.4137.1"
	s.send(header, "POST", "/v1/transit/keys/"+bucket, object{"type": "chacha20-poly1305", "derived": true}, 200)
	context := base64.StdEncoding.EncodeToString([]byte(`{"aws:s3:arn":"arn:aws:s3::tenant:photos/2027/cat 1.jpg"}`))
	made := s.send(header, "POST", "/v1/transit/datakey/plaintext/"+bucket, object{"context": context}, 200)
	plaintext := at(made, "data", "plaintext").(string)
	same(t, "the length of the key", len(must(base64.StdEncoding.DecodeString(plaintext))(t)), 32)
	opened := s.send(header, "POST", "/v1/transit/decrypt/"+bucket,
		object{"context": context, "ciphertext": at(made, "data", "ciphertext")}, 200)
	same(t, "the key is the same", at(opened, "data", "plaintext") == plaintext, true)
	s.send(header, "POST", "/v1/transit/keys/"+bucket+"/config", object{"deletion_allowed": true}, 204)
	s.send(header, "DELETE", "/v1/transit/keys/"+bucket, nil, 204)
}

func TestGitLabRunner(t *testing.T) {
	s := newSite(t, "kms:GenerateRandom")
	role, token := s.pipeline(object{"iss": "https://gitlab.example.com", "aud": "https://vault.example.com",
		"sub": "project_path:acme/shop:ref_type:branch:ref:main", "project_id": "22", "ref_protected": "true",
		"runner_id": 1, "user_identities": []object{{"provider": "ldap"}}, "ci_config_ref_uri": nil}, "kv:GetSecret")
	path := s.store("db")
	s.Run(s.Block("--default-role", "111122223333", s.Account, "build", role))
	for mount, login := range map[string]object{"jwt": {"jwt": token, "role": role}, "ci/gitlab": {"jwt": token}} {
		v := s.as(1, "")
		if h := must(v.Sys().Health())(t); !h.Initialized || h.Sealed {
			t.Fatalf("health %+v", h)
		}
		v.SetToken(must(must(v.Logical().Write("auth/"+mount+"/login", login))(t).TokenID())(t))
		same(t, "the password", at(must(v.Logical().Read("secret/data/"+path))(t).Data, "data", "password"), "hunter2")
	}
}

func TestGitHubAction(t *testing.T) {
	s := newSite(t, "kms:GenerateRandom")
	role, token := s.pipeline(object{"iss": "https://token.actions.githubusercontent.com",
		"aud": "https://github.com/acme", "sub": "repo:acme@11/shop@22:ref:refs/heads/main",
		"repository": "acme/shop", "head_ref": "", "run_number": "10"}, "kv:GetSecret")
	path, header := s.store("db"), http.Header{"Content-Type": {"application/json"}}
	login := s.send(header, "POST", "/v1/auth/jwt/login", object{"jwt": token, "role": role}, 200)
	header.Set("X-Vault-Token", at(login, "auth", "client_token").(string))
	// It puts the workflow's path after v1/ as it is, even if that begins with a slash.
	for _, prefix := range []string{"/v1/secret/data/", "/v1//secret/data/"} {
		same(t, "the password", at(s.send(header, "GET", prefix+path, nil, 200), "data", "data", "password"), "hunter2")
	}
}

func TestSpringVault(t *testing.T) {
	s := newSite(t, "kv:GetSecret")
	path, header := s.store("application"), http.Header{"Content-Type": {"application/json"}}
	login := at(s.send(header, "POST", "/v1/auth/kubernetes/login", object{"jwt": s.podToken(), "role": s.role}, 200),
		"auth")
	same(t, "renewable", at(login, "renewable"), true) // Otherwise it never logs in again.
	header.Set("X-Vault-Token", at(login, "client_token").(string))
	mount := at(s.send(header, "GET", "/v1/sys/internal/ui/mounts/secret/"+path, nil, 200), "data")
	same(t, "the mount", []any{at(mount, "path"), at(mount, "options", "version")}, "[secret/ 2]")
	same(t, "the password", at(s.send(header, "GET", "/v1/secret/data/"+path, nil, 200), "data", "data", "password"),
		"hunter2")
	s.send(header, "GET", "/v1/secret/data/"+path+"/production", nil, 404) // It tries a path for each profile.
	renewed := at(s.send(header, "POST", "/v1/auth/token/renew-self", nil, 200), "auth")
	same(t, "the token is the same", at(renewed, "client_token") == at(login, "client_token"), true)
	s.send(header, "POST", "/v1/auth/token/revoke-self", nil, 204)
	s.dead(header.Get("X-Vault-Token"))
}
