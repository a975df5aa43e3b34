package main

import (
	"encoding/json"
	"maps"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// person types commands at a real service.
type person struct {
	t     *testing.T
	env   map[string]string
	input string
}

func newRoot(t *testing.T) person { return newRootWith(t, st.Options{}) }

func newRootWith(t *testing.T, o st.Options) person {
	t.Parallel()
	cluster := st.New(t)
	s := httptest.NewServer(handler(&node{}, cluster.Node(o).Service))
	t.Cleanup(s.Close)
	return person{t, map[string]string{"LOCKSTEP_ADDR": s.URL, "LOCKSTEP_ACCESS_KEY_ID": cluster.Root.AccessKeyID,
		"LOCKSTEP_SECRET_ACCESS_KEY": cluster.Root.Secret}, "hello"}
}

func (p person) piping(input string) person {
	p.input = input
	return p
}

// gets runs a command, and checks its exit status and that it says something.
func (p person) gets(status int, line, says string) string {
	p.t.Helper()
	code, out, problem := lockstep(p.t, p.env, p.input, strings.Fields(line)...)
	if code != status || !strings.Contains(out+problem, says) {
		p.t.Errorf("%s: status %d, want %d and %q:\n%s%s", line, code, status, says, out, problem)
	}
	return out
}

func (p person) does(lines ...string) (out string) {
	p.t.Helper()
	for _, line := range lines {
		out = p.gets(0, line, "")
	}
	return out
}

func (p person) isDenied(lines ...string) {
	p.t.Helper()
	for _, line := range lines {
		p.gets(1, line, "access_denied")
	}
}

func (p person) hires(arguments string) person {
	p.t.Helper()
	var key kms.AccessKeyAnswer
	if err := json.Unmarshal([]byte(p.does("user create --access-key -o json "+arguments)), &key); err != nil {
		p.t.Fatal(err)
	}
	p.env = maps.Clone(p.env)
	p.env["LOCKSTEP_ACCESS_KEY_ID"] = key.AccessKey.AccessKeyID
	p.env["LOCKSTEP_SECRET_ACCESS_KEY"] = string(key.SecretAccessKey)
	return p
}

func (p person) createsRole(name string) {
	p.t.Helper()
	p.piping(string(st.TrustPolicy(st.IAMARN(st.Operator, "root")))).does("role create --trust - " + name)
}

func TestAllow(t *testing.T) {
	admin := newRoot(t).hires("admin --policy LockstepAdministrator --idempotency-key once")
	shop := admin.hires("shop")
	admin.does("key create --alias orders", "key allow orders --user shop", "secret allow kv/shop/ --user shop",
		"key create --alias other", "secret put kv/shop/db a=b --key other", "secret put kv/shopping/db a=b")
	sealed := shop.piping(shop.does("encrypt orders"))
	sealed.does("decrypt", "key describe orders", "generate-data-key orders", "secret get kv/shop/db",
		"secret list kv/shop/")
	shop.isDenied("encrypt other", "key disable orders", "secret get kv/shopping/db", "secret list kv/",
		"secret put kv/shop/db a=c", "key allow orders --user shop")
	admin.gets(0, "who-can orders decrypt", "user/shop")
	admin.gets(0, "who-can kv/shop/db read", "user/shop")
	if out := admin.does("who-can kv/shop/db write"); strings.Contains(out, "user/shop") {
		t.Errorf("a reader is listed among the writers:\n%s", out)
	}
	admin.gets(0, "policy explain --principal shop --action GetSecret --resource kv/shop/db", "(allowed)")

	admin.gets(0, "secret allow kv/shop/ --user shop --to write", "read, write")
	shop.does("secret put kv/shop/db a=c")
	shop.isDenied("encrypt other --context kv:name=kv/shop/db", "secret destroy kv/shop/db 1 --yes")
	admin.does("key disallow orders --user shop --to decrypt")
	sealed.isDenied("decrypt")
	shop.does("encrypt orders")
	admin.does("key disallow orders --user user/shop", "key disallow orders --user shop",
		"secret disallow kv/shop/ --user shop")
	shop.isDenied("encrypt orders", "secret get kv/shop/db")
}

func TestAllowSaysWhatItCouldNotDo(t *testing.T) {
	root := newRoot(t)
	root.createsRole("app")
	root.does("key create --alias k", "secret allow kv/a/b/ --role app")
	root.gets(1, "secret disallow kv/a/ --role app", "inner folder kv/a/b/")
	root.gets(1, "secret disallow kv/a/b/c/ --role app", "may still read")
	root.gets(1, "secret allow kv --role app", "not the name of a secret")
	root.gets(0, "secret allow kv/a --role app", "If you meant a folder")
	root.gets(1, "secret allow kv/*/ --role app", "no wildcard")
	root.gets(1, "key allow k --role app --to sign", "encrypt, decrypt")
	root.gets(1, "key disallow k --user app", "no user/app")
	root.gets(2, "key allow k --role app --role other", "one identity")

	root.gets(1, "key disallow k --role app --wait all", "did not wait for any node")
	root.does("user create u", "secret put kv/x/db a=b --key k")
	root.piping(string(st.Permit("kms:GenerateDataKey kv:GetSecret", "arn:*:kms:*:*:* arn:*:kv:*:*:secret/kv/x/db"))).
		does("user policy put u own")
	root.gets(1, "key disallow k --user u", "may still encrypt")
	root.gets(1, "secret disallow kv/x/ --user u", "may still read")
	policy := regexp.MustCompile(`secrets-kv-a-b-\w+`).FindString(root.does("role policy list app"))
	root.piping(`{"Statement":{"Effect":"Deny","Action":"kms:*","Resource":"*"}}`).does("role policy put app " + policy)
	root.gets(1, "key allow k --role app", "still may not encrypt")
	root.gets(1, "secret allow kv/x/ --role app", "because of its key")
	root.gets(1, "secret allow kv/a/b/ --role app", "edited by hand")
}

// Another command runs between one command's read of the policy and its write.
func TestAllowUndoesNoConcurrentChange(t *testing.T) {
	root := newRoot(t)
	shop := root.hires("shop")
	root.does("key create --alias k", "key allow k --user shop --to decrypt")
	sealed := shop.piping(root.does("encrypt k"))
	overtaken := func(slow, fast string) {
		target, _ := url.Parse(root.env["LOCKSTEP_ADDR"])
		overtake := sync.OnceFunc(func() { root.does(fast) })
		s := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
			if r.In.Method == "POST" {
				overtake()
			}
			r.SetURL(target)
			r.Out.Host = r.In.Host
		}})
		defer s.Close()
		root.does(slow + " --addr " + s.URL)
	}
	overtaken("key allow k --user shop --to encrypt", "key disallow k --user shop --to decrypt")
	shop.does("encrypt k")
	sealed.isDenied("decrypt")
	overtaken("key disallow k --user shop --to encrypt", "key allow k --user shop --to decrypt")
	shop.isDenied("encrypt k")
	sealed.does("decrypt")
}

