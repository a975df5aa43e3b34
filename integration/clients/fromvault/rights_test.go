package fromvault

import (
	"cmp"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

// trial is a request that is sent to both servers.
type trial struct {
	capability, path string
	body             object
	undo             func(root side) // restores which entries and keys exist
}

func (q trial) method() string {
	return cmp.Or(map[string]string{"read": "GET", "list": "LIST", "patch": "PATCH", "delete": "DELETE"}[q.capability],
		"PUT")
}

// rightsWorld is OpenBao and a cluster with the same entries, keys and roles.
type rightsWorld struct {
	t       *testing.T
	bao     side
	cluster *cluster.Cluster
	issuer  ed25519.PrivateKey
	trials  []trial
	remarks map[string][]string // by role

	requests, allowed, remarked, unremarked int
}

const rightsIssuer = "https://issuer.example"

func newRightsWorld(t *testing.T) *rightsWorld {
	public, private := must2(ed25519.GenerateKey(nil))
	w := &rightsWorld{t: t, bao: startBao(t), cluster: cluster.Start(t, cluster.Options{}), issuer: private}
	for path, kind := range map[string]string{"team/kv": "kv-v2", "old": "kv", "transit": "transit",
		"team/pay": "transit"} {
		w.bao.enable(t, path, kind)
	}
	w.bao.do(t, "PUT", "sys/auth/jwt", object{"type": "jwt"})
	key := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(public))})
	w.bao.do(t, "PUT", "auth/jwt/config", object{"bound_issuer": rightsIssuer, "jwt_supported_algs": "EdDSA",
		"jwt_validation_pubkeys": string(key)})
	for _, name := range []string{"a", "ab", "a/b", "a/b/b", "b/a/b", "data/a", "new", "a/new", "b/a/new"} {
		w.addEntry("old/"+name, "old/"+name)
		for _, mount := range []string{"secret/", "team/kv/"} {
			w.addEntry(mount+"data/"+name, mount+"metadata/"+name)
			w.add("read", mount+"subkeys/"+name, nil, nil)
			for _, route := range []string{"delete/", "undelete/", "destroy/"} {
				w.add("update", mount+route+name, object{"versions": []int{9999}}, nil)
			}
		}
	}
	for _, mount := range []string{"old/", "secret/metadata/", "team/kv/metadata/"} {
		for _, folder := range []string{"", "a/", "a/b/", "b/", "b/a/", "none/"} {
			w.add("list", mount+folder, nil, nil)
		}
	}
	w.bao.do(t, "PUT", "secret/config", object{"max_versions": 5})
	w.add("update", "secret/config", object{"max_versions": 5}, nil)
	w.add("update", "sys/tools/random/8", nil, nil)
	w.addKeys("transit/")
	w.addKeys("team/pay/")
	return w
}

func (w *rightsWorld) add(capability, path string, body object, undo func(side)) {
	w.trials = append(w.trials, trial{capability, path, body, undo})
}

// addEntry adds the trials of an entry, which exists unless it is called new.
func (w *rightsWorld) addEntry(data, metadata string) {
	value := object{"data": object{"a": "b"}}
	write, undo := "update", func(root side) { root.do(w.t, "PUT", data, value) }
	if strings.HasSuffix(data, "new") {
		write, undo = "create", func(root side) { root.do(w.t, "DELETE", metadata, nil) }
	}
	undo(w.bao)
	for i, path := range slices.Compact([]string{data, metadata}) {
		body := []object{value, {"max_versions": 3}}[i]
		w.add("read", path, nil, nil)
		w.add(write, path, body, undo)
		w.add("delete", path, nil, undo)
		if data != metadata {
			w.add("patch", path, body, nil)
		}
	}
}

