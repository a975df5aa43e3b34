package integration

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
)

// The changelog finds a term with two leaders in the audit trails. A cluster that begins anew beside its old trails
// leaves the same records.
func TestCheckingForLostChangesByThePage(t *testing.T) {
	t.Parallel()
	need.Program(t, "jq")
	const page, section = "../CHANGELOG.md", "1.4.0 (release 4) - 2026-12-30"
	c := testcluster.Start(t, testcluster.Options{Nodes: 1})
	twoLeaders := func(ctx context.Context, env ...string) (string, error) {
		script := manual.Blocks(t, docs+page, section)[0]
		cmd := exec.CommandContext(ctx, "bash", "-o", "pipefail", "-c", script)
		cmd.Env = append(environment(c), "PATH="+filepath.Dir(testcluster.Binary(t))+":"+os.Getenv("PATH"))
		cmd.Env = append(cmd.Env, env...)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if found, err := twoLeaders(t.Context()); err != nil || !strings.Contains(found, `"two_leaders": []`) {
		t.Fatalf("in a healthy cluster: %q, %v", found, err)
	}
	account, err := c.Client().CreateAccount(t.Context(), &kms.CreateAccountRequest{})
	check(t, err)
	found, err := twoLeaders(t.Context(), "LOCKSTEP_ACCESS_KEY_ID="+account.AccessKeyID,
		"LOCKSTEP_SECRET_ACCESS_KEY="+string(account.SecretAccessKey))
	if err == nil || !strings.Contains(found, "not all trails were read") {
		t.Errorf("for an account that sees no such record: %q, %v", found, err)
	}
	follow(t, c, page, section, 1)
	key := createKey(t, c.Client(), "a change")
	commands := inlineCommands(t, page, section)
	listing := strings.Replace(strings.Join(commands[len(commands)-1], " "), "TIME --until TIME", "1h --until 0s", 1)
	c.Eventually(30*time.Second, "the change is listed", func(ctx context.Context) error {
		if out, err := command(ctx, t, c, strings.Fields(listing)...); err != nil || !strings.Contains(out, key) {
			return notYet("%v: %s", err, out)
		}
		return nil
	})

	check(t, c.Nodes[0].Stop())
	c.Nodes[0].Wipe()
	c.Nodes[0].Start()
	c.Init()
	c.Unseal()
	if found, err := twoLeaders(t.Context()); err != nil || strings.Count(found, c.Nodes[0].Name) != 2 {
		t.Errorf("after two leaders in one term: %q, %v", found, err)
	}
}
