//go:build long && linux

package hosts

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const (
	sharePath = "/media/backups"
	// mountShare mounts the same directory of the test on every machine.
	mountShare = "mount --bind /mnt/share " + sharePath
)

// hangShare replaces the share with a FUSE mount that has no server. Every call to it hangs, as with a hard NFS mount.
// Once the returned file is closed, every call fails instead.
func hangShare(m *packagedNode) *os.File {
	device, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	check(m.t, err)
	m.t.Cleanup(func() { device.Close() })

	m.sh("umount --lazy " + sharePath)
	cmd := exec.Command("nsenter", "--all", "--target", m.init, "mount", "--internal-only", "--no-canonicalize",
		"-t", "fuse", "-o", "fd=3,rootmode=40000,user_id=0,group_id=0,allow_other", "share", sharePath)
	cmd.ExtraFiles = []*os.File{device}
	if out, err := cmd.CombinedOutput(); err != nil {
		m.t.Fatalf("mounting on %s: %v: %s", m.name, err, out)
	}
	return device
}

// sharingCluster is three nodes that back up to one share, and their operator.
type sharingCluster struct {
	*operator
	nodes []*packagedNode
	steps []string // the page's code blocks
}

func (c *sharingCluster) wantText(out, text string, want bool) {
	c.t.Helper()
	if strings.Contains(strings.Join(strings.Fields(out), " "), text) != want {
		c.t.Fatalf("got %q, want it to contain %q: %t", out, text, want)
	}
}

func (c *sharingCluster) unsealAll() {
	c.t.Helper()
	c.await("lockstep operator status", " sealed ", 3)
	c.unseal(c.steps[3])
	c.await("lockstep operator status", " unsealed ", 3)
}

// resumes checks that the nodes serve and report the share, and that mounting it again is enough for a new backup.
func (c *sharingCluster) resumes() {
	c.t.Helper()
	c.unsealAll()
	c.await("lockstep decrypt < encrypted", "hello", 1)
	c.await("lockstep doctor | grep -o -m1 'the backup destination does not respond'", "respond", 1)

	c.nodes[0].sh("touch /tmp/remounted")
	for _, n := range c.nodes {
		n.sh("umount --lazy --no-canonicalize " + sharePath + "; " + mountShare)
	}
	c.nodes[0].await("find " + sharePath + "/lockstep -name '*.backup' -newer /tmp/remounted | grep .")
	c.await("lockstep doctor -o json || true", "does not respond", 0)
	c.await("lockstep operator status", " unsealed ", 3) // A restart would have sealed a node.
}

func TestThreeHostsByThePageWithAFailingShare(t *testing.T) {
	deb, shared := os.Getenv("LOCKSTEP_TEST_DEB"), t.TempDir()
	if deb == "" {
		t.Skip("LOCKSTEP_TEST_DEB names no package: 'bash .ci/full hosts' builds one")
	}
	content, err := os.ReadFile(deb)
	check(t, err)
	check(t, os.WriteFile(filepath.Join(shared, "lockstep_test.deb"), content, 0o644))
	check(t, os.Chmod(shared, 0o755))
	check(t, os.Mkdir(filepath.Join(shared, "share"), 0o755))

	machines := bootAll(t, shared, "desk", "kms1", "kms2", "kms3")
	c := &sharingCluster{operator: &operator{machine: machines["desk"]}, steps: setupSteps(t)}
	setup := strings.Replace(c.steps[0], "/mnt/backups", sharePath, 1)
	c.follow("cp /mnt/*.deb .\n"+setup+"sed -i 's/schedule: 24h/schedule: 1m/' prod/kms?/config.yaml", "")

	// The share is not mounted on kms1 during the installation.
	for _, name := range []string{"kms1", "kms2", "kms3"} {
		n := &packagedNode{machine: machines[name]}
		c.nodes = append(c.nodes, n)
		n.sh("mount -o remount,bind,rw /mnt; mkdir " + sharePath)
		if name != "kms1" {
			n.sh(mountShare)
		}
		c.wantText(c.follow(strings.TrimSpace(c.steps[1])+" "+name, ""), "own disk", name == "kms1")
	}
	kms1 := c.nodes[0]
	c.initialize(c.steps)
	c.exports += "export LOCKSTEP_PROFILE=prod/operator\n"
	c.follow("lockstep key create --alias alias/a; echo hello | lockstep encrypt alias/a > encrypted", "")
	c.await("lockstep doctor --production || true", "\n- kms1: backups go to the node's own disk", 1)
	c.await("lockstep doctor || true", "own disk", 0)

	kms1.sh("mv " + sharePath + "/lockstep " + sharePath + "/local; " + mountShare)
	kms1.sh("install -d -o lockstep -m 700 " + sharePath + "/lockstep") // The warning says so.
	c.await("lockstep doctor --production || true", "own disk", 0)

	// The share fails, and all nodes restart.
	for _, n := range c.nodes {
		check(t, hangShare(n).Close())
		n.sh("systemctl restart --no-block lockstep")
	}
	c.resumes()

	// The share hangs, and all nodes restart. Calls to the old mount keep hanging after it has been replaced.
	for _, n := range c.nodes {
		hangShare(n)
		n.sh("systemctl stop --no-block lockstep")
	}
	for _, n := range c.nodes {
		n.sh("systemctl stop lockstep")
	}
	for _, n := range c.nodes[1:] {
		n.sh("systemctl start lockstep")
	}
	const reinstall = "scp -r prod/kms1 kms1.example.com:\nssh kms1.example.com\nsudo sh kms1/install.sh"
	c.wantText(c.follow(reinstall, ""), "backups will fail until", true)
	c.resumes()
}