func (w *rightsWorld) addKeys(mount string) {
	do := func(path string, in object) object { return w.bao.do(w.t, "PUT", mount+path, in) }
	plain, input := object{"plaintext": encoded}, object{"input": encoded}
	for _, name := range []string{"a", "a.b"} {
		do("keys/"+name, object{"exportable": true})
		sealed := object{"ciphertext": do("encrypt/"+name, plain)["ciphertext"]}
		for i, route := range []string{"encrypt/%s", "decrypt/%s", "rewrap/%s", "hmac/%s", "datakey/plaintext/%s",
			"datakey/wrapped/%s", "keys/%s", "keys/%s/rotate", "keys/%s/config"} {
			w.add("update", mount+fmt.Sprintf(route, name), []object{plain, sealed, sealed, input, nil}[min(i, 4)], nil)
		}
		w.add("read", mount+"keys/"+name, nil, nil)
		w.add("delete", mount+"keys/"+name, nil, nil) // Its config forbids that, so the key stays.
	}
	do("keys/b", object{"exportable": true, "type": "ecdsa-p256"})
	do("keys/b/rotate", nil)
	w.add("update", mount+"sign/b", input, nil)
	w.add("update", mount+"sign/b/sha2-256", input, nil)
	w.add("update", mount+"verify/b", object{"input": encoded, "signature": do("sign/b", input)["signature"]}, nil)
	w.add("read", mount+"export/public-key/b", nil, nil)
	remove := func(root side) {
		root.do(w.t, "PUT", mount+"keys/new/config", object{"deletion_allowed": true})
		root.do(w.t, "DELETE", mount+"keys/new", nil)
	}
	w.add("create", mount+"encrypt/new", plain, remove)
	w.add("update", mount+"keys/new", object{"derived": true}, remove)
	w.add("read", mount+"keys/new", nil, nil)
	w.add("list", mount+"keys/", nil, nil)
	w.add("update", mount+"random", nil, nil)
	w.add("update", mount+"random/16", nil, nil)
}

func pathBlock(path, capabilities, more string) string {
	return fmt.Sprintf("path %q {\ncapabilities = %s\n%s\n}\n", path,
		must(json.Marshal(strings.Fields(capabilities))), more)
}

func (w *rightsWorld) addRole(name string, policies ...string) {
	var names []string
	for i, text := range policies {
		names = append(names, fmt.Sprint(name, "-", i))
		w.bao.do(w.t, "PUT", "sys/policies/acl/"+names[i], object{"policy": text})
	}
	w.bao.do(w.t, "PUT", "auth/jwt/role/"+name, object{"role_type": "jwt", "user_claim": "sub",
		"bound_audiences": "vault", "bound_subject": "a", "token_policies": names, "token_ttl": "1h"})
}

// move drafts before the keys are moved, as the page does. It returns the draft's error.
func (w *rightsWorld) move() error {
	m := w.cluster.Manual(w.t, page)
	keys := object{"keys": []object{{"kty": "OKP", "crv": "Ed25519", "kid": "1",
		"x": base64.RawURLEncoding.EncodeToString(w.issuer.Public().(ed25519.PublicKey))}}}
	env := []string{"VAULT_ADDR=" + w.bao.url, "VAULT_TOKEN=" + w.bao.token,
		"JWKS_JWT=" + m.Write("jwks.json", string(must(json.Marshal(keys))))}
	out, err := w.cluster.Shell(w.t,
		"lockstep migrate vault --dry-run --hmac -o json --draft "+m.Dir+"/access.sh", env...)
	var report struct {
		Methods []struct {
			Roles []struct {
				Name   string
				Review []string
			}
		} `json:"auth_methods"`
	}
	check(json.Unmarshal([]byte(out), &report))
	w.remarks = map[string][]string{}
	for _, method := range report.Methods {
		for _, r := range method.Roles {
			w.remarks[r.Name] = r.Review
		}
	}
	m.Run(`lockstep migrate vault --hmac --version-keys; mkdir bin; ln -s "$0" bin/lockstep; `+
		`PATH=$PWD/bin:$PATH sh access.sh`, env...)
	out, failure := w.cluster.Shell(w.t, verifyCommand+" -o json | jq .differences", env...)
	if strings.Contains(out, "new draft") || err == nil && failure != nil {
		w.t.Errorf("--verify after a complete move: %v: %s", failure, out)
	}
	return err
}

