package console

import (
	"strings"
	"testing"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

// The test goes from three uninitialized nodes behind one host name to a decryption, using only clicks. Then nodes are
// killed and restarted.
func TestFirstStartAndFailures(t *testing.T) {
	b := open(t)
	c := cluster.Start(t, cluster.Options{TLS: true, Uninitialized: true})
	b.visit(c.URL)
	for b.text("h1") == "Waiting for the other nodes" {
		b.click("reload this page")
	}
	b.checkPage("start")
	b.click("Create the shares")
	b.click("Reveal")
	lost := b.text("#secret code")
	b.do(chromedp.Reload())
	b.sees("Call holder 2 of 5")
	b.lacks(lost)
	b.checkPage("holder")
	b.click("Start again")
	b.fill("Shares", "3", "Needed to unseal", "2")
	b.click("Create the shares")

	var secrets []string
	var id string
	for i := range 4 {
		b.click("Reveal")
		b.lacks(secrets...)
		secrets = append(secrets, b.text("#secret code"))
		switch i {
		case 0:
			b.checkPage("share")
		case 3:
			id = b.text("#access-key code")
			b.checkPage("root-key")
		}
		b.press("I have printed")
		b.click("Hide and continue")
	}
	give := func(button, share, answer string) {
		t.Helper()
		b.fill("Key share", share)
		b.click(button)
		b.sees(answer)
		b.lacks(share)
	}
	give("Prove", lost, "not one of the shares")
	give("Prove", secrets[1], "Share 2 is proven.")
	give("Prove", secrets[1], "already proven")
	give("Prove", secrets[0], "Share 1 is proven.")
	b.checkPage("prove")
	if out := c.Script(t, "lockstep operator status || true"); strings.Contains(out, "unsealed") {
		t.Errorf("unsealed before every share was proven:\n%s", out)
	}
	give("Prove", secrets[2], "Every holder has their share.")
	for _, node := range c.Nodes {
		b.visit(node + "/ui/unseal")
		b.sees("This node is unsealed")
	}

	c.AccessKeyID, c.SecretAccessKey = id, secrets[3]
	b.signIn(c.URL, id, secrets[3])
	b.checkPage("cluster-new")
	b.click("Keys")
	b.checkPage("keys-none")
	b.click("Create a key")
	b.fill("Alias", "first")
	b.click("Create the key")
	b.click("Try it")
	b.fill("Text", "hello, cluster")
	b.click("Encrypt")
	b.fill("Text", "")
	b.click("Decrypt")
	if got := b.text("#outcome pre"); got != "hello, cluster" {
		t.Errorf("decrypted %q", got)
	}
	b.lacks(secrets...)
	jar, err := chromedp.Call(b.ctx, network.GetCookies, network.GetCookiesParams{})
	b.must(err)
	if s := jar.Cookies[0]; len(jar.Cookies) != 1 || s.Name != "__Host-lockstep-session" || !s.HTTPOnly || s.SameSite != "Strict" {
		t.Errorf("%d cookies, the first %s, HttpOnly %t, SameSite %s", len(jar.Cookies), s.Name, s.HTTPOnly, s.SameSite)
	}
	b.until(`document.cookie == "" && localStorage.length + sessionStorage.length == 0`)

	c.Script(t, "lockstep operator seal --cluster")
	b.visit(c.Nodes[0] + "/ui/keys")
	give("Submit", "nonsense", "This is not a key share")
	give("Submit", secrets[2], "1 of 2 submitted")
	b.checkPage("unseal")
	give("Submit", secrets[0], "Sign out")
	c.AwaitLeader(t, 0, 1, 2)

	// The node that created a session dies, and the other nodes still accept the session.
	b.click("Sign out")
	b.signIn(c.Nodes[0], id, secrets[3])
	c.Kill(t, 0)
	c.AwaitLeader(t, 1, 2)
	b.visit(c.URL + "/ui/cluster")
	b.sees("node-0 is not responding", "Start node-0, or read its log", "2 of 3")
	b.checkPage("cluster-unwell")
	b.lacks("No schedule") // The dead node may have one.
	b.click("Backups")
	b.sees("some nodes did not report")
	b.visit(strings.Replace(c.Nodes[1], "127.0.0.1", "localhost", 1) + "/ui/keys")
	b.lacks("alias/first")
	b.fill("Access key ID", id, "Secret access key", secrets[3]) // Sign in again, because cookies are per host name.
	b.click("Sign in")
	b.sees("alias/first")

	c.Restart(t, 0)
	b.visit(c.Nodes[1] + "/ui/cluster")
	b.sees("node-0 is sealed", "submit key shares in the console")

	c.Kill(t, 0)
	c.Kill(t, 2)
	b.visit(c.Nodes[1] + "/ui/cluster")
	b.sees("cannot reach a majority", "node-2 is not responding")
	b.checkPage("cluster-alone")
}
