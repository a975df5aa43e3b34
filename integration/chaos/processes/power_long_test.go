//go:build linux && long

package processes

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
)

// provenDisk returns a disk whose power cut has been seen to drop unsynced data.
func provenDisk(t *testing.T, dir string) *disk {
	d, err := newDisk(dir)
	must(t, err)
	t.Cleanup(func() { d.root.Close() })

	file := filepath.Join(dir, "unsynced")
	must(t, os.WriteFile(file, []byte("data"), 0o600))
	must(t, d.cutPower(false))
	if kept, _ := os.ReadFile(file); len(kept) > 0 {
		t.Fatal("the power cut kept unsynced data")
	}
	return d
}

// The workstation and the audit files have their own disks, because any sync on ext4 also saves the names that other
// processes have made.
func TestPowerCut(t *testing.T) {
	need.Root(t, "to mount a loop device")
	dir, sweep, err := TempDir()
	must(t, err)
	t.Cleanup(func() { must(t, sweep()) })
	servers, desk := provenDisk(t, filepath.Join(dir, "servers")), provenDisk(t, filepath.Join(dir, "desk"))
	trails := provenDisk(t, filepath.Join(dir, "trails"))

	t.Cleanup(testcluster.RemoveBinary)
	c := testcluster.Start(t, testcluster.Options{Processes: true, TLS: true, Config: func(_ int, cfg *config.Node) {
		cfg.DataDir = filepath.Join(servers.dir, cfg.Name)
		cfg.Audit.File = filepath.Join(trails.dir, cfg.Name+".jsonl")
		cfg.Raft.SnapshotThreshold, cfg.Raft.SnapshotInterval = 50, 100*time.Millisecond
		cfg.KMIPListen = freeport.Addr(t)
	}})
	shell := func(script string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir, cmd.Stdin = desk.dir, strings.NewReader(strings.Join(c.Shares, "\n"))
		cmd.Env = []string{"PATH=" + filepath.Dir(testcluster.Binary(t)) + ":" + os.Getenv("PATH"),
			"LOCKSTEP_ADDR=" + c.Nodes[0].APIAddr, "LOCKSTEP_CACERT=" + c.CACert(),
			"LOCKSTEP_ACCESS_KEY_ID=" + c.AccessKeyID, "LOCKSTEP_SECRET_ACCESS_KEY=" + c.SecretAccessKey}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
		return string(out)
	}

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	written := make(chan []string, 1)
	go func() {
		var keys []string
		for writer := c.Client(); ctx.Err() == nil && len(keys) < 5000; {
			if a, err := writer.CreateKey(ctx, &kms.CreateKeyRequest{}); err == nil {
				keys = append(keys, a.Key.KeyID)
			}
		}
		written <- keys
	}()

	const newShares = `grep -o 'lockstep1[0-9a-z]*' new.json`
	for _, step := range [][2]string{
		{"lockstep user create app; lockstep access-key create app > key.txt", "grep SECRET key.txt"},
		{"lockstep kmip client create db --scope db --out db", "grep CERTIFICATE db/ca-bundle.pem"},
		{"lockstep operator snapshot save a.backup", "lockstep operator snapshot inspect a.backup"},
		{"lockstep operator snapshot save - > b.backup", "lockstep operator snapshot inspect b.backup"},
		{"lockstep operator rekey -o json > new.json; " + newShares + " | lockstep operator rekey finish", newShares},
	} {
		shell(step[0])
		must(t, desk.cutPower(false))
		shell(step[1])
	}

	must(t, errors.Join(trails.shutDown(flushNothing), servers.shutDown(flushNothing)))
	c.Kill()
	stop()
	must(t, errors.Join(trails.remount(), servers.remount(), desk.cutPower(false)))

	var recorded []byte
	for _, n := range c.Nodes {
		lines, _ := os.ReadFile(n.Config.Audit.File) // The power cut may have taken the file.
		recorded = append(recorded, lines...)
	}

	c.Shares = strings.Fields(shell(newShares))
	for _, n := range c.Nodes {
		shell("lockstep operator fsck " + n.Config.DataDir)
		n.Start()
	}
	c.Unseal()
	keys, present := <-written, shell("lockstep key list")
	t.Logf("%d writes were acknowledged", len(keys))
	unrecorded := 0
	for _, key := range keys {
		if !strings.Contains(present, key) {
			t.Fatalf("the key %s is lost", key)
		}
		if !bytes.Contains(recorded, []byte(key)) {
			unrecorded++
		}
	}
	if unrecorded > 0 {
		t.Errorf("%d of %d acknowledged keys have no audit record", unrecorded, len(keys))
	}
	if len(keys) == 0 {
		t.Error("no write was acknowledged")
	}
}