func TestBuiltInPolicies(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias k", "secret put kv/a a=b")
	for policy, may := range map[string][]string{
		"LockstepAuditor":          {"audit search", "user list", "secret describe kv/a", "who-can k decrypt"},
		"LockstepOperator":         {"operator members", "setting put revocation_bound 30s", "audit search"},
		"LockstepKeyAdministrator": {"key create --alias new", "key rotate k", "who-can k decrypt"},
	} {
		who := root.hires(policy + " --policy " + policy)
		who.does(may...)
		who.isDenied("encrypt k", "generate-data-key k", "secret get kv/a", "user create x", "account create")
	}
	root.gets(1, "policy delete LockstepAuditor", "built in")
	root.gets(1, "policy tag LockstepAuditor a=b", "built in")
	root.piping(root.does("policy version get LockstepOperator")).does("policy create LockstepAuditor --path /own/")
	root.gets(0, "user policy attach LockstepOperator LockstepAuditor", ":policy/own/LockstepAuditor")
	root.gets(1, "user create late --policy Mistyped", "no policy Mistyped")
	root.gets(1, "user get late", "not_found")
}

func TestNames(t *testing.T) {
	root := newRoot(t)
	shop := root.hires("shop --path /apps/")
	root.does("key create --alias orders", "key allow orders --user shop")
	shop.does("encrypt orders")
	arn := st.IAMARN(st.Operator, "user/apps/shop")
	for _, name := range []string{"shop", "SHOP", "user/shop", "user/apps/shop", arn} {
		root.gets(0, "user get "+name, arn)
		root.gets(0, "audit search --event encrypt --key orders --principal "+name, arn)
		root.gets(0, "policy explain --action encrypt --resource orders --principal "+name, "(allowed)")
	}
	root.gets(1, "user delete "+st.IAMARN("999999999999", "user/apps/shop"), "not a user of this account")
	root.gets(1, "user get role/shop", "not a user")
	root.gets(0, "audit search --principal shpo", "shpo was found")
	root.gets(1, "grant create orders --operation Decrypt --grantee shpo", "no user or role")
	root.gets(0, "audit search --event Encrpyt", "spelling")
	root.gets(0, "who-can orders kms:Decrpyt", "unknown action")

	root.does("key disallow orders --user shop", "access-key delete shop "+shop.env["LOCKSTEP_ACCESS_KEY_ID"],
		"user delete shop", "alias delete orders")
	root.gets(0, "audit search --principal shop --key orders", arn)
	root.gets(0, "audit report orders", arn)
	root.createsRole("shop")
	root.gets(1, "audit search --principal shop", "ambiguous")
	root.gets(0, "audit search --principal user/shop", arn)
	admin := root.hires("shop --policy LockstepAdministrator")
	root.gets(1, "policy explain --action encrypt --principal shop", "ambiguous")

	var session kms.SessionAnswer
	_ = json.Unmarshal([]byte(admin.does("assume-role shop --session-name o=27neil@example.com -o json")), &session)
	admin.env["LOCKSTEP_SESSION_TOKEN"] = string(session.SessionToken)
	admin.does("whoami")
	if out := root.gets(0, "audit search --principal o'neil@example.com", "neil"); strings.Count(out, "\n") != 2 {
		t.Errorf("the search for a person finds:\n%s", out)
	}
}

