//go:build long && linux

package hosts

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/netns"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

// user is the administrator, who has sudo and the same SSH key on every machine.
const user = "admin"

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// eventually polls until f succeeds.
func eventually(t *testing.T, what string, f func() error) {
	t.Helper()
	end := time.Now().Add(3 * time.Minute)
	for tick := time.Tick(500 * time.Millisecond); ; <-tick {
		err := f()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%s: %v", what, err)
		}
	}
}

// makeRoot returns a directory with a minimal Debian system, which has never seen Lockstep.
func makeRoot(t *testing.T) string {
	root := cmp.Or(os.Getenv("LOCKSTEP_TEST_ROOT"), filepath.Join(t.TempDir(), "root"))
	if _, err := os.Stat(filepath.Join(root, "usr/bin/pkcs11-tool")); err == nil {
		return root
	}
	out, err := exec.CommandContext(t.Context(), "unshare", "--mount", "mmdebstrap", "--quiet", "--variant=apt",
		"--include=systemd,systemd-sysv,dbus,openssh-server,openssh-client,sudo,rpm,needrestart",
		"--include=softhsm2,opensc,openssl", "bookworm", root,
		cmp.Or(os.Getenv("LOCKSTEP_TEST_MIRROR"), "http://deb.debian.org/debian")).CombinedOutput()
	if err != nil {
		t.Fatalf("mmdebstrap: %v: %s", err, out)
	}
	return root
}

// machine is a container with systemd as its first process.
type machine struct {
	t    *testing.T
	name string
	init string // the process id of its systemd
}

// boot starts a machine on a host of the network. The machine sees the directory shared, read-only, as /mnt.
func boot(t *testing.T, root, shared, name string, host *netns.Host) *machine {
	group := newCgroup(t)
	// In namespaces of its own, systemd-nspawn leaves nothing in /run, and needs no systemd on this machine.
	cmd := exec.Command("unshare", "--cgroup", "--pid", "--mount-proc", "--kill-child", "sh", "-ec",
		`mount -t tmpfs none /run; mount -t tmpfs none /sys/fs/cgroup; mount -t cgroup2 none /sys/fs/cgroup; exec "$@"`,
		"-", "systemd-nspawn", "--boot", "--directory", root, "--volatile=overlay", "--machine", name, "--register=no",
		"--keep-unit", "--link-journal=no", "--resolv-conf=off", "--console=read-only", "--bind-ro", shared+":/mnt",
		"--capability=CAP_IPC_LOCK") // Without it, systemd-nspawn forbids mlock. The unit drops it again.
	console, err := os.Create(filepath.Join(t.TempDir(), "console"))
	check(t, err)
	defer console.Close()
	cmd.Stdout, cmd.Stderr = console, console
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(group.Fd())}
	check(t, host.Start(cmd))
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }() // The cgroup's cleanup kills it.

	m := &machine{t: t, name: name}
	eventually(t, name+" boots", func() error {
		pids, _ := os.ReadFile(filepath.Join(group.Name(), "payload/init.scope/cgroup.procs"))
		m.init, _, _ = strings.Cut(string(pids), "\n")
		said, _ := os.ReadFile(console.Name())
		if len(ended) > 0 {
			t.Fatalf("%s has ended: %v\n%s", name, <-ended, said)
		}
		if out, err := m.try("root", "", "systemctl is-active multi-user.target"); err != nil {
			return fmt.Errorf("%w: %s\n%s", err, out, said)
		}
		return nil
	})
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := m.try("root", "", "journalctl --no-pager --lines 20 --unit lockstep")
			t.Logf("the log of %s:\n%s", name, out)
		}
	})
	return m
}

// newCgroup returns a new cgroup (version 2) below this process's. The test's end kills its processes and removes it.
func newCgroup(t *testing.T) *os.File {
	mounts, err := os.ReadFile("/proc/self/mounts")
	check(t, err)
	groups, err := os.ReadFile("/proc/self/cgroup")
	check(t, err)
	mount := regexp.MustCompile(`(?m)^\S+ (\S+) cgroup2 `).FindSubmatch(mounts)
	own := regexp.MustCompile(`(?m)^0::(.*)$`).FindSubmatch(groups)
	if mount == nil || own == nil {
		t.Skip("systemd needs cgroups of version 2, which are not mounted")
	}
	dir, err := os.MkdirTemp(string(mount[1])+string(own[1]), "lockstep-test-")
	check(t, err)
	group, err := os.Open(dir)
	check(t, err)
	t.Cleanup(func() {
		group.Close()
		check(t, os.WriteFile(filepath.Join(dir, "cgroup.kill"), []byte("1"), 0))
		eventually(t, "the cgroup is removed", func() error { return removeCgroup(dir) })
	})
	return group
}

func removeCgroup(dir string) error {
	var all []string
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			all = append(all, path)
		}
		return err
	})
	for _, path := range slices.Backward(all) {
		err = cmp.Or(err, os.Remove(path))
	}
	return err
}

// try runs a script in a login shell of the machine, and returns its combined output.
func (m *machine) try(as, input, script string) (string, error) {
	if m.init == "" {
		return "", fmt.Errorf("%s has no first process", m.name)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nsenter", "--all", "--target", m.init,
		"/usr/sbin/runuser", "--login", as, "--command", "set -e\n"+script)
	cmd.Stdin, cmd.Env, cmd.WaitDelay = strings.NewReader(input), []string{}, time.Second
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (m *machine) run(as, input, script string) string {
	m.t.Helper()
	out, err := m.try(as, input, script)
	if err != nil {
		m.t.Fatalf("on %s: %s: %v\n%s", m.name, script, err, out)
	}
	return out
}

// bootAll starts machines that know each other as NAME.example.com, and on which user can log in to all.
func bootAll(t *testing.T, shared string, names ...string) map[string]*machine {
	network, err := netns.New(len(names))
	err = cmp.Or(err, netns.Need("systemd-nspawn", "systemd-container"), netns.Need("mmdebstrap", "mmdebstrap"))
	if err != nil {
		need.Missing(t, "%v", err)
	}
	t.Cleanup(network.Close)
	root, hosts := makeRoot(t), "127.0.0.1 localhost\n"
	for i, name := range names {
		hosts += fmt.Sprintf("%s %s.example.com %[2]s\n", network.Hosts[i].IP, name)
	}
	all, key := map[string]*machine{}, ""
	for i, name := range names {
		m := boot(t, root, shared, name, network.Hosts[i])
		m.run("root", hosts, `cat > /etc/hosts; hostname `+name+`
			useradd --create-home --shell /bin/bash --password '*' `+user+`
			echo '`+user+` ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/test`)
		if i == 0 {
			key = m.run(user, "", `ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519; cat .ssh/id_ed25519.pub
				echo 'StrictHostKeyChecking accept-new' > .ssh/config`)
		}
		m.run(user, key, "mkdir -p .ssh; cat > .ssh/authorized_keys")
		all[name] = m
	}
	return all
}
