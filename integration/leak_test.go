package integration

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// leak is a cluster whose shares and disk an attacker has.
type leak struct{ *rekeying }

// member returns the first member with the given name in a JSON text, at any depth.
func (l leak) member(text, name string) string {
	l.t.Helper()
	_, rest, found := strings.Cut(text, `"`+name+`":`)
	var value string
	if err := json.NewDecoder(strings.NewReader(rest)).Decode(&value); !found || err != nil {
		l.t.Fatalf("no %s in %s", name, text)
	}
	return value
}

// byThePage runs the command of "After a leak" that begins with prefix. Pairs of a placeholder and its value follow.
func (l leak) byThePage(prefix string, placeholders ...string) string {
	l.t.Helper()
	for _, words := range inlineCommands(l.t, "operations/key-shares.md", "After a leak") {
		if line := strings.Join(words, " "); strings.HasPrefix(line, prefix) {
			return l.mustRun("lockstep "+strings.NewReplacer(placeholders...).Replace(line)+" -o json", l.c.Shares)
		}
	}
	l.t.Fatalf("the page has no command %q", prefix)
	return ""
}

// vault sends a request to the Vault API of a node.
func (l leak) vault(n *testcluster.Node, method, path, token, body string) (text string, ok bool) {
	q, err := http.NewRequestWithContext(l.t.Context(), method, "http://"+n.Config.VaultListen+"/v1/"+path,
		strings.NewReader(body))
	check(l.t, err)
	q.Header.Set("X-Vault-Token", token)
	a, err := http.DefaultClient.Do(q)
	check(l.t, err)
	defer a.Body.Close()
	all, err := io.ReadAll(a.Body)
	check(l.t, err)
	if a.StatusCode >= http.StatusTooManyRequests {
		l.t.Fatalf("%s: %s", path, all)
	}
	return string(all), a.StatusCode == http.StatusOK
}

// identifies returns a test of a credential at the REST API.
func (l leak) identifies(as client.Config) func(*testcluster.Node) bool {
	return func(n *testcluster.Node) bool {
		_, err := n.ClientWith(as).GetCallerIdentity(background(l.t))
		if err != nil && kms.CodeOf(err) != kms.CodeUnauthenticated {
			l.t.Fatal(err)
		}
		return err == nil
	}
}

