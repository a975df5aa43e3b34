package console

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

// walk goes through pages, and runs the commands and REST calls that they show.
type walk struct {
	*browser
	c   *cluster.Cluster
	ran map[string]bool
}

func (w *walk) offered() []string {
	return eval[[]string](w.browser, `[...document.querySelectorAll("#same code")].map((e) => e.textContent)`)
}

// run runs each line that has not run before.
func (w *walk) run(lines ...string) {
	w.Helper()
	for _, line := range lines {
		if !w.ran[line] {
			w.ran[line] = true
			w.c.Script(w.T, strings.Replace(line, "curl ", "curl -sS --fail-with-body ", 1))
		}
	}
}

// page waits for the texts, checks the page, and runs its commands.
func (w *walk) page(name string, texts ...string) {
	w.Helper()
	w.sees(texts...)
	w.checkPage(name)
	if len(w.offered()) == 0 {
		w.Errorf("%s shows no command", name)
	}
	w.run(w.offered()...)
}

// Every page is checked, and every command and REST call that it shows is run.
func TestEveryPage(t *testing.T) {
	b := open(t)
	c := cluster.Start(t, cluster.Options{})
	c.Script(t, ". testdata/shop.sh")
	w := &walk{b, c, map[string]bool{}}
	offered, run, page := w.offered, w.run, w.page
	b.visit(c.Nodes[0])
	page("sign-in", "Sign in")
	b.signIn(c.Nodes[0], c.AccessKeyID, c.SecretAccessKey)
	page("cluster", "3 of 3", "Leader", "in the last hour")
	b.until(`((t) => t.title.endsWith(" UTC") && t.textContent.includes(
		(new Date(t.dateTime).getUTCHours() + 9) % 24 + t.dateTime.slice(13, 19) + " GMT+9"
	))(document.querySelector("time"))`)

	b.click("Backups")
	page("backups-none", "Needs attention", "No node has a backup schedule")

	b.click("Keys")
	page("keys", "5 keys", "Rotation in 9", "Deletion in 14 days")
	b.fill("Search", "")
	b.do(chromedp.KeyEvent("TEAM=sh"))
	b.sees("2 keys")
	b.fill("Spec", "HMAC_256")
	b.sees("1 key", "alias/webhooks")
	b.fill("Search", "", "Spec", "", "Region", "eu-west-1")
	b.sees("LOCKSTEP_REGION=eu-west-1", "mrk-")
	run(offered()...)
	b.click("Create a key")
	b.fill("Description", "it's $HOME", "Tags", "a=b c")
	b.press("Equivalent CLI")
	b.sees("--tag 'a=b c'")
	page("key-new")

	for _, trial := range [][4]string{{"releases", "Sign", "Verify", "Valid"},
		{"webhooks", "Generate MAC", "Verify", "Valid"}, {"invoices", "Encrypt", "Decrypt", "Decrypted text"}} {
		b.click("Keys")
		b.click("alias/" + trial[0])
		b.click("Try it")
		b.fill("Text", "two\nlines")
		b.click(trial[1])
		b.click(trial[2])
		page("try-"+trial[0], trial[3])
	}
	b.fill("Encryption context", "another=context")
	b.click("Decrypt")
	b.sees("the encryption context matches the one used")

	b.click("Keys")
	b.click("alias/orders")
	page("key", "Rotated", "Next rotation", "Encrypt by root", "1 counted in the last 30 days")
	b.press("Rotate")
	b.checkPage("confirm")
	b.click("Confirm")
	b.sees("The key was rotated", "Rotated 2 times")
	b.click("Permissions")
	page("key-access", "user/shop")
	b.click("Key policy")
	page("key-policy", "This is the default policy")
	b.click("Edit the policy")
	page("editor-key", "The document is valid")
	b.click("Close")
	b.click("Disable or delete")
	b.sees("Recent callers", "Encrypt")
	b.checkPage("key-retire")
	retire := offered()
	b.click("Disable the key")
	b.click("Enable")
	b.click("Disable or delete")
	b.press("Nothing needs")
	b.click("Schedule the deletion")
	b.sees("Pending deletion", "in 30 days")
	b.checkPage("key-deleted")
	b.click("Cancel the deletion")
	run(retire[:len(retire)-1]...)

	for _, row := range [][3]string{{"Users", "shop", "use-keys"}, {"Groups", "developers", "shop"}, {"Roles", "auditor", "sts:AssumeRole"}, {"Policies", "use-keys", "user/shop"}} {
		b.click("Access")
		b.click(row[0])
		page(strings.ToLower(row[0]))
		b.click(row[1])
		page(row[1], row[2])
	}
	b.click("Edit")
	page("editor-policy")
	b.click("Access")
	b.click("Check")
	b.fill("Principal", "shop", "Resource", "alias/invoices")
	b.click("Explain")
	page("check", "Yes, because", "policy/use-keys")
	b.click("Review")
	page("review-own", "What you may use")
	b.fill("User, role or subject", "shop")
	b.click("Show")
	page("review", "What user/shop may use", "alias/invoices")

	b.click("Audit log")
	page("trail")
	b.fill("Resource", "alias/invoices")
	b.click("Filter")
	b.click("Encrypt")
	b.lacks(">Decrypt<")
	run(offered()...)
	b.click("Follow live")
	c.Script(t, "lockstep key disable alias/invoices; ! lockstep encrypt alias/invoices --plaintext-text hello --context order=17")
	b.until(`document.querySelector("#records tr:first-child .bad")`)
	b.checkPage("trail-live")
	b.click(b.text("#records time"))
	page("record", "root sent this request with alias/invoices", `"order": "17"`)
	b.visit(c.Nodes[0] + "/ui/keys/us-east-1/alias%2Fnone")
	b.sees("Check the name")
	b.checkPage("problem")
}

