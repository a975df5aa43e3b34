//go:build long && linux

package integration

import (
	"context"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

const (
	notInBackup    = "is not in the backup"
	daily          = 24 * time.Hour
	incidentBudget = 3 * time.Minute // for each step
)

// incident is a cluster and its operator.
type incident struct {
	t            *testing.T
	c            *testcluster.Cluster
	dir, backups string
	ciphertexts  map[string][]byte // by key id, which is also the plaintext
}

func newIncident(t *testing.T) *incident {
	in := &incident{t: t, dir: t.TempDir(), backups: t.TempDir(), ciphertexts: map[string][]byte{}}
	in.c = testcluster.Start(t, testcluster.Options{Processes: true, TLS: true,
		Config: func(_ int, c *config.Node) { c.MetricsToken = "a-token-that-the-operator-does-not-have" }})
	waitForVoters(t, in.c, in.c.Nodes...)
	in.addKey()
	return in
}

// output runs a command with the key shares on standard input, and returns its output.
func (in *incident) output(line string) (string, error) {
	cmd := exec.CommandContext(in.t.Context(), testcluster.Binary(in.t), strings.Fields(line)...)
	cmd.Env, cmd.Dir = append(environment(in.c), "LOCKSTEP_CACERT="+in.c.CACert()), in.dir
	cmd.Stdin = strings.NewReader(strings.Join(in.c.Shares, "\n"))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// run is output without line breaks and alignment.
func (in *incident) run(line string) (string, error) {
	said, err := in.output(line)
	return strings.Join(strings.Fields(said), " "), err
}

// must runs a command once. If the command asks for --yes, the operator agrees.
func (in *incident) must(line string) string {
	in.t.Helper()
	in.t.Log("lockstep " + line)
	said, err := in.run(line)
	if err != nil && strings.Contains(said, "--yes") {
		said, err = in.run(line + " --yes")
	}
	if err != nil {
		in.t.Fatalf("%v: %s", err, said)
	}
	return said
}

// follow runs the command in advice that starts with prefix, and ends at a quote or with the advice.
// Pairs of a placeholder and its value may follow.
func (in *incident) follow(advice, prefix string, placeholders ...string) string {
	in.t.Helper()
	m := regexp.MustCompile(`lockstep (` + regexp.QuoteMeta(prefix) + `[^']*)`).FindStringSubmatch(advice)
	if m == nil {
		in.t.Fatalf("%q is not advised: %s", prefix, advice)
	}
	return in.must(strings.NewReplacer(placeholders...).Replace(m[1]))
}

func (in *incident) followDoctor(prefix string, placeholders ...string) string {
	in.t.Helper()
	return in.follow(in.awaitNextStep("'lockstep "+prefix), prefix, placeholders...)
}

// doctor returns the command's output, and fails the test if any of it is harmful.
func (in *incident) doctor(ctx context.Context) (string, error) {
	in.t.Helper()
	initialized := false
	for _, n := range in.c.Nodes {
		h, err := n.Client().Health(ctx)
		initialized = initialized || err == nil && h.Initialized
	}
	said, err := in.output("doctor")
	if initialized && regexp.MustCompile(`snapshot\s+restore|operator\s+init`).MatchString(said) {
		in.t.Fatalf("doctor advises replacing a cluster that has data:\n%s", said)
	}
	return said, err
}

// poll is slower than Eventually, because each attempt starts a process.
func (in *incident) poll(what string, f func(context.Context) error) {
	in.t.Helper()
	pace := time.NewTicker(500 * time.Millisecond)
	defer pace.Stop()
	in.c.Eventually(incidentBudget, what, func(ctx context.Context) error {
		err := f(ctx)
		if err != nil {
			<-pace.C
		}
		return err
	})
}

// awaitNextStep returns doctor's next step once it contains the given words.
func (in *incident) awaitNextStep(words string) (step string) {
	in.t.Helper()
	in.poll("a next step with "+words, func(ctx context.Context) error {
		said, _ := in.doctor(ctx)
		_, step, _ = strings.Cut(said, "Next step:")
		step, _, _ = strings.Cut(step, "\n\n")
		step = strings.Join(strings.Fields(step), " ")
		if !strings.Contains(step, words) || strings.Contains(said, "No problem was found") {
			return notYet("%s", said)
		}
		return nil
	})
	in.t.Log(step)
	return step
}

func (in *incident) startAll() {
	for _, n := range in.c.Nodes {
		if !n.Running() {
			n.Start()
		}
	}
}

// scheduleBackups restarts the cluster with a schedule, so that the first backup has everything up to now.
func (in *incident) scheduleBackups(every time.Duration) {
	in.t.Helper()
	in.c.Stop()
	for _, n := range in.c.Nodes {
		n.Config.Backup.Schedule, n.Config.Backup.To = every, in.backups
		n.Configure(n.Config)
	}
	in.startAll()
	in.c.Unseal()
	in.checkBackupHasEveryKey()
}

func (in *incident) addKey() (id string) {
	in.t.Helper()
	in.c.Eventually(incidentBudget, "a new key", func(ctx context.Context) error {
		key, err := in.c.Client().CreateKey(ctx, &kms.CreateKeyRequest{})
		if err != nil {
			return err
		}
		id = key.Key.KeyID
		e, err := in.c.Client().Encrypt(ctx, &kms.EncryptRequest{KeyID: id, Plaintext: []byte(id)})
		if err == nil {
			in.ciphertexts[id] = e.CiphertextBlob
		}
		return err
	})
	return id
}

func (in *incident) checkKeys() {
	in.t.Helper()
	in.poll("every node decrypts with every key", func(ctx context.Context) error {
		for _, n := range in.c.Nodes {
			cl := n.Client()
			for id, blob := range in.ciphertexts {
				d, err := cl.Decrypt(ctx, &kms.DecryptRequest{CiphertextBlob: blob})
				if err != nil || string(d.Plaintext) != id {
					return notYet("%s, key %s: %v", n.Name, id, err)
				}
			}
		}
		return nil
	})
}

// checkBackupHasEveryKey waits until restoring the scheduled backup with the current shares would lose no key.
func (in *incident) checkBackupHasEveryKey() {
	in.t.Helper()
	in.poll("a backup with every key", func(context.Context) error {
		said, err := in.run("operator snapshot restore --drill " + in.backups)
		for id := range in.ciphertexts {
			if err != nil || strings.Contains(said, id+" "+notInBackup) {
				return notYet("%v: %s", err, said)
			}
		}
		return nil
	})
}

func (in *incident) checkRecovered() {
	in.t.Helper()
	waitForVoters(in.t, in.c, in.c.Nodes...)
	in.checkKeys()
	in.poll("doctor has no problem and no reminder about backups", func(ctx context.Context) error {
		if said, err := in.doctor(ctx); err != nil || strings.Contains(said, "snapshot") {
			return notYet("%v: %s", err, said)
		}
		return nil
	})
	in.must("operator snapshot verify " + in.backups)
	in.addKey()
}
