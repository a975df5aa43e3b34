//go:build long && linux

package integration

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/config"
)

// watchedTool stands before pkcs11-tool. It notes each login with the wrong PIN, and hangs on demand. It also takes
// turns, because processes that share a token of SoftHSM can find its files half written.
const watchedTool = `#!/bin/sh
cd "${0%/*}"
[ ! -e hang ] || exec sleep 60
[ "$PKCS11_PIN" != wrong ] || echo >>wrong
exec flock turn /usr/bin/pkcs11-tool "$@"
`

// hsmPage follows docs/operations/hsm.md, with one directory in place of the system's.
type hsmPage struct {
	*rekeying
	dir string
}

func newHSMPage(t *testing.T, needs ...string) hsmPage {
	for _, program := range needs {
		need.Program(t, program)
	}
	h := hsmPage{&rekeying{t: t}, t.TempDir()}
	check(t, os.Chmod(h.dir, 0o700))
	return h
}

// block returns a code block of the page, adapted to SoftHSM and to a user who is not root.
func (h hsmPage) block(section string, i int) string {
	deploy, err := filepath.Abs("../deploy")
	check(h.t, err)
	check(h.t, launch.DependOn(deploy))
	return strings.NewReplacer("/usr/lib/vendor/libpkcs11.so", "/usr/lib/softhsm/libsofthsm2.so", "sha256", "sha1",
		"/etc/lockstep", h.dir, "/etc/systemd", h.dir, "/usr/libexec/lockstep", h.dir, "/usr/share/lockstep", deploy,
		"runuser -u lockstep -- ", "", "chgrp lockstep", "chgrp "+strconv.Itoa(os.Getgid()),
		"--login", "--login --pin 123456", // pkcs11-tool asks only at a terminal.
	).Replace(manual.Blocks(h.t, docs+"operations/hsm.md", section)[i])
}

func (h hsmPage) env(prefix string) []string {
	return []string{prefix + "SOFTHSM2_CONF=" + h.dir + "/softhsm.conf", prefix + "PATH=" + h.dir + ":/usr/bin:/bin",
		prefix + "PKCS11_CONFIG=" + h.dir + "/pkcs11.env", prefix + "PKCS11_PIN_FILE=" + h.dir + "/pkcs11.pin"}
}

func (h hsmPage) shell(commands, input string) string {
	h.t.Helper()
	cmd := exec.CommandContext(h.t.Context(), "bash", "-ec", commands)
	cmd.Dir, cmd.Env, cmd.Stdin = h.dir, h.env(""), strings.NewReader(input)
	said, err := cmd.CombinedOutput()
	if err != nil {
		h.t.Fatalf("%s: %v: %s", commands, err, said)
	}
	return string(said)
}

func (h hsmPage) install(name, text string) { h.shell("cat >"+name+"; chmod 755 "+name, text) }

func (h hsmPage) start(setting string) {
	*h.rekeying = *rekeyingOf(h.t, testcluster.Options{Processes: true, Env: h.env("LOCKSTEP_AUTO_UNSEAL_"),
		Config: func(_ int, c *config.Node) { c.AutoUnseal = setting }})
}

func (h hsmPage) allSay(state ceremony.AutoUnseal) {
	h.t.Helper()
	for _, n := range h.c.Nodes {
		waitUnsealState(h.c, n, state)
	}
}

// says repeats a command until its output has the text, wherever its lines break.
func (h hsmPage) says(line, want string) {
	h.t.Helper()
	h.c.Eventually(time.Minute, line+" to say "+want, func(context.Context) error {
		said, _ := h.run(line, h.c.Shares)
		if !strings.Contains(strings.Join(strings.Fields(said), " "), want) {
			return notYet("%s", said)
		}
		return nil
	})
}

// addKey adds the key at one node, and sees all nodes unseal themselves after a power cut.
func (h hsmPage) addKey(name string) {
	h.t.Helper()
	h.allSay(ceremony.AutoUnsealMissing)
	lines := strings.Split(h.block("Add the key", 0), "\n")
	h.says(lines[0], name)
	h.says(lines[1], "yes")
	h.says(lines[2], "ready on 3 of 3 nodes")
	h.powerCut()
	h.allSay(ceremony.AutoUnsealReady)
	h.decrypts()
}

