package console

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

func TestEditingASecret(t *testing.T) {
	b := open(t)
	c := tenant(t)
	c.Script(t, "lockstep secret put kv/shop/env DB=hunter2 PORT=4000")
	b.signIn(c.URL, c.AccessKeyID, c.SecretAccessKey)
	b.visit(c.URL + "/ui/secrets/secret?name=kv/shop/env")
	change := func() {
		b.click("Show the value")
		b.click("Change")
		b.sees("Change a field of kv/shop/env", "Value of DB")
	}

	for _, interrupt := range []func(){
		func() { b.do(chromedp.Reload()) },
		func() {
			b.click("Keys")
			b.back()
		},
		func() {
			b.until(`fetch("/ui/sign-in", {method: "POST", body: "do=out"}).then(() => window.out = true)`)
			b.until(`window.out`)
			b.click("Save")
			b.fill("Access key ID", c.AccessKeyID, "Secret access key", c.SecretAccessKey)
			b.click("Sign in")
		},
	} {
		change()
		interrupt()
		b.sees("The edit form was closed", "Show the value")
		b.lacks("hunter2", "<textarea")
	}
	b.checkPage("edit-closed")

	change()
	b.checkPage("edit-change")
	b.fill("Value of DB", "hunter3\n")
	b.click("Save")
	b.sees("Its value ends with a newline")
	b.checkPage("edit-newline")

	b.click("Set a field")
	b.fill("Field", "stripe-key", "Value", "a")
	b.click("Save")
	b.sees(`will refuse this secret: the field "stripe-key"`)
	b.checkPage("edit-run")
	b.click("Show the value")
	b.sees("DB (ends with a newline)")
	b.checkPage("edit-shown")

	const want = `{"DB":"hunter3\n","PORT":"4000","stripe-key":"a"}`
	if got := strings.TrimSpace(c.Script(t, "lockstep secret get kv/shop/env")); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestARestoredDraftDoesNotReplaceANewerPolicy(t *testing.T) {
	b := open(t)
	c := tenant(t)
	c.Script(t, "lockstep user create ann")
	put := func(action string) {
		c.Script(t, "echo '"+allow(action)+"' | lockstep user policy put ann own -")
	}
	put("kms:Encrypt")
	b.signIn(c.URL, c.AccessKeyID, c.SecretAccessKey)
	b.visit(c.URL + "/ui/access/edit?of=user&name=ann&policy=own")

	// Chromium restores only what was really typed.
	b.until(`(document.querySelector("[name=document]").select(), true)`)
	b.until(`(document.querySelector("[name=document]").focus(), true)`)
	b.do(chromedp.KeyEvent("{}"))
	b.sees("Line 1")
	b.click("Keys")
	put("kms:Sign")
	b.back()
	b.until(`document.querySelector("[name=document]").value == "{}"`)

	b.fill("Document", allow("kms:Decrypt"))
	b.click("Save")
	b.sees("a document that you have not seen")
}

func TestAManagedKeyAndItsReview(t *testing.T) {
	b := open(t)
	c := tenant(t)
	c.Script(t, `lockstep secret put kv/shop/env A=b
		lockstep key create --alias orders
		lockstep key create --alias `+strings.Repeat("long", 50)+`
		lockstep user create ann
		lockstep key allow orders --user ann`)
	b.signIn(c.URL, c.AccessKeyID, c.SecretAccessKey)
	b.click("Keys")
	b.click("alias/aws/kv")
	b.sees("This is a managed key")
	b.lacks("Disable or delete", "Add an alias", "Set a tag", "Turn off")
	b.checkPage("key-managed")
	b.press("Rotate")
	b.click("Confirm")
	b.sees("The key was rotated")

	b.visit(c.URL + "/ui/access/show?who=ann")
	b.checkPage("review-names")
	for _, width := range []int64{360, 1000, 1280, 1600} {
		b.do(chromedp.EmulateViewport(width, 800))
		const lines = `[...document.links].find((a) => a.innerText == "alias/orders").getClientRects().length`
		if got := eval[int](b, lines); got != 1 {
			t.Errorf("at %d pixels, alias/orders takes %d lines, want 1", width, got)
		}
	}

	c.Script(t, "lockstep key allow "+strings.Repeat("long", 50)+" --user ann")
	b.do(chromedp.Reload())
	b.checkPage("review-long-name")
}
