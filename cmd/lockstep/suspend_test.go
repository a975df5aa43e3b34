package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// inSession runs assume-role, and returns a person who uses the session.
func (p person) inSession(arguments string) person {
	p.t.Helper()
	var s kms.SessionAnswer
	if err := json.Unmarshal([]byte(p.does("assume-role --session-name work -o json "+arguments)), &s); err != nil {
		p.t.Fatal(err)
	}
	p.env = map[string]string{"LOCKSTEP_ADDR": p.env["LOCKSTEP_ADDR"], "LOCKSTEP_SESSION_TOKEN": string(s.SessionToken)}
	return p
}

func TestOffboardingPage(t *testing.T) {
	admin := newRoot(t).hires("admin --policy LockstepAdministrator")
	admin.createsRole("deployer")
	shop := admin.hires("shop --policy LockstepAdministrator")
	shop.hires("app")
	session := shop.inSession("deployer")
	session.does("whoami")
	blocks := manual.Blocks(t, "../../docs/operations/offboarding.md", "")
	says := []string{"user/app", "assumed-role/deployer", "shop", "suspended", "no longer suspended"}
	for line := range strings.Lines(strings.Join(blocks, "")) {
		if command, ok := strings.CutPrefix(line, "lockstep "); ok {
			admin.gets(0, command, says[0])
			says = says[1:]
		}
	}
	shop.does("whoami")
	session.gets(1, "whoami", "unauthenticated")
	admin.gets(0, "access resume shop", "was not suspended")
}

func TestSuspendFindsAPersonByName(t *testing.T) {
	root, issuer, ca := newRoot(t), oidctest.New(t), filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, []byte(issuer.CA()), 0o600); err != nil {
		t.Fatal(err)
	}
	issuer.SetNow(time.Now)
	root.does("oidc-provider create " + issuer.URL() + " --client-id lockstep --ca-file " + ca)
	root.piping(string(st.WebTrust(st.Operator, issuer.URL(), `{"StringLike":{"ISSUER:sub":"id/*"}}`))).
		does("role create --trust - staff")
	signIn := func(subject, claim, name string) person {
		return root.piping(issuer.Token(map[string]any{"aud": "lockstep", "sub": subject, claim: name})).
			inSession("staff --web-identity-token-file -")
	}
	ann, shop := signIn("id/1", "email", "ann@example.com"), signIn("id/2", "preferred_username", "shop")
	root.hires("shop")
	ann.does("whoami")

	root.gets(0, "audit search --principal ann@example.com", "GetCallerIdentity")
	root.gets(0, "audit search --principal id/1", "GetCallerIdentity")
	root.gets(1, "access suspend shop --yes", "id/2 --issuer")
	root.gets(1, "access suspend anne@example.com --yes", "--issuer")
	at := " --issuer " + issuer.URL()
	root.gets(1, "access suspend bo@example.com --yes"+at, "--exact")
	root.gets(2, "access suspend bo@example.com --yes --exact", "requires --issuer")
	root.gets(0, "access suspend bo@example.com --yes --exact"+at, "with exactly that subject")
	signIn("id/3", "email", "bo@example.com")
	root.gets(0, "access resume bo@example.com"+at, "no longer suspended")
	root.gets(1, "access suspend bo@example.com --yes --deleted", "ambiguous")

	signIn("id/4", "email", "O'Neil@example.com")
	signIn("id/4", "locale", "en").does("whoami")
	root.gets(0, "audit search --principal o'neil@Example.com", "GetCallerIdentity")
	root.gets(0, "access suspend o'neil@Example.com --yes"+at, "id/4 at ")
	root.gets(0, "audit search --principal shop", "subject/id/2")
	root.gets(0, "audit search --principal subject/id/2", "AssumeRoleWithWebIdentity")

	root.gets(0, "access suspend Ann@example.com --yes", "id/1 at ")
	ann.gets(1, "whoami", "unauthenticated")
	shop.does("whoami")
	root.does("oidc-provider delete "+strings.TrimPrefix(issuer.URL(), "https://"), "access suspend id/2 --yes")
	shop.gets(1, "whoami", "unauthenticated")
}

func TestSuspendingALeakedAccessKey(t *testing.T) {
	root := newRoot(t)
	shop := root.hires("shop")
	shop.does("whoami")
	key := shop.env["LOCKSTEP_ACCESS_KEY_ID"]
	root.gets(1, "access suspend --yes "+key, "user/shop")
	root.gets(1, "access suspend --yes --deleted "+key, "user/shop")
	root.gets(0, "access suspend shop --yes -o json", "last_used")
	shop.gets(1, "whoami", "unauthenticated")
	shop.env["LOCKSTEP_SECRET_ACCESS_KEY"] = strings.Repeat("x", 40)
	shop.gets(1, "key list", "unauthenticated")
	for _, name := range []string{"shop", key} {
		out := root.gets(0, "audit search --error unauthenticated --principal "+name, "GetCallerIdentity")
		if strings.Count(out, "Keys") != strings.Count(out, "unverified:") {
			t.Errorf("a wrong secret is attributed to the owner: %s", out)
		}
	}
}
