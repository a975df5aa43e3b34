package integration

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server"
)

// expectCommand runs a command, and checks whether it fails and what it says. It must not say the texts after "!".
func expectCommand(t *testing.T, c *testcluster.Cluster, line string, fails bool, texts ...string) (said string) {
	t.Helper()
	c.Eventually(time.Minute, line, func(context.Context) error {
		out, err := command(background(t), t, c, strings.Fields(line)...)
		said = out
		all := strings.Join(strings.Fields(fmt.Sprint(out, " ", err)), " ")
		for _, text := range texts {
			if text, absent := strings.CutPrefix(text, "!"); strings.Contains(all, text) == absent {
				return fmt.Errorf("%q: present is %t: %s\n%v", text, absent, out, err)
			}
		}
		if (err != nil) != fails {
			return fmt.Errorf("got %v, want a failure: %t\n%s", err, fails, out)
		}
		return nil
	})
	return said
}

func TestAMissingAuditLogIsNoSuccess(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	checkpoint := filepath.Join(t.TempDir(), "checkpoint.json")
	takeCheckpoint := func(texts ...string) {
		text := expectCommand(t, c, "audit checkpoint -o json", false, texts...)
		check(t, os.WriteFile(checkpoint, []byte(text), 0o600))
	}
	takeCheckpoint("node-0", "node-1", "node-2")
	auditFile := func(i int) string { return filepath.Join(c.Nodes[i].Dir, "audit.jsonl") }
	verify := "audit verify --checkpoint " + checkpoint + " " + auditFile(0) + " " + auditFile(1)

	expectCommand(t, c, verify+" "+auditFile(2), false, "complete up to the checkpoint")
	expectCommand(t, c, verify, true, "node-1", "no file has the audit log of node-2", "--node")
	expectCommand(t, c, verify+" --node node-0 --node node-1#1", false, "selected logs are complete")
	expectCommand(t, c, verify+" --node node-2", true, "no file has the audit log of node-2")
	expectCommand(t, c, verify+" --node node-0#2", true, "these exist")

	expectCommand(t, c, "key create --alias app", false)
	check(t, c.Nodes[2].Stop())
	expectCommand(t, c, "audit search --event NodeStarted", true, "NodeStarted", "1 of the nodes did not respond")
	expectCommand(t, c, "audit report alias/app", true, "PRINCIPAL", "1 of the nodes did not respond")

	expectCommand(t, c, "operator remove node-2 --yes", false)
	expectCommand(t, c, "audit search --event NodeStarted", false)
	takeCheckpoint(`"removed": true`)
	expectCommand(t, c, verify, false, "removed or replaced")
	expectCommand(t, c, verify+" --node node-2", true)
}

func TestShareTestAccountsForEveryShare(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1})
	first, second := c.Shares[0], c.Shares[1]
	garbled := second[:20] + strings.Repeat("oib", 10) + second[50:]
	for given, want := range map[string]string{
		"Share #1: " + first + "\nShare #2: " + second:      "",
		"#1 " + first + " # Ann\n# 2 (Bob): " + second:      "",
		"Share #1: " + first + "\nShare #2: " + second[:98]: "Entry 2 failed",
		first + "\nlo????????????????" + second[18:]:        "Entry 2 failed",
		first + "\nlockstep1abc!!!":                         "Entry 2 failed",
		first + "\n#2: x" + second[1:]:                      "was not checked",
		first + "\n# " + second[:40] + "\n# " + second[40:]: "was not checked",
		first + "\n" + garbled:                              "Entry 2 failed",
		first + "\n# Bob's share is " + second:              "was not checked",
	} {
		out, err := command(background(t), t, c, "operator", "unseal", given)
		said := fmt.Sprint(out, err)
		if (err != nil) != (want != "") || !strings.Contains(said, cmp.Or(want, "1, 2")) {
			t.Errorf("%.12q: got %s; want %q", given, said, want)
		}
	}
}

func TestDoctorSaysThatANodeKeepsRestarting(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, Processes: true})
	n := c.Nodes[0]
	start := func() {
		n.Start()
		expectCommand(t, c, "operator status", false, "sealed")
	}
	for range 3 {
		check(t, n.Stop())
		start()
	}
	expectCommand(t, c, "doctor", true, "sealed", "!restarted")

	for range 3 {
		n.Kill()
		start()
	}
	expectCommand(t, c, "doctor", true, "restarted 6 times within an hour, 3 of them after it crashed",
		"find out what stops the node", "!submit the threshold")
}

func TestExpiredSharesLeaveATrace(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, Sealed: true,
		Hooks: func(_ int, h *server.TestHooks) { h.UnsealExpiry = 5 * time.Second }})
	const again = "1 earlier share expired, and must be submitted again"

	expectCommand(t, c, "operator unseal "+c.Shares[0], false, "!expired")
	expectCommand(t, c, "doctor", true, again, "it has 0 of")
	log, _ := os.ReadFile(filepath.Join(c.Nodes[0].Dir, "server.log"))
	if !strings.Contains(string(log), "must submit them again") {
		t.Errorf("the log does not mention the expiry:\n%s", log)
	}
	expectCommand(t, c, "operator unseal --cluster "+c.Shares[1], false, again)
}

// importMaterial creates a key whose material expires.
func importMaterial(t *testing.T, c *testcluster.Cluster, expires string) {
	material := filepath.Join(t.TempDir(), "material")
	check(t, os.WriteFile(material, []byte(rand.Text() + rand.Text())[:32], 0o600))
	expectCommand(t, c, "key create --origin EXTERNAL --alias "+expires, false)
	expectCommand(t, c, "key import "+expires+" --wrapping-key-spec RSA_2048 --expires "+expires+
		" --material "+material, false)
}

func TestDoctorNamesKeysThatAreAboutToBeLost(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	importMaterial(t, c, "31d")
	expectCommand(t, c, "doctor", false, "!imported material")
	importMaterial(t, c, "29d")
	expectCommand(t, c, "doctor", false, "the imported material of key")

	expectCommand(t, c, "key create --alias customers/17", false)
	expectCommand(t, c, "key schedule-deletion customers/17", false)
	_, err := c.Client().Encrypt(background(t),
		&kms.EncryptRequest{KeyID: "alias/customers/17", Plaintext: []byte("a")})
	if kms.CodeOf(err) != kms.CodeInvalidState {
		t.Fatalf("got %v, want invalid_state", err)
	}
	expectCommand(t, c, "doctor", true, "(alias/customers/17, scheduled by arn:", "first ask the person")
}

func TestOperatorCanRunEveryCheck(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	expectCommand(t, c, "user create olga --policy LockstepOperator", false)
	key, err := c.Client().CreateAccessKey(background(t), &kms.IdentityRequest{Name: "olga"},
		client.WaitAll(time.Minute))
	check(t, err)
	c.AccessKeyID, c.SecretAccessKey = key.AccessKey.AccessKeyID, string(key.SecretAccessKey)

	expectCommand(t, c, "doctor -o json", false, `"hidden"`, "!access_denied", "!permission")
}