func (w *rightsWorld) login(s side, role string) side {
	encode := func(v any) string { return base64.RawURLEncoding.EncodeToString(must(json.Marshal(v))) }
	token := encode(object{"alg": "EdDSA", "kid": "1"}) + "." + encode(object{"iss": rightsIssuer, "aud": "vault",
		"sub": "a", "iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix()})
	token += "." + base64.RawURLEncoding.EncodeToString(ed25519.Sign(w.issuer, []byte(token)))
	return s.as(s.as("").do(w.t, "PUT", "auth/jwt/login", object{"role": role, "jwt": token})["client_token"].(string))
}

var (
	refusalRemark = regexp.MustCompile(`^([a-z, ]+) on (\S+) is refused in Lockstep`)
	anySegment    = regexp.MustCompile(`\\\+|\\\{.*\\\}`)
)

// isNamedBy reports whether a remark names the trial's capability, and a path that matches it.
func (q trial) isNamedBy(remark string) bool {
	parts := refusalRemark.FindStringSubmatch(remark)
	if parts == nil || !strings.Contains(parts[1], q.capability) {
		return false
	}
	path := strings.ReplaceAll(anySegment.ReplaceAllString(regexp.QuoteMeta(parts[2]), "[^/]*"), `\*`, ".*")
	return regexp.MustCompile("^" + path + "/?$").MatchString(q.path)
}

// compareCallers sends every trial to both servers. No remark excuses a request that only the cluster allows.
func (w *rightsWorld) compareCallers(role string, callers ...side) {
	roots := []side{w.bao, sideOf(w.cluster)}
	for _, q := range w.trials {
		var status [2]int
		for i, caller := range callers {
			if status[i], _ = caller.send(q.method(), q.path, q.body); status[i]/100 == 2 {
				if status[i] = http.StatusOK; q.undo != nil {
					q.undo(roots[i])
				}
			}
		}
		if w.requests++; status[0] != http.StatusForbidden {
			w.allowed++
		}
		switch {
		case status[0] == status[1]:
		case status[1] == http.StatusForbidden && slices.ContainsFunc(w.remarks[role], q.isNamedBy):
			w.remarked++
		default:
			w.unremarked++
			w.t.Errorf("%s, %s on %s: %d in OpenBao, %d here", role, q.capability, q.path, status[0], status[1])
		}
	}
}

// compare is compareCallers for a migrated role, which also must not reach the copies of a key.
func (w *rightsWorld) compare(role string) {
	callers := []side{w.login(w.bao, role), w.login(sideOf(w.cluster), role)}
	w.compareCallers(role, callers...)
	there, _ := callers[0].send("PUT", "transit/sign/b", object{"input": encoded})
	if here, _ := callers[1].send("PUT", "transit/sign/b-v1", object{"input": encoded}); here == 200 && there != 200 {
		w.t.Errorf("%s signs with a copy of a key that it may not use", role)
	}
}

func TestOrdinaryRolesNeedNoRemark(t *testing.T) {
	w := newRightsWorld(t)
	w.bao.do(t, "PUT", "sys/auth/approle", object{"type": "approle"})
	for _, role := range []string{"auth/approle/role/a", "auth/approle/role/b"} {
		w.bao.do(t, "PUT", role, object{"token_ttl": "1h"})
		w.add("read", role+"/role-id", nil, nil)
		w.add("update", role+"/secret-id", nil, nil)
		w.add("list", role+"/secret-id/", nil, nil)
	}
	const all = "create read update patch delete list"
	var many []string
	for i := range 90 {
		many = append(many, pathBlock(fmt.Sprint("secret/data/", strings.Repeat("long", 20), i), "read", ""))
	}
	many = append(many, pathBlock("team/kv/data/a", "read", ""))
	roles := map[string][]string{
		"creator":  {pathBlock("secret/*", "create", "") + pathBlock("transit/*", "create", "")},
		"updater":  {pathBlock("secret/*", "update", "") + pathBlock("old/*", "update", "")},
		"patcher":  {pathBlock("secret/*", "patch", "")},
		"narrowed": {pathBlock("secret/*", all, ""), pathBlock("secret/+/a/*", "read list", "")},
		"folder":   {pathBlock("old/*", all, ""), pathBlock("old/a/*", "read list", "")},
		"transit":  {pathBlock("transit/*", all, "") + pathBlock("team/pay/+/a", "update", "")},
		"issuer": {pathBlock("auth/approle/role/+/secret-id", "update list", "") +
			pathBlock("auth/approle/role/a/role-id", "read", ""),
			pathBlock("auth/approle/role/b/*", "deny", "")},
		"twelve": many[79:],
		"long":   {strings.Join(many, "")},
	}
	for name, policies := range roles {
		w.addRole(name, policies...)
	}
	if err := w.move(); err != nil {
		t.Errorf("%v: %q", err, w.remarks)
	}
	for name := range roles {
		w.compare(name)
	}

	// Each server has issued its own secret ID. Whether the report finds that out depends on their clocks.
	const secretIDs = "auth/approle/role/a/secret-id"
	for _, accessor := range sideOf(w.cluster).do(t, "LIST", secretIDs, nil)["keys"].([]any) {
		sideOf(w.cluster).do(t, "PUT", secretIDs+"-accessor/destroy", object{"secret_id_accessor": accessor})
	}
	w.bao.do(t, "PUT", "identity/group", object{"name": "auditors", "policies": "narrowed-1"})
	sideOf(w.cluster).do(t, "PUT", "transit/keys/own", nil)
	sideOf(w.cluster).do(t, "PUT", "secret/data/own", entryOf("ours"))
	w.bao.run(t, w.cluster, false, "lockstep migrate vault --dry-run --only old --draft "+t.TempDir()+"/access.sh",
		"the group auditors (narrowed-1)", "did not come from Vault, such as own", "such as secret/own",
		"differs from Vault")
}

// randomBlock returns a rule that is made from the path of a trial.
func randomBlock(r *rand.Rand, q trial, template string) string {
	segments := strings.Split(q.path, "/")
	for i := range segments {
		if r.IntN(5) == 0 && (i > 0 && segments[i-1] != "team" || r.IntN(12) == 0) {
			segments[i] = "+"
		} else if segments[i] == "a" && r.IntN(25) == 0 {
			segments[i] = "\x00"
		}
	}
	path, mount := strings.Join(segments, "/"), len(segments[0])+1
	if segments[0] == "team" {
		mount += len(segments[1]) + 1
	}
	if r.IntN(3) > 0 {
		path = strings.TrimSuffix(path[:mount+r.IntN(len(path)-mount+1)], "+") + "*"
	} else if r.IntN(2) == 0 {
		path = strings.TrimSuffix(path, "/")
	}
	capabilities := slices.DeleteFunc(strings.Fields("create read update patch delete list sudo"),
		func(string) bool { return r.IntN(5) < 2 })
	if r.IntN(7) == 0 {
		capabilities = append(capabilities, "deny")
	}
	more := []string{`policy = "write"`, `policy = "read"`, `denied_parameters = {"data" = []}`, ""}[min(r.IntN(50), 3)]
	return pathBlock(strings.ReplaceAll(path, "\x00", template), strings.Join(capabilities, " "), more)
}

// TestRandomPolicies takes another seed from LOCKSTEP_SEED.
func TestRandomPolicies(t *testing.T) {
	const roles = 40
	seed := must(strconv.ParseUint(cmp.Or(os.Getenv("LOCKSTEP_SEED"), "1"), 10, 64))
	w, r := newRightsWorld(t), rand.New(rand.NewPCG(seed, 0))
	template := fmt.Sprintf("{{identity.entity.aliases.%s.name}}", w.bao.do(t, "GET", "sys/auth/jwt", nil)["accessor"])
	policies := make([][]string, roles)
	for i := range policies {
		// The rules of a role are mostly in one mount, so that they get in each other's way.
		mount := []string{"secret/", "old/", "transit/", "team/kv/", "team/pay/", ""}[i%6]
		near := slices.DeleteFunc(slices.Clone(w.trials),
			func(q trial) bool { return !strings.HasPrefix(q.path, mount) })
		policies[i] = make([]string, 1+r.IntN(3))
		for n := range 3 + r.IntN(12) {
			policies[i][n%len(policies[i])] += randomBlock(r, near[r.IntN(len(near))], template)
		}
		w.addRole(fmt.Sprint("role", i), policies[i]...)
	}
	err, whole := w.move(), 0
	for i := range policies {
		role, before := fmt.Sprint("role", i), w.unremarked
		if w.compare(role); w.unremarked > before || strings.Contains(fmt.Sprint(w.remarks[role]), "would also allow") {
			t.Errorf("%s has the remarks %q and the policies %s", role, w.remarks[role],
				strings.Fields(fmt.Sprint(policies[i])))
		}
		if w.remarks[role] == nil {
			whole++
		}
	}
	if whole < roles/4 || whole < roles && err == nil {
		t.Errorf("%d roles need no remark, and the draft ends with %v", whole, err)
	}
	t.Logf("seed %d: %d requests, of which OpenBao allows %d; %d differences with a remark and %d without; "+
		"%d of %d roles need no remark", seed, w.requests, w.allowed, w.remarked, w.unremarked, whole, roles)
}
