package console

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	cdp "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

// An administrator's day, on a cluster that speaks TLS, so the REST calls that the pages show work only with the CA.
func TestADaysWork(t *testing.T) {
	b := open(t)
	c := cluster.Start(t, cluster.Options{TLS: true,
		Config: fmt.Sprintf("backup: {schedule: 24h, to: %q}\n", t.TempDir())})
	c.Script(t, ". testdata/shop.sh")
	b.signIn(c.Nodes[0], c.AccessKeyID, c.SecretAccessKey)
	ran := map[string]bool{}
	for _, part := range []struct {
		name string
		do   func(*walk)
	}{{"secrets", keepSecrets}, {"users", manageUser}, {"keys", shareKey}, {"trail", searchTime},
		{"backups", checkBackups}, {"rekey", followRekey}} {
		t.Run(part.name, func(t *testing.T) { part.do(&walk{&browser{t, b.ctx}, c, ran}) })
	}
}

// count returns the number of successful events of that name in the trail.
func (w *walk) count(event string) int {
	return strings.Count(w.c.Script(w.T, "lockstep audit search -o json --event "+event), `"eventID"`)
}

// tick clicks the box that a screen reader calls so.
func (w *walk) tick(label string) {
	w.until(script(`(document.querySelector(%s).click(), true)`, `[aria-label="`+label+`"]`))
}

func keepSecrets(w *walk) {
	w.click("Secrets")
	w.page("secrets-none", "There is no secret")
	w.click("Create a secret")
	w.fill("Name", "kv/shop/db", "Value", "user=shop\nhunter2")
	w.click("Save")
	w.sees("line 2 is not NAME=VALUE")
	w.until(`document.querySelector("textarea").value == "user=shop\nhunter2"`)
	w.fill("Value", "user=shop\npassword=hunter2")
	w.checkPage("secret-new")
	w.click("Save")
	w.sees("Version 1 was saved")
	w.lacks("hunter2")
	w.back()
	w.lacks("hunter2")
	w.until(`document.querySelector("textarea").value == ""`)

	// The commands of the form read the value from a file.
	dir := w.TempDir()
	w.must(os.WriteFile(filepath.Join(dir, "value.json"), []byte(`{"user":"shop","password":"100% hunter3"}`), 0o600))
	for i := range 2 {
		w.visit(w.c.Nodes[0] + "/ui/secrets/write?name=kv/shop/db")
		w.run("cd " + dir + "; " + w.offered()[i])
	}
	w.visit(w.c.Nodes[0] + "/ui/secrets/write?name=kv/shop/db")
	w.click("Start from the newest value")
	w.until(`document.querySelector("textarea").value.includes('"password": "100% hunter3"')`)
	w.fill("Value", `{"user": "shop", "password": "hunter4", "port": 5432}`)
	w.checkPage("secret-write")
	w.click("Save")
	w.sees("Version 4 was saved")

	w.c.Script(w.T, "lockstep secret destroy kv/shop/db 1 --yes\n"+
		"for name in kv/shop/mail kv/shop/partners/bank mariadb/1; do lockstep secret put $name --random key; done")
	w.click("shop")
	w.page("secrets", "partners/", "mail")
	w.click("db")
	w.lacks("hunter")
	reads := w.count("GetSecret")
	w.click("Show the value")
	w.sees("hunter4", "5432")
	w.checkPage("secret-shown")
	commands := w.offered()
	w.do(chromedp.Reload())
	w.lacks("hunter4")
	w.click("Show the value")
	w.click("Keys")
	w.back()
	w.sees("Show the value")
	w.lacks("hunter4")
	if n := w.count("GetSecret") - reads; n != 2 {
		w.Errorf("two clicks leave %d records", n)
	}
	w.run(commands...)

	w.press("Delete")
	w.sees("Delete version 4?")
	w.click("Confirm")
	w.page("secret", "Version 4 was deleted", "not-found error", "Destroyed")
	w.click("Undelete")
	w.run(w.offered()...)
	w.sees("can be read again")
	w.click("Activity")
	w.sees("secret/kv/shop/db")
}

func manageUser(w *walk) {
	w.click("Access")
	w.fill("Name of a new user", "till")
	w.click("Create a user")
	w.fill("Group to join", "developers")
	w.click("Join")
	w.fill("Policy to attach", "use-keys")
	w.click("Attach")
	w.click("Create an access key")
	id, secret := w.text("#new-id code"), w.text("#new-secret code")
	works := func() bool {
		_, err := w.c.Shell(w.T, "lockstep whoami", "LOCKSTEP_ACCESS_KEY_ID="+id, "LOCKSTEP_SECRET_ACCESS_KEY="+secret)
		return err == nil
	}
	if w.checkPage("access-key"); !works() {
		w.Error("the new access key does not work")
	}
	create := w.offered()[0]
	w.do(chromedp.Reload())
	w.sees("Deactivate")
	w.lacks(secret)
	w.run(create)
	w.press("Deactivate")
	w.click("Confirm")
	w.page("user", "Inactive", "at most two", "developers")
	if works() {
		w.Error("a deactivated access key works")
	}
	w.press("Delete")
	w.click("Confirm")
	w.sees("The access key was deleted", "Create an access key")

	w.click("Delete the user")
	w.sees("Delete the access key", "Leave the group developers", "Detach the policy use-keys")
	w.fill("Type “till” to confirm", "till")
	w.checkPage("user-delete")
	w.click("Delete till")
	w.sees("The user till was deleted")

	// The commands of that page do the same, and so do its REST calls.
	for i := range 2 {
		w.c.Script(w.T, "lockstep user create gone; lockstep access-key create gone\n"+
			"lockstep group add-user developers gone")
		w.visit(w.c.Nodes[0] + "/ui/access/delete?kind=user&name=gone")
		for n, line := range w.offered() {
			if n%2 == i {
				w.run(line)
			}
		}
		w.do(chromedp.Reload())
		w.sees("cannot be found")
	}
}

