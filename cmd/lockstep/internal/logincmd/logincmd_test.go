package logincmd

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// node fakes the routes that these commands call. Its codes have the form ROLE.CHALLENGE.
type node struct {
	URL       string
	mu        sync.Mutex
	lasts     time.Duration
	noConsole bool
	refusal   kms.Code // of the page for logins
	revoked   []string
	identity  string // what the last whoami presented
}

func newNode(t *testing.T) *node {
	n := &node{lasts: time.Hour}
	s := httptest.NewServer(n)
	t.Cleanup(s.Close)
	n.URL = s.URL
	return n
}

func (n *node) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch q.URL.Path {
	case "/v1/sys/health":
		fmt.Fprint(w, `{"initialized":true,"can_serve_crypto":true,"can_write":true}`)
	case "/v1/revoke-own-session":
		n.revoked = append(n.revoked, q.Header.Get("Authorization"))
		fmt.Fprint(w, `{}`)
	case loginPath:
		w.Header().Set("Lockstep-Refusal", string(n.refusal))
		if n.noConsole {
			http.NotFound(w, q)
		}
	case "/v1/redeem-login":
		var r kms.RedeemLoginRequest
		_ = json.NewDecoder(q.Body).Decode(&r)
		sum := sha256.Sum256([]byte(r.Verifier))
		role, ok := strings.CutSuffix(string(r.Code), "."+base64.RawURLEncoding.EncodeToString(sum[:]))
		if !ok {
			http.Error(w, `{"error":{"code":"invalid_identity_token","message":"Wrong code."}}`, http.StatusBadRequest)
			return
		}
		_ = json.NewEncoder(w).Encode(kms.SessionAnswer{AccessKeyID: "ASIA", SessionToken: kms.SensitiveString(role),
			Expiration:     time.Now().Add(n.lasts),
			AssumedRoleARN: "arn:aws:sts::000000000000:assumed-role/" + role + "/ann"})
	default:
		n.identity = q.Header.Get("Authorization")
		if user, _, ok := q.BasicAuth(); ok {
			n.identity = user
		}
		if n.identity == "" || n.lasts < 0 {
			http.Error(w, `{"error":{"code":"unauthenticated","message":"No."}}`, http.StatusUnauthorized)
			return
		}
		fmt.Fprint(w, `{}`)
	}
}

func (n *node) set(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
}

// person is somebody with a home, an environment and a browser.
type person struct {
	*testing.T
	env    map[string]string
	browse func(page url.Values, terminal io.Writer) // called for the address that a login prints
}

func newPerson(t *testing.T) *person {
	p := &person{T: t, env: map[string]string{"XDG_CONFIG_HOME": t.TempDir()}}
	p.browse = func(page url.Values, terminal io.Writer) {
		code := page.Get("role") + "." + page.Get("challenge")
		if page.Has("port") {
			p.comeBack(page, "state="+page.Get("state")+"&code="+code)
		} else {
			fmt.Fprintf(terminal, "\n %s \r\n", code)
		}
	}
	return p
}

func (p *person) comeBack(page url.Values, query string) (status int) {
	answer, err := http.Get("http://127.0.0.1:" + page.Get("port") + "/?" + query)
	if err != nil {
		p.Error(err)
		return 0
	}
	defer answer.Body.Close()
	return answer.StatusCode
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// run runs a command line, which may begin with variables. It returns all that is printed, with the error.
func (p *person) run(line string) string {
	words, env := strings.Fields(line), map[string]string{}
	for ; strings.Contains(words[0], "="); words = words[1:] {
		name, value, _ := strings.Cut(words[0], "=")
		env[name] = value
	}
	var out bytes.Buffer
	var browsing sync.WaitGroup
	defer browsing.Wait()
	in, terminal := io.Pipe()
	screen := writerFunc(func(b []byte) (int, error) {
		if found := regexp.MustCompile(`/ui/login\?(\S+)`).FindSubmatch(b); found != nil {
			page, _ := url.ParseQuery(string(found[1]))
			browsing.Go(func() { p.browse(page, terminal) })
		}
		return out.Write(b)
	})
	a := &cli.App{Streams: cli.Streams{In: in, Out: &out, Err: screen,
		Env: func(name string) string { return cmp.Or(env[name], p.env[name]) }}}
	root := cli.Group("lockstep", "", "", Commands(a)...)
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetArgs(words)
	if err := root.ExecuteContext(p.Context()); err != nil {
		fmt.Fprint(&out, "FAILED: ", a.WithAdvice(err))
	}
	return out.String()
}

func (p *person) sees(line string, texts ...string) {
	p.Helper()
	out := p.run(line)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			p.Errorf("%s: no %q in:\n%s", line, text, out)
		}
	}
}