// TestAfterALeak follows the page on processes with the default timing. One node is stolen, and another is down.
func TestAfterALeak(t *testing.T) {
	t.Parallel()
	l := leak{rekeyingOf(t, testcluster.Options{Nodes: 4, Processes: true,
		Config: func(_ int, c *config.Node) { c.VaultListen = freeport.Addr(t) }})}
	c := l.c
	waitForVoters(t, c, c.Nodes...)
	first, down, stolen := c.Nodes[0], c.Nodes[2], c.Nodes[3]
	trust := filepath.Join(t.TempDir(), "trust.json")
	check(t, os.WriteFile(trust, []byte(`{"Version": "2012-10-17", "Statement": {"Effect": "Allow",
		"Action": "sts:AssumeRoleWithWebIdentity", "Principal": {"Federated": "auth/approle"}}}`), 0o600))
	for _, line := range []string{"secret put kv/db password=leaked", "user create ann",
		"role create app --trust " + trust, "role update app --role-id app --token-ttl 20m --token-max-ttl 4h"} {
		l.mustRun("lockstep "+line+" --wait all", nil)
	}
	userKey := l.mustRun("lockstep access-key create ann -o json --wait all", nil)
	secretID := l.mustRun("lockstep role secret-id create app -o json --wait all", nil)
	keyOf := func(text string) client.Config {
		return client.Config{AccessKeyID: l.member(text, "access_key_id"),
			SecretAccessKey: l.member(text, "secret_access_key")}
	}
	login := func(n *testcluster.Node) (string, bool) {
		return l.vault(n, http.MethodPost, "auth/approle/login", "",
			fmt.Sprintf(`{"role_id":"app","secret_id":%q}`, l.member(secretID, "secret_id")))
	}
	// derive returns what the attacker can obtain with the leaked credentials.
	type credentials = map[string]func(*testcluster.Node) bool
	derive := func() credentials {
		said, _ := login(first)
		token := l.member(said, "client_token")
		all := credentials{"stored token": func(n *testcluster.Node) bool {
			_, ok := l.vault(n, http.MethodGet, "auth/token/lookup-self", token, "")
			return ok
		}}
		owners := map[string]*client.Client{"root": c.Client(), "user": first.ClientWith(keyOf(userKey))}
		for name, from := range owners {
			s, err := from.GetSessionToken(background(t), &kms.GetSessionTokenRequest{})
			check(t, err)
			all[name+" session"] = l.identifies(client.Config{SessionToken: string(s.SessionToken)})
		}
		return all
	}
	expect := func(when string, want bool, all credentials, nodes ...*testcluster.Node) {
		t.Helper()
		for _, n := range nodes {
			for name, works := range all {
				if works(n) != want {
					t.Errorf("%s: the %s works at %s: %t", when, name, n.Name, !want)
				}
			}
		}
	}
	leaked := credentials{
		"root key":  l.identifies(client.Config{AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey}),
		"user key":  l.identifies(keyOf(userKey)),
		"secret ID": func(n *testcluster.Node) bool { _, ok := login(n); return ok },
	}
	early := derive()
	expect("before", true, early, first)
	expect("before", true, leaked, first)
	l.mustRun("lockstep key create --alias orders --wait all", nil)
	// The attacker can make such a ciphertext at any time.
	forged, err := c.Client().Encrypt(background(t), &kms.EncryptRequest{KeyID: "alias/orders", Plaintext: []byte("x")})
	check(t, err)
	old, cluster := l.materialsIn(filepath.Join(t.TempDir(), "leaked.backup"))

	stolen.Kill()
	l.byThePage("operator remove", "NAME", stolen.Name)
	c.Nodes = c.Nodes[:3]
	down.Kill()
	l.awaitOutput("lockstep operator members", "not responding")
	status := l.discardByThePage(true)
	expect("right after the rekey", false, early, first)
	l.awaitOutput(status, "WAITING FOR "+down.Name+" (")
	l.mustRun("lockstep operator snapshot save "+filepath.Join(t.TempDir(), "new.backup"), nil)
	down.Start()
	down.Unseal()
	l.awaitOutput(status, "discarded on every node")
	if got := recoverable(t, append(dataDirs(c), stolen.DataDir()), cluster, c.Shares, old); got > 0 {
		t.Errorf("the new shares decrypt %d records of the leaked backup", got)
	}

	late := derive()
	root := keyOf(l.byThePage("operator root-access-key"))
	c.AccessKeyID, c.SecretAccessKey = root.AccessKeyID, root.SecretAccessKey
	l.byThePage("access-key create", "USER", "ann")
	l.byThePage("access-key delete", "USER", "ann", "ACCESS-KEY-ID", keyOf(userKey).AccessKeyID)
	l.byThePage("role secret-id create", "ROLE", "app")
	l.byThePage("role secret-id delete", "ROLE", "app", "ACCESSOR", l.member(secretID, "accessor"))
	l.byThePage("role revoke-sessions", "ROLE", "app")
	l.byThePage("key rotate KEY --wait all", "KEY", "orders")
	moved, err := down.Client().ReEncrypt(background(t),
		&kms.ReEncryptRequest{KeyID: "alias/orders", CiphertextBlob: forged.CiphertextBlob})
	check(t, err)
	l.byThePage("key rotation retire KEY --before N --wait all",
		"KEY", "orders --yes", "N", fmt.Sprint(moved.KeyVersion))
	for _, n := range c.Nodes {
		_, err := n.Client().Decrypt(background(t), &kms.DecryptRequest{CiphertextBlob: forged.CiphertextBlob})
		if kms.CodeOf(err) != kms.CodeKeyDisabled {
			t.Errorf("the leaked version at %s: got %v, want %s", n.Name, err, kms.CodeKeyDisabled)
		}
		_, err = n.Client().Decrypt(background(t), &kms.DecryptRequest{CiphertextBlob: moved.CiphertextBlob})
		check(t, err)
	}
	l.byThePage("key rotate alias/aws/kv")
	l.mustRun("lockstep secret put kv/db password=new --wait all", nil)
	for _, all := range []credentials{leaked, early, late} {
		expect("at the end", false, all, down)
	}
	if now, _ := l.materialsIn(filepath.Join(t.TempDir(), "last.backup")); len(now) != len(old)+2 {
		t.Errorf("got %d key versions after two rotations, want %d", len(now), len(old)+2)
	}
	l.decrypts()
}