func shareKey(w *walk) {
	w.c.Script(w.T, "lockstep user create ann")
	w.click("Keys")
	w.click("Create a key")
	w.fill("Key type", "SIGN_VERIFY ECC_NIST_P256")
	w.tick("user/ann administers")
	w.tick("role/auditor uses")
	w.until(`document.querySelector("#policy").textContent.includes("role/auditor")`)
	w.run(w.offered()...)
	w.fill("Alias", "alias/receipts", "Description", "Signs receipts")
	w.checkPage("key-new-people")
	w.click("Create the key")
	w.page("key-public", "BEGIN PUBLIC KEY")

	dir := w.TempDir()
	_, err := chromedp.Call(w.ctx, cdp.SetDownloadBehavior,
		cdp.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: dir})
	w.must(err)
	w.press("Download PEM")
	w.c.Script(w.T, "cd "+dir+"; for _ in $(seq 300); do [ -s *.pem ] && break; sleep .1; done\n"+
		"lockstep key public-key alias/receipts | cmp - *.pem")

	w.click("Key policy")
	w.page("key-policy-people", "Administrators", "user/ann")
	w.click("Permissions")
	w.sees("role/auditor")
	if strings.Contains(w.text("main"), "user/ann") { // The form for allowing only suggests her.
		w.Error("an administrator is listed among the key's users")
	}

	w.click("Keys")
	w.click("alias/orders")
	w.click("Grants")
	w.fill("Grantee", "user/an", "Encryption context must include", "table=orders", "Name", "support",
		"Retiring principal", "role/auditor")
	w.press("Decrypt")
	w.press("DescribeKey")
	w.click("Create the grant")
	w.sees("This account has no user/an.")
	w.fill("Grantee", "ann")
	w.click("Create the grant")
	w.page("key-grants", "The grant to user/ann was created", "table=orders", "role/auditor may retire it")
	// The grant has a name, so its command and its REST call made no other.
	if n := strings.Count(w.c.Script(w.T, "lockstep grant list alias/orders"), "user/ann"); n != 1 {
		w.Errorf("there are %d grants", n)
	}
}

// The browser is in Tokyo, so a range that was taken for UTC would not-found error.
func searchTime(w *walk) {
	tokyo := func(d time.Duration) string {
		return time.Now().In(time.FixedZone("", 9*3600)).Add(d).Format("2006-01-02T15:04") + ":01"
	}
	since := tokyo(-time.Hour)
	w.click("Audit log")
	w.fill("Event", "CreateKey", "Since (Asia/Tokyo)", since, "Until (Asia/Tokyo)", tokyo(time.Hour))
	w.click("Filter")
	w.click("Filter") // The times survive the way through the address.
	w.until(`document.querySelector("#records tr[id]")`)
	w.until(script(`document.querySelector("[name=since]").value == %s`, since))
	w.page("trail-range", "GMT+9")
	w.fill("Until (Asia/Tokyo)", tokyo(-59*time.Minute))
	w.click("Filter")
	w.sees("No record matches")
	w.click("Until")
	w.click("24 hours")
	w.until(`document.querySelector("#records tr[id]")`)
}

// advice returns the commands that a page recommends.
func (w *walk) advice() []string {
	return eval[[]string](w.browser, `[...document.querySelectorAll(".card .copy code")].map((e) => e.textContent)`)
}

// withShares returns a script that gives key shares to a command.
func withShares(command string, shares []string) string {
	return "printf '%s\\n' " + strings.Join(shares, " ") + " | " + command
}

func checkBackups(w *walk) {
	w.click("Cluster")
	w.until(`document.querySelector(".figures").innerText.includes("3 of 5")`)
	w.c.Script(w.T, `for _ in $(seq 900); do
		lockstep operator report -o json | grep '"made"' && break; sleep .2
	done`)
	w.do(chromedp.Reload())
	w.checkPage("cluster-backed-up")
	w.click("Backups")
	w.page("backups", "On schedule", "verified when it was saved")
	advice := w.advice()
	w.c.Script(w.T, "cd "+w.TempDir()+"; "+advice[0]+"; "+withShares(advice[1], w.c.Shares[:3]))
}

// The rekey is run with the commands that the page recommends at each step.
func followRekey(w *walk) {
	w.click("Cluster")
	w.click("Key shares")
	w.page("shares", "Any 3 of 5", "No rekey is in progress")
	step := func(script string) string {
		out := w.c.Script(w.T, script)
		w.do(chromedp.Reload())
		return out
	}
	start := w.advice()[0]
	step(withShares(start+" --collect", w.c.Shares[:1]))
	w.page("rekey-collecting", "to start a rekey", "1 of 3")
	step("lockstep operator rekey cancel; " + withShares(start, w.c.Shares[:3]))
	step(w.advice()[1])
	w.sees("No rekey is in progress")

	var made struct{ Shares []string }
	w.must(json.Unmarshal([]byte(step(withShares(start+" -o json", w.c.Shares[:3]))), &made))
	step(withShares(w.advice()[0], made.Shares[:2]))
	w.page("rekey", "A rekey is in progress", "2 of 5", "Not proven")
	step(withShares(w.advice()[0], made.Shares[2:]))
	w.sees("Every holder has their new share")
	step(withShares(w.advice()[0], made.Shares[:3]))
	w.page("rekey-done", "Keys that the last rekey replaced")
}
