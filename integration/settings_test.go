package integration

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

func inGovCloud(_ int, cfg *config.Node) { cfg.Partition = "aws-us-gov" }

func restartWith(n *testcluster.Node, change func(*config.Node)) {
	n.Stop()
	cfg := n.Config
	change(&cfg)
	n.Configure(cfg)
	n.Start()
}

func partition(name string) func(*config.Node) {
	return func(cfg *config.Node) { cfg.Partition = name }
}

// awaitDoctor waits until the output of doctor has a text.
func awaitDoctor(t *testing.T, c *testcluster.Cluster, text string) {
	t.Helper()
	c.Eventually(30*time.Second, "doctor says "+text, func(context.Context) error {
		out, _ := command(t.Context(), t, c, "doctor")
		if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
			return notYet("%s", out)
		}
		return nil
	})
}

func refusesForItsPartition(t *testing.T, c *testcluster.Cluster, n *testcluster.Node, key string) {
	t.Helper()
	says(t, c, true, "operator unseal --addr "+n.APIAddr)
	for _, line := range []string{"encrypt " + key, "key list", "key create"} {
		says(t, c, false, line+" --addr "+n.APIAddr, "no_lease", "partition")
	}
}

func TestNodeWithAnotherPartitionDoesNotServe(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Config: inGovCloud})
	key := createKey(t, c.Client(), "a")
	wrong, second, third := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	restartWith(wrong, partition("aws"))
	refusesForItsPartition(t, c, wrong, key)
	awaitDoctor(t, c, "set 'partition: aws-us-gov'")

	// Neither its leadership nor a restart of the others stops them.
	_, _ = second.Client().TransferLeadership(background(t), &kms.TransferLeadershipRequest{Name: wrong.Name})
	second.Stop()
	third.Stop()
	for _, n := range c.Nodes[1:] {
		n.Start()
	}
	for _, n := range c.Nodes[1:] {
		n.Unseal()
		n.WaitServing()
	}

	// A rolling change never has two partitions in service.
	restartWith(second, partition("aws"))
	refusesForItsPartition(t, c, second, key)
	check(t, roundTrip(background(t), key, third.Client(), third.Client()))
	restartWith(third, partition("aws"))
	refusesForItsPartition(t, c, third, key)

	// The outvoted nodes accept a node that is corrected.
	restartWith(wrong, partition("aws-us-gov"))
	wrong.Unseal()
	wrong.WaitServing()

	c.Stop()
	for _, n := range c.Nodes {
		restartWith(n, partition("aws"))
	}
	c.Unseal()
	check(t, roundTrip(background(t), key, wrong.Client(), third.Client()))
}

func TestPoliciesShowThatAllNodesAreWrong(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, Config: inGovCloud})
	n := c.Nodes[0]
	policy, saved := filepath.Join(t.TempDir(), "deny.json"), filepath.Join(t.TempDir(), "saved.backup")
	check(t, os.WriteFile(policy, []byte(`{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"*",
		"Resource":"arn:aws-us-gov:kv:*:*:secret/kv/prod/*",
		"Condition":{"StringNotEquals":{"kms:EncryptionContext:bucket":"arn:aws:s3:::b"}}}]}`), 0o600))
	says(t, c, true, "user create app")
	says(t, c, true, "user policy put app deny "+policy)
	says(t, c, true, "operator snapshot save "+saved)
	const reminder = "policies have ARNs of the partition"
	quiet := func() {
		if out, _ := command(t.Context(), t, c, "doctor", "-o", "json"); strings.Contains(out, reminder) {
			t.Errorf("a false alarm: %s", out)
		}
	}
	quiet()

	n.Stop()
	n.Wipe()
	c.EndInvariants()
	restartWith(n, partition("aws"))
	c.Leader()
	says(t, c, true, "operator snapshot restore --yes --unseal "+saved, reminder, "set 'partition: aws-us-gov'")
	n.WaitServing()
	awaitDoctor(t, c, reminder+" aws-us-gov")

	restartWith(n, partition("aws-us-gov"))
	c.Unseal()
	quiet()
}

func TestDoctorComparesSettings(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Config: func(i int, cfg *config.Node) {
		cfg.MetricsToken = fmt.Sprint("a-different-secret-", i)
		cfg.Limits.MaxKeysPerAccount = 1000 + i/2
	}})
	out, _ := command(t.Context(), t, c, "doctor", "-o", "json")
	_, reminders, _ := strings.Cut(out, `"reminders"`)
	const want = "limits.max_keys_per_account differs: 1000 on node-0, node-1; 1001 on node-2"
	if strings.Count(reminders, " differs") != 1 || !strings.Contains(reminders, want) {
		t.Errorf("want only the reminder %q: %s", want, out)
	}
}