func TestPolicyEditor(t *testing.T) {
	b := open(t)
	c := tenant(t)
	c.Script(t, "lockstep key create --alias alias/first")
	b.signIn(c.URL, c.AccessKeyID, c.SecretAccessKey)
	b.click("Access")
	b.fill("Name of a new user", "shop")
	b.click("Create a user")
	b.click("Write a policy")
	b.fill("Name", "read", "Document", "{\n  \"Statement\": [,\n}")
	b.sees("Line 2, column")
	b.press("Line 2")
	b.until(`getSelection().toString() == '  "Statement": [,'`)
	b.click("Save")
	b.until(`document.querySelector(".bad[role=alert]") && document.querySelector("textarea").value.includes("[,")`)
	b.fill("Document", allow("kms:Decrpyt"))
	b.until(`document.querySelector("#lint .warn").innerText.includes("Decrpyt")`)
	b.fill("Principal", "shop", "Action", "decrypt", "Resource", "alias/first")
	// Wait for the new page, because the old page may show the same result.
	b.navigate(func() { b.do(chromedp.KeyEvent("\r")) })
	b.sees("No, because")
	b.checkPage("editor")
	b.fill("Document", allow("kms:Decrypt"))
	b.sees("The document is valid")
	b.click("Save")
	b.sees("saved and is in effect", "Yes, because")

	c.Script(t, "echo '"+allow("kms:GetPublicKey")+"' | lockstep user policy put shop read")
	b.fill("Document", allow("kms:Encrypt"))
	b.click("Save")
	b.sees("Nothing was saved", "kms:GetPublicKey")
	b.click("Save")
	b.sees("saved and is in effect", "No, because")

	for _, kind := range [][2]string{{"Roles", "Trust policy"}, {"Policies", "Document v1"}} {
		b.click("Access")
		b.click(kind[0])
		b.click("Create a")
		b.sees("The document is valid")
		b.fill("Name", "made")
		b.click("Save")
		b.sees(kind[1])
	}
}