// presents checks with which identity a command line reaches a node.
func (p *person) presents(line string, n *node, want string) {
	p.Helper()
	n.set(func() { n.identity = "no request" })
	out := p.run(line)
	n.set(func() {
		if n.identity != want {
			p.Errorf("%s presents %q, want %q:\n%s", line, n.identity, want, out)
		}
	})
}

// addProfile adds a profile whose access key has the profile's name.
func (p *person) addProfile(name string, n *node) {
	file := filepath.Join(p.TempDir(), "key")
	content := "LOCKSTEP_ACCESS_KEY_ID=" + name + "\nLOCKSTEP_SECRET_ACCESS_KEY=s"
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		p.Fatal(err)
	}
	p.sees("profile add "+name+" --addr "+n.URL+" --credentials "+file, "Profile "+name+" ")
}

func TestFlagsWinOverVariablesAndVariablesOverProfiles(t *testing.T) {
	p, prod, test := newPerson(t), newNode(t), newNode(t)
	p.addProfile("prod", prod)
	p.addProfile("test", test)
	p.presents("whoami", prod, "prod")
	p.presents("LOCKSTEP_PROFILE=test whoami", test, "test")
	p.presents("LOCKSTEP_PROFILE=test whoami --profile prod", prod, "prod")
	p.presents("LOCKSTEP_ACCESS_KEY_ID=own whoami", prod, "own")
	p.sees("whoami", "the credentials of profile prod")
	p.sees("profile use test", "now the default")
	p.presents("whoami", test, "test")

	p.sees("profile add test --addr "+prod.URL, "already exists")
	p.sees("profile add ../x --addr "+prod.URL, "is not a valid profile name")
	p.sees("profile set test --addr kms1", "is not a URL")
	p.sees("whoami --profile tset", "there is no profile tset; available profiles: prod, test")
	p.sees("profile remove test", "was removed")
	p.sees("profile show", "there is no default profile")
}

func TestAStoredIdentityStaysWithItsCluster(t *testing.T) {
	p, prod, other := newPerson(t), newNode(t), newNode(t)
	p.addProfile("prod", prod)
	for _, stored := range []string{"prod", "Bearer admin"} {
		p.presents("whoami --addr "+prod.URL+"/", prod, stored)
		p.presents("whoami --addr "+other.URL, other, "")
		p.presents("whoami --profile prod --addr "+other.URL+","+prod.URL, other, "")
		p.sees("LOCKSTEP_ADDR="+other.URL+" whoami --profile prod", "FAILED: LOCKSTEP_ADDR overrides profile prod")
		p.sees("login admin", "You are logged in")
	}
	p.sees("login elsewhere --addr "+other.URL, "You are logged in")
	p.sees("LOCKSTEP_ADDR="+other.URL+" credentials --token --profile prod", "FAILED: LOCKSTEP_ADDR overrides")
	third := newNode(t)
	p.presents("whoami --addr "+third.URL, third, "")
	p.sees("profile set prod --credentials= --addr "+third.URL, "was updated")
	p.presents("whoami", third, "")
}