func TestEmptyGuards(t *testing.T) {
	root := newRoot(t)
	for _, line := range []string{"file decrypt --key=", "decrypt --key=", "re-encrypt k --from=",
		"file decrypt --out=",
		"user create u --boundary=", "key create --policy=", "key allow k --user u --to=", "key disable k --wait=",
		"secret put kv/a a=b --profile=", "encrypt k --addr=", "key create --region=",
		"key disable k --profile=", "operator init --recipient=", "assume-role r --policy-file=",
		"operator snapshot merge f --key=", "audit verify f --checkpoint=", "key delete-material k --material-id="} {
		root.gets(2, line, "is empty")
	}
	root.does("key create --description=", "key list --marker=")
}

func TestPublicKeyDestroysNoFile(t *testing.T) {
	root := newRoot(t)
	root.does("key create --alias s --key-spec ECC_NIST_EDWARDS25519", "key create --alias e --origin EXTERNAL")
	dir := t.TempDir()
	private := filepath.Join(dir, "signer.pem")
	other := filepath.Join(dir, "signer.der")
	_ = os.WriteFile(private, []byte("-----BEGIN EC PRIVATE KEY-----\n"), 0o600)
	_ = os.WriteFile(other, []byte("precious"), 0o600)
	root.gets(1, "key public-key s --out "+private, "holds a private key")
	root.gets(2, "key import-parameters e --public-key "+other+" --token "+other, "same file")
	root.gets(0, "key public-key s --out "+other, ".~1~")
	if kept, _ := os.ReadFile(other + ".~1~"); string(kept) != "precious" {
		t.Errorf("kept %q", kept)
	}
}

func TestDoctorNoticesTheRootKey(t *testing.T) {
	root := newRoot(t)
	admin := root.hires("admin --policy LockstepAdministrator")
	notices := func(p person) bool {
		_, out, _ := lockstep(t, p.env, "", "doctor", "-o", "json")
		return strings.Contains(out, "root_key")
	}
	if !notices(root) || notices(admin) {
		t.Error("doctor misjudges a root that has only made its successor")
	}
	if root.does("key create"); !notices(admin) {
		t.Error("doctor misses the root's work")
	}
}

func TestTablesLeaveSignaturesOut(t *testing.T) {
	t.Parallel()
	ofRelease3 := []byte(`{"requestParameters":{"policyArn":"a","policyArn":"a"}}`)
	page := &kms.LookupEventsAnswer{Events: []json.RawMessage{[]byte(`{"eventName":"AuditHead"}`), ofRelease3}}
	for flags, shown := range map[string]bool{"": false, "--event AuditHead": true, "-o json": true} {
		p := person{t: t, env: serve(t, &node{answers: map[*kms.Operation]any{kms.OpLookupEvents: page}})}
		if out := p.does("audit search " + flags); strings.Contains(out, "AuditHead") != shown {
			t.Errorf("with %q:\n%s", flags, out)
		}
	}
}