// Markup is submitted in each field of each form, and stored markup must be displayed as text.
func TestMarkupStaysText(t *testing.T) {
	const markup = `"'></textarea></title><x-typed x-typed>{{.}}`
	b := open(t)
	c := tenant(t)
	c.Script(t, "lockstep group create g; lockstep user create u; echo '"+allow("kms:Sign")+"' | lockstep policy create p")
	clean := func() {
		t.Helper()
		if eval[bool](b, `!document.body.dataset.page || document.querySelector("x-typed, [x-typed]") != null`) {
			t.Fatalf("markup, or no page, at %s", eval[string](b, "location.href"))
		}
	}
	b.signIn(c.URL, c.AccessKeyID, c.SecretAccessKey)
	b.click("Create a key")
	b.fill("Description", markup)
	b.click("Create the key")
	key := eval[string](b, "location.pathname")
	b.click("Try it")
	b.fill("Text", markup, "Encryption context", "a="+markup)
	b.click("Encrypt")
	b.click("Decrypt")
	if got := b.text("#outcome pre"); got != markup {
		t.Errorf("decrypted %q", got)
	}
	b.click("Activity")
	b.click(b.text("#records time"))
	b.sees("<x-typed")
	clean()
	b.visit(c.URL + "/ui/secrets/write")
	b.fill("Name", "kv/a", "Value", script(`{%s: %s}`, markup, markup))
	b.click("Save")
	b.click("Show the value")
	if got := b.text("#value dd code"); got != markup {
		t.Errorf("the secret is shown as %q", got)
	}
	clean()
	b.click("Keys")
	b.fill("Search", markup)
	b.until(`location.search.includes("x-typed") && document.querySelector("#found").innerText.includes("<x-typed")`)
	clean()

	const forms = `[...document.querySelectorAll("main form")].filter((f) => f.querySelector("input:not([type=hidden]), textarea"))`
	for _, path := range []string{"/ui/keys", "/ui/keys/new", key, key + "/access", key + "/try",
		key + "/retire", key + "/grants", "/ui/secrets", "/ui/secrets/write", "/ui/secrets/write?name=kv/a",
		"/ui/access/identity?kind=user&name=u", "/ui/access/delete?kind=user&name=u", "/ui/access", "/ui/access/check",
		"/ui/access/edit?of=new-policy", "/ui/access/identity?kind=group&name=g",
		"/ui/access/show", "/ui/kmip", "/ui/trail", "/ui/unseal", "/ui/sign-in", "/ui/sign-in?do=provider"} {
		for i, n := 0, 1; i < n; i++ {
			b.visit(c.URL + path)
			clean()
			n = eval[int](b, forms+".length")
			eval[bool](b, script(`((form) => {
				for (const field of form.querySelectorAll("input, textarea, option")) {
					field.removeAttribute("type");
					if (!field.closest("[name=region]")) field.value = %s;
				}
				form.noValidate = true;
				form.requestSubmit(form.querySelector("button:not([hidden])"));
				return window.left = true;
			})(`, markup)+fmt.Sprintf("%s[%d])", forms, i))
			b.until("!window.left")
			clean()
		}
	}
}

func TestKeyboardAloneWithoutScripts(t *testing.T) {
	b := open(t)
	c := tenant(t)
	_, err := chromedp.Call(b.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true})
	b.must(err)
	tabTo := func(name, keys, then string) {
		t.Helper()
		for range 40 {
			if eval[bool](b, script(`((e) => [e.name, e.innerText].includes(%s) && getComputedStyle(e).outlineStyle != "none")(document.activeElement)`, name)) {
				b.do(chromedp.KeyEvent(keys))
				b.sees(then)
				return
			}
			b.do(chromedp.KeyEvent("\t"))
		}
		t.Fatalf("the focus never shows on %q", name)
	}
	b.visit(c.URL)
	tabTo("id", c.AccessKeyID+"\t"+c.SecretAccessKey+"\r", "There is no key")
	tabTo("Create a key", "\r", "The name that applications use")
	tabTo("alias", "typed\r", "The key was created")
	b.until(`!document.querySelector("time").title`) // proves that no script has run
	tabTo("Rotate", "\r", "Confirm")
	tabTo("Confirm", "\r", "The key was rotated")
	tabTo("Keys", "\r", "1 key")
	tabTo("q", "other\r", "0 keys")
}

func TestAuditFindsFaults(t *testing.T) {
	b := open(t)
	b.visit(`data:text/html,<body style="background:white"><main><input id=a><button id=a tabindex=2></button><table></table></main><p style="color:gray;width:200vw">pale`)
	found := strings.Join(eval[[]string](b, audit), "\n")
	for _, rule := range []string{"contrast", "overflow", "label", "name", "keyboard", "table", "id", "landmark", "outline"} {
		if !strings.Contains(found, rule+":") {
			t.Errorf("the rule %s finds nothing:\n%s", rule, found)
		}
	}
}