func TestHSMByThePage(t *testing.T) {
	t.Parallel()
	h := newHSMPage(t, "softhsm2-util", "pkcs11-tool", "openssl")
	program, err := os.ReadFile("../deploy/unseal-pkcs11")
	check(t, err)
	h.install("unseal-pkcs11", string(program))
	h.install("pkcs11-tool", watchedTool)
	h.shell(`mkdir tokens away; echo "directories.tokendir = $PWD/tokens" >softhsm.conf
		softhsm2-util --init-token --free --label lockstep --pin 123456 --so-pin 12345678`, "")
	h.shell(h.block("Create the key", 0), "")
	h.shell(h.block("Set up each node", 0), "123456\n")
	_, name, _ := strings.Cut(h.shell(h.block("Set up each node", 1), ""), "The key is exec:")
	name = "exec:" + strings.TrimSuffix(name, ".\n")
	h.start(strings.Fields(h.block("Set up each node", 2))[1])
	h.addKey(name)

	h.rekey()
	h.powerCut()
	h.allSay(ceremony.AutoUnsealReady)
	h.mustRun("lockstep operator snapshot save "+h.dir+"/backup", nil)
	h.mustRun("lockstep operator snapshot restore --yes "+h.dir+"/backup", h.c.Shares)
	h.allSay(ceremony.AutoUnsealMissing)
	h.c.Unseal()
	h.decrypts()
	h.mustRun("lockstep operator snapshot release", nil)
	h.addKey(name)

	h.outage("mv tokens/* away", "mv away/* tokens", "no token has the label")
	h.outage("touch hang", "rm hang", "timed out")
	h.outage(h.block("Changing the PIN", 0), h.block("Set up each node", 0), "pkcs11.pin is missing")
	h.wrongPIN()
}

func (h hsmPage) rekey() {
	var made struct{ Shares []string }
	said := h.mustRun("lockstep operator rekey --shares 3 --threshold 2 -o json", h.c.Shares)
	check(h.t, json.Unmarshal([]byte(said), &made))
	h.mustRun("lockstep operator rekey finish", made.Shares)
	h.c.Shares = made.Shares
}

// outage restarts the cluster during a fault. Key shares unseal one node, and the others recover by themselves.
func (h hsmPage) outage(begin, end, reason string) {
	h.t.Helper()
	h.shell(begin, "")
	h.powerCut()
	h.c.Nodes[0].Unseal()
	h.c.Nodes[0].WaitServing()
	h.allSay(ceremony.AutoUnsealFailing)
	h.c.Eventually(time.Minute, "the reason in the log", func(context.Context) error {
		if !strings.Contains(h.shell("cat "+h.c.Nodes[1].Dir+"/server.log", ""), reason) {
			return notYet("the log does not say %q", reason)
		}
		return nil
	})
	h.shell(end, "123456\n")
	h.allSay(ceremony.AutoUnsealReady)
	h.decrypts()
}

func (h hsmPage) wrongPIN() {
	h.shell(h.block("Set up each node", 0), "wrong\n")
	h.says("lockstep operator auto-unseal add", "CKR_PIN_INCORRECT")
	h.says("lockstep doctor", "then remove that file")
	for range 3 {
		h.powerCut()
		h.allSay(ceremony.AutoUnsealFailing)
	}
	h.c.Unseal() // Each node now tests its provider.
	h.decrypts()
	h.says("lockstep operator auto-unseal add", "auto-unseal has stopped")
	h.powerCut()
	h.allSay(ceremony.AutoUnsealFailing)

	h.shell(h.block("Set up each node", 0), "123456\n")
	for _, n := range h.c.Nodes {
		h.shell(strings.ReplaceAll(h.block("After a wrong PIN", 0), "/var/lib/lockstep/data", n.DataDir()), "")
	}
	h.allSay(ceremony.AutoUnsealReady)
	h.decrypts()
	if tries := len(h.shell("cat wrong", "")); tries != len(h.c.Nodes) {
		h.t.Errorf("%d nodes tried the wrong PIN %d times", len(h.c.Nodes), tries)
	}
}

func TestOwnUnsealProgramByThePage(t *testing.T) {
	t.Parallel()
	h := newHSMPage(t, "age")
	h.shell("age-keygen -o unseal.age", "")
	h.install("own", h.block("Your own program", 0))
	h.start("exec:" + h.dir + "/own")
	h.addKey("exec:" + h.c.Nodes[0].Name)
}