func TestLoginAndLogout(t *testing.T) {
	p, n := newPerson(t), newNode(t)
	p.addProfile("prod", n)
	p.addProfile("second", n)
	p.sees("credentials admin --credential-process --profile prod", "run 'lockstep login admin --profile prod'")
	p.sees("login", "ROLE is missing")
	p.sees("login admin", "You are logged in", "ann")
	p.sees("SSH_CONNECTION=1 login reader", "Paste the code", "You are logged in")
	p.presents("whoami", n, "Bearer reader")
	p.presents("whoami --profile second", n, "second")
	p.presents("whoami --account 111122223333", n, "prod")
	p.sees("whoami -o json", `"source": "lockstep login"`)
	p.sees("credentials arn:aws:iam::000000000000:role/admin --credential-process", `"SessionToken": "admin"`)
	p.sees("LOCKSTEP_SESSION_TOKEN=own login admin", "LOCKSTEP_SESSION_TOKEN overrides this login")
	p.presents("LOCKSTEP_SESSION_TOKEN=own whoami", n, "Bearer own")
	files, _ := filepath.Glob(filepath.Join(p.env["XDG_CONFIG_HOME"], "lockstep", "logins", "*"))
	for _, file := range files {
		if info, _ := os.Stat(file); len(files) != 2 || info.Mode() != 0o600 && runtime.GOOS != "windows" {
			t.Errorf("%s has mode %s, among %d files", file, info.Mode(), len(files))
		}
	}

	n.set(func() { n.lasts = -time.Second })
	p.sees("login admin", "You are logged in")
	p.presents("whoami", n, "Bearer admin")
	p.sees("whoami", "your login has expired: run 'lockstep login admin', or 'lockstep logout'")
	p.sees("credentials --token", "FAILED: your login has expired")
	p.sees("logout", "out of the role admin", "out of the role reader")
	p.presents("whoami", n, "prod")
	n.set(func() {
		// The administrator's last session has expired, but the one that it replaced has not.
		if !slices.Contains(n.revoked, "Bearer admin") || !slices.Contains(n.revoked, "Bearer reader") {
			t.Errorf("logout revoked %q", n.revoked)
		}
		n.refusal = kms.CodeInvalidIdentityToken
	})
	p.sees("login admin", "FAILED: this account has no identity provider")
	n.set(func() { n.refusal = "" })
	n.set(func() { n.noConsole = true })
	p.sees("login admin", "console: false")
}

func TestOnlyTheConsolesAnswerEndsALogin(t *testing.T) {
	p, n := newPerson(t), newNode(t)
	p.env["LOCKSTEP_ADDR"] = n.URL
	p.browse = func(page url.Values, _ io.Writer) {
		if status := p.comeBack(page,
			"state=other&code=admin."+page.Get("challenge")); status != http.StatusBadRequest {
			t.Errorf("with another state: %d", status)
		}
		p.comeBack(page, "error=access_denied&state="+page.Get("state"))
	}
	p.sees("login admin", "FAILED: the login was cancelled")
	p.browse = func(_ url.Values, terminal io.Writer) { fmt.Fprintln(terminal, "admin.other") }
	p.sees("login admin --paste", "FAILED: Wrong code")
	p.sees("logout", "You were not logged in")
}

func TestAnIdentityFromTheEnvironmentDoesNotStraySilently(t *testing.T) {
	p, n := newPerson(t), newNode(t)
	p.addProfile("prod", n)
	p.sees("LOCKSTEP_ACCESS_KEY_ID=own whoami", "is used with the default profile", "LOCKSTEP_PROFILE=prod")
	if out := p.run("LOCKSTEP_ACCESS_KEY_ID=own LOCKSTEP_PROFILE=prod whoami"); strings.Contains(out, "is used with") {
		t.Error(out)
	}
	p.sees("LOCKSTEP_ADDR=https://kms credentials --token", "run 'lockstep login ROLE --addr https://kms'")
	p.sees("login admin", "You are logged in")
	out := p.run("credentials --export")
	if strings.Contains(out, "LOCKSTEP_") || !strings.Contains(out, "AWS_SESSION_TOKEN='admin'") {
		t.Error(out)
	}
}

func TestALoginDoesNotGiveWaySilently(t *testing.T) {
	p, n, added := newPerson(t), newNode(t), newNode(t)
	p.addProfile("prod", n)
	p.sees("login admin", "You are logged in")
	p.sees("profile set prod --addr "+added.URL, "was updated")
	p.presents("whoami", added, "Bearer none")
	added.set(func() { added.lasts = -1 })
	p.sees("whoami", "predates a change to the profile's addresses: run 'lockstep login admin'")
	p.sees("logout", "out of the role admin")
	p.presents("whoami", added, "prod")

	p.sees("profile set prod --account 111122223333 --addr "+n.URL, "was updated")
	p.sees("login admin --account 000000000000", "only with --account 000000000000")
}

func TestAProfilesCredentialsMustFitIt(t *testing.T) {
	p, n, file := newPerson(t), newNode(t), filepath.Join(t.TempDir(), "key")
	for content, want := range map[string]string{
		"LOCKSTEP_CLIENT_CERT=a.pem":                          "neither an access key nor a token",
		"LOCKSTEP_SESSION_TOKEN=t\nLOCKSTEP_ADDR=https://kms": "differs from the profile's",
		"LOCKSTEP_SESSION_TOKEN=t\nLOCKSTEP_ADDR=" + n.URL:    "the credentials of profile",
	} {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		p.run("profile add prod --addr " + n.URL + " --credentials " + file)
		p.sees("whoami", want)
	}
}
