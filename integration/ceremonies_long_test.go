//go:build long

package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/config"
)

// TestCeremoniesAfterRelease1 runs every ceremony in turn on the data of a release 1 cluster.
// The ciphertexts of release 1 must decrypt after each ceremony.
func TestCeremoniesAfterRelease1(t *testing.T) {
	t.Parallel()
	var peers []config.Peer
	k := unpackCluster(t, killedAtRelease1, testcluster.Options{Nodes: 4, Processes: true,
		Config: func(i int, c *config.Node) {
			peers = c.Peers
			c.Peers = peers[:3]
			if i == 3 {
				c.Peers = []config.Peer{peers[0], peers[i]}
			}
		}})
	r, c, spare := k.rekeying, k.c, k.c.Nodes[3]
	c.Nodes = c.Nodes[:3]
	r.ciphertext = slices.MaxFunc(slices.Collect(maps.Values(k.Ciphertexts)), bytes.Compare)
	startAndUnseal(c.Nodes...)
	r.decrypts()
	r.takeLevel()

	step := func(name string, do func()) {
		do()
		r.decrypts()
		createKey(t, c.Client(), "made after "+name)
		t.Log(name)
	}
	step("a new CA", func() {
		ca := replaceCA(t, c.Nodes[0])
		renewPeers(t, c, ca, c.Nodes...)
		issuePeers(t, ca, spare)
	})
	step("a rekey", func() {
		lines := commandLines(t, "operations/key-shares.md", "Replacing key shares", 0)
		var made struct{ Shares []string }
		check(t, json.Unmarshal([]byte(r.mustRun(lines[0]+" -o json", c.Shares[:3])), &made))
		r.mustRun(lines[3], made.Shares[:3])
		c.Shares = made.Shares
	})
	step("a new root access key", func() {
		var made struct {
			ID     string `json:"access_key_id"`
			Secret string `json:"secret_access_key"`
		}
		check(t, json.Unmarshal([]byte(r.mustRun("lockstep operator root-access-key -o json", c.Shares[:3])), &made))
		c.AccessKeyID, c.SecretAccessKey = made.ID, made.Secret
	})
	step("moved leadership and a moved vote", func() {
		one := c.Followers()[0]
		r.mustRun("lockstep operator transfer-leader "+one.Name, nil)
		other := c.Followers()[0]
		r.mustRun("lockstep operator demote "+other.Name, nil)
		r.mustRun("lockstep operator promote "+other.Name, nil)
		waitForVoters(t, c, c.Nodes...)
	})
	gone := c.Nodes[2]
	step("a replaced node", func() {
		ended := make(chan string, 1)
		go func() {
			said, err := r.run("lockstep operator replace "+gone.Name+" "+spare.Name, nil)
			if err != nil {
				said += err.Error()
			}
			ended <- said
		}()
		startAndUnseal(spare)
		if said := <-ended; !strings.Contains(said, "has replaced") {
			t.Fatalf("replacing says: %s", said)
		}
		c.Nodes = []*testcluster.Node{c.Nodes[0], c.Nodes[1], spare}
		check(t, gone.Stop())
	})
	c.Eventually(2*time.Minute, "every record of release 1 is sealed anew, which begins once a minute", func(ctx context.Context) error {
		if s, err := c.Client().RekeyStatus(ctx); err != nil || s.OldKeys == nil || s.OldKeys.Records > 0 {
			return notYet("%+v, %v", s, err)
		}
		return nil
	})
	step("auto-unseal", r.setUpAutoUnseal)
	step("a scheduled backup", r.scheduleBackups)
	step("the destruction status", func() {
		c.Eventually(time.Minute, "every node reports its copies", func(context.Context) error {
			var s ceremony.DestructionStatusAnswer
			said, err := r.run(destructionCommands(t)[0]+" -o json", nil)
			if err != nil || json.Unmarshal([]byte(said), &s) != nil || len(s.Nodes) != len(c.Nodes) ||
				slices.ContainsFunc(s.Nodes, func(n ceremony.NodeCopies) bool { return n.Reason != "" || n.Log == nil }) ||
				!slices.ContainsFunc(s.Nodes, func(n ceremony.NodeCopies) bool { return n.Backups != nil }) {
				return notYet("%v: %s", err, said)
			}
			return nil
		})
	})
	step("a lost majority", func() {
		c.Stop()
		var seen struct{ Recovered bool }
		runForJSON(t, &seen, "operator", "recover", "--data-dir", c.Nodes[0].DataDir())
		if !seen.Recovered {
			t.Fatal("nothing was recovered")
		}
		startAndUnseal(c.Nodes[0])
		for _, n := range c.Nodes[1:] {
			n.Wipe()
			startAndUnseal(n)
		}
	})
	step("a restored backup", func() {
		o := operator{t, c, t.TempDir(), nil}
		for _, command := range commandArgs(t, "operations/backups.md", "Taking a backup") {
			o.must(nil, command...)
		}
		c.Stop()
		for _, n := range c.Nodes {
			n.Wipe()
			n.Start()
		}
		c.Eventually(30*time.Second, "the nodes listen", func(context.Context) error {
			restore := commandArgs(t, "operations/recovery.md", "When all disks are lost")[0]
			if said, err := o.run(nil, restore...); err == nil ||
				!strings.Contains(said,
					"missing: "+gone.Name+". Remove permanently lost machines from 'peers'") {
				return notYet("with a node in 'peers' that is gone it says: %s, %v", said, err)
			}
			return nil
		})
		for _, n := range c.Nodes {
			check(t, n.Stop())
			cfg := n.Config
			cfg.Peers = []config.Peer{peers[0], peers[1], peers[3]}
			n.Configure(cfg)
			n.Start()
		}
		o.restoreByThePage()
	})
	oneCluster(t, c)
}

// reconfigure restarts all nodes with a changed configuration.
func (r *rekeying) reconfigure(change func(*config.Node)) {
	r.c.Stop()
	for _, n := range r.c.Nodes {
		cfg := n.Config
		change(&cfg)
		n.Configure(cfg)
		n.Start()
	}
	r.c.Unseal()
}

// setUpAutoUnseal follows docs/operations/key-shares.md with a key file, and waits for the nodes to unseal
// themselves after a power cut.
func (r *rekeying) setUpAutoUnseal() {
	const page = "operations/key-shares.md"
	file := filepath.Join(r.t.TempDir(), "unseal.key")
	makeKey := commandLines(r.t, page, "Setting it up", 0)[0]
	r.mustRun(strings.ReplaceAll(makeKey, "/etc/lockstep/unseal.key", file), nil)
	r.reconfigure(func(c *config.Node) { c.AutoUnseal = "file:" + file })
	r.retry("lockstep operator auto-unseal add")
	r.powerCut()
	for _, n := range r.c.Nodes {
		waitUnsealState(r.c, n, ceremony.AutoUnsealReady)
	}
}

// scheduleBackups turns scheduled backups on, and checks the first one with the commands of docs/operations/backups.md.
func (r *rekeying) scheduleBackups() {
	dir := r.t.TempDir()
	r.reconfigure(func(c *config.Node) { c.Backup.Schedule, c.Backup.To = 24*time.Hour, dir })
	for _, line := range commandLines(r.t, "operations/backups.md", "Scheduled backups", 0) {
		r.retry(strings.ReplaceAll(line, "/srv/lockstep-backups", dir))
	}
}