func TestDoctorFailsWithRejectedCredentials(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	finds := func() bool {
		out, err := command(t.Context(), t, c, "doctor", "-o", "json")
		return err != nil && strings.Contains(out, `"check": "credentials"`)
	}

	c.SecretAccessKey = strings.Repeat("x", 40)
	if !finds() {
		t.Error("doctor accepts a wrong secret")
	}
	c.AccessKeyID, c.SecretAccessKey = "", ""
	if finds() {
		t.Error("doctor requires credentials")
	}

	token := filepath.Join(t.TempDir(), "token")
	check(t, os.WriteFile(token, []byte("not.a.token"), 0o600))
	cmd := exec.CommandContext(t.Context(), testcluster.Binary(t), "doctor", "-o", "json")
	cmd.Env = append(environment(c), "LOCKSTEP_WEB_IDENTITY_TOKEN_FILE="+token,
		"LOCKSTEP_ROLE=arn:aws:iam::000000000000:role/monitor")
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), `"check": "credentials"`) {
		t.Errorf("doctor accepts a refused login: %v: %s", err, out)
	}
}

func TestDoctorTellsADeliberateSealFromDamage(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{})
	held, crashed := c.Followers()[0], c.Followers()[1]
	says(t, c, true, "operator seal --addr "+held.APIAddr)
	restartWith(held, func(*config.Node) {})
	restartWith(crashed, func(*config.Node) {})
	awaitDoctor(t, c, held.Name+": sealed on purpose by an operator")
	says(t, c, false, "doctor", "audit search --event Seal", "operator unseal --addr "+crashed.APIAddr)
	log, err := os.ReadFile(filepath.Join(held.Dir, "audit.jsonl"))
	if err != nil || !strings.Contains(string(log), `"eventName":"Seal"`) {
		t.Errorf("the audit file does not say who sealed the node: %v", err)
	}

	held.Stop()
	flipBit(t, filepath.Join(held.DataDir(), "held.json"))
	held.Start()
	awaitDoctor(t, c, held.Name+" is sealed, and its file held.json is damaged")
	says(t, c, true, "operator unseal --addr "+held.APIAddr)
	restartWith(held, func(*config.Node) {})
	if h, err := held.Client().Health(background(t)); err != nil || h.SealedBy != "" {
		t.Errorf("after following the advice: %+v, %v", h, err)
	}
}

func TestRunningNodeWarnsThatItWouldNotStart(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Processes: true})
	n := c.Nodes[0]
	mayStop := func(want bool) {
		t.Helper()
		n.Renew()
		c.Eventually(30*time.Second, "health --all", func(context.Context) error {
			out, err := command(t.Context(), t, c, "health", "--all")
			if strings.Contains(out, "hunter2") {
				t.Fatalf("the warning quotes the file: %s", out)
			}
			if (err == nil) != want || strings.Contains(out, "would not start again") == want {
				return notYet("%v: %s", err, out)
			}
			return nil
		})
	}

	configFile := filepath.Join(n.Dir, "config.yaml")
	for _, tt := range []struct{ file, format string }{
		{configFile, "hunter2: hunter2\n%s"},
		{configFile, "%s---\nhunter2: hunter2\n"},
		{configFile, "%sissuer_hosts: &hunter2 [*hunter2]\n"},
		{n.Config.PeerTLS.KeyFile, "hunter2%.0s"},
	} {
		file := tt.file
		intact, err := os.ReadFile(file)
		check(t, err)
		check(t, os.WriteFile(file, fmt.Appendf(nil, tt.format, intact), 0o600))
		mayStop(false)
		createKey(t, n.Client(), "it keeps serving")
		check(t, os.WriteFile(file, intact, 0o600))
		mayStop(true)
	}

	check(t, os.Remove(configFile))
	n.Renew()
	c.Eventually(30*time.Second, "a warning of the missing file", func(ctx context.Context) error {
		if h, err := n.Client().Health(ctx); err != nil || !strings.Contains(h.Warning, "--check") {
			return notYet("%+v, %v", h, err)
		}
		return nil
	})
	mayStop(true) // A wrapper may write it again.
	check(t, os.WriteFile(n.Config.PeerTLS.KeyFile, []byte("hunter2\n"), 0o600))
	mayStop(false)
}

func TestCheckActsAsTheUserOfTheNode(t *testing.T) {
	need.Root(t, "give files to another user")
	need.Linux(t, "a thread that acts as another user")
	c := testcluster.Start(t, testcluster.Options{Nodes: 1})
	n := c.Nodes[0]
	n.Stop()
	shell := func(script string) {
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
	}
	shell("chown -R 64321:64321 " + filepath.Dir(n.Dir))
	line := "server --check --config " + filepath.Join(n.Dir, "config.yaml")
	says(t, c, true, line, "is valid")

	for _, file := range []string{n.Config.PeerTLS.KeyFile, filepath.Join(n.Dir, "config.yaml"),
		n.Config.Audit.File} {
		shell("chown 0:0 " + file + "; chmod 600 " + file)
		out, err := command(t.Context(), t, c, strings.Fields(line)...)
		_, advice, _ := strings.Cut(out, "run as root: ")
		if err == nil || !slices.Contains(strings.Fields(advice), file) {
			t.Fatalf("got %v and %s, want a failure with a command for %s", err, out, file)
		}
		shell(advice)
		says(t, c, true, line, "is valid")
	}

	// A node that root has started may run as root.
	shell("chown 0:0 " + n.Config.PeerTLS.KeyFile + " " + logFile(n))
	says(t, c, true, line, "is valid", "cannot read "+n.Config.PeerTLS.KeyFile)
}
