//go:build long && linux

package hosts

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
)

const installPage = "deploy/install.md"

// blocks returns the code blocks under a heading of a page under docs.
func blocks(t *testing.T, file, heading string, want int) []string {
	t.Helper()
	all := manual.Blocks(t, "../../docs/"+file, heading)
	if len(all) != want {
		t.Fatalf("%q has %d code blocks, and the test follows %d", heading, len(all), want)
	}
	return all
}

// operator is a person who types the page's commands.
type operator struct {
	*machine
	exports string // the variables that are set in the shell
	shares  []string
}

// follow types a code block. The lines after an ssh command run on that host.
func (o *operator) follow(block, input string) string {
	o.t.Helper()
	script := regexp.MustCompile(`(?ms)^(ssh \S+)\n(.*)`).ReplaceAllString(block, "$1 'set -e; $2'")
	out := o.run(user, input, o.exports+script)
	if !strings.Contains(block, "operator init") {
		o.t.Logf("%s\n%s", block, out)
	}
	return out
}

func (o *operator) unseal(block string) {
	o.t.Helper()
	for _, share := range o.shares[:3] {
		o.follow(block, share)
	}
}

// await repeats a command until it succeeds and prints a text a number of times.
func (o *operator) await(command, text string, times int) {
	o.t.Helper()
	eventually(o.t, command, func() error {
		if out, err := o.try(user, "", o.exports+command); err != nil || strings.Count(out, text) != times {
			return fmt.Errorf("%v, or not %d times %q: %s", err, times, text, out)
		}
		return nil
	})
}

func setupSteps(t *testing.T) []string { return blocks(t, installPage, "Set up the cluster", 5) }

// initialize follows the page from init to the root access key.
func (o *operator) initialize(steps []string) {
	o.t.Helper()
	printed := o.follow(steps[2], "")
	o.shares = regexp.MustCompile(`lockstep1\w+`).FindAllString(printed, -1)
	key := regexp.MustCompile(`ACCESS KEY ID +(\S+)\nSECRET ACCESS KEY +(\S+)`).FindStringSubmatch(printed)
	if len(o.shares) != 5 || key == nil {
		o.t.Fatal(printed)
	}

	o.unseal(steps[3])
	export, _, _ := strings.Cut(steps[4], "\n")
	o.exports = strings.Replace(strings.Replace(export, "...", key[1], 1), "...", key[2], 1) + "\n"
}

func TestThreeHostsByThePage(t *testing.T) {
	steps := setupSteps(t)
	commands := strings.Split(strings.TrimSpace(strings.ReplaceAll(strings.Join(steps, ""), "\\\n", "")), "\n")
	if n := len(commands) + 2; n > 10 { // Three holders unseal.
		t.Fatalf("the page takes %d commands", n)
	}
	deb, shared := os.Getenv("LOCKSTEP_TEST_DEB"), t.TempDir()
	if deb == "" {
		t.Skip("LOCKSTEP_TEST_DEB names no package: 'bash .ci/full hosts' builds one")
	}
	content, err := os.ReadFile(deb)
	check(t, err)
	check(t, os.WriteFile(filepath.Join(shared, "lockstep_test.deb"), content, 0o644))
	rpms, _ := filepath.Glob(filepath.Join(filepath.Dir(deb), "*.rpm"))
	content, err = os.ReadFile(rpms[0])
	check(t, err)
	check(t, os.WriteFile(filepath.Join(shared, "lockstep_test.rpm"), content, 0o644))
	check(t, os.Chmod(shared, 0o755))
	check(t, os.Mkdir(filepath.Join(shared, "backups"), 0o755))
	machines := bootAll(t, shared, "desk", "kms1", "kms2", "kms3", "kms4", "kms5")
	const mount = "mount --bind /srv /mnt/backups" // Each host has its own storage.
	for _, m := range machines {
		m.run("root", "", "mount -t tmpfs -o mode=755 none /srv; "+mount)
	}
	o := &operator{machine: machines["desk"]}
	o.follow("cp /mnt/*.deb .", "")

	began := time.Now()
	o.follow(steps[0], "")
	machines["kms2"].run("root", "", "echo "+user+":sesame | chpasswd; sed -i s/NOPASSWD:// /etc/sudoers.d/test")
	if out, err := o.try(user, "", steps[1]); err == nil || !strings.Contains(out, "Failed: kms2.") {
		t.Fatalf("without a terminal for the password: %v: %s", err, out)
	}
	o.follow(`touch screen
		{ until grep -q 'password for' screen; do sleep 0.2; done; echo sesame
		  until grep -q '^Done\|^Failed' screen; do sleep 0.2; done; } | script -qefc '`+steps[1]+`' screen`, "")
	machines["kms2"].run("root", "", "sed -i 's/) /) NOPASSWD:/' /etc/sudoers.d/test")
	o.initialize(steps)
	t.Logf("The page's commands took %s.", time.Since(began).Round(100*time.Millisecond))

	for _, name := range []string{"kms1", "kms2", "kms3"} {
		const leftovers = `grep -rls -D skip 'PRIVATE KEY' /home /root /tmp /var/tmp /dev/shm || true
			find /tmp /run -maxdepth 1 -name 'lockstep*'`
		if left := machines[name].run("root", "", leftovers); left != "" {
			t.Errorf("%s has %s", name, left)
		}
	}

	const state = "find /etc/lockstep /etc/systemd/system/lockstep* /usr/bin/lockstep -printf '%p %i %C@\n'"
	edited := machines["kms1"].run("root", "", "sed -i /^init_token/d /etc/lockstep/config.yaml; "+state)
	if out := o.follow(steps[1], ""); !strings.Contains(out, "config.yaml differs in: init_token\n") ||
		machines["kms1"].run("root", "", state) != edited {
		t.Errorf("a repetition has changed files, or does not list the difference: %s", out)
	}

	o.await("lockstep operator status --profile prod/operator", " unsealed ", 3)
	eventually(t, "the leader makes a scheduled backup", func() error {
		_, err := o.try(user, "", `for n in 1 2 3; do
			ssh kms$n.example.com sudo lockstep operator snapshot verify /mnt/backups/lockstep && break; done`)
		return err
	})
	o.await("ssh kms1.example.com 'sudo -u lockstep lockstep server --config /etc/lockstep/config.yaml --check'",
		"is valid", 1)
	if open := machines["kms1"].run("root", "", "find /etc/lockstep -perm /o=rwx,g=w"); open != "" {
		t.Errorf("other users can read, or the node can change: %s", open)
	}
	// The doctor also judges the free space of the machine that runs the test, so its exit status is not checked.
	_, doctor, _ := strings.Cut(strings.TrimSpace(steps[4]), "\n")
	said := o.follow(doctor+" || true", "")
	status := o.follow(strings.TrimSpace(blocks(t, installPage, "Next steps", 1)[0])+" || true", "")
	if !regexp.MustCompile(`(?im)^backup .* ago`).MatchString(status) {
		t.Errorf("status shows no backup: %s", status)
	}
	o.exports += "export LOCKSTEP_PROFILE=prod\n"
	said = regexp.MustCompile(`not checked: .*: disk growth`).ReplaceAllString(said, "") // The nodes are too new.
	if regexp.MustCompile("no backups|backup failed|not checked").MatchString(said) {
		t.Errorf("the doctor says: %s", said)
	}
	o.follow("lockstep key create --alias alias/first; echo hello | lockstep encrypt alias/first > encrypted", "")
	decrypts := func(host string) {
		t.Helper()
		o.await("lockstep decrypt --profile prod --addr https://"+host+".example.com:8200 < encrypted", "hello", 1)
	}

	adding := blocks(t, "operations/nodes.md", "Adding a node", 2)
	o.follow(adding[0], "")
	// The fourth node gets its binary and unit as "Without the package" says.
	o.follow(`scp /usr/bin/lockstep /usr/lib/systemd/system/lockstep.service kms4.example.com:
ssh kms4.example.com
sudo install lockstep /usr/local/bin
sed s,/usr/bin/,/usr/local/bin/, lockstep.service | sudo tee /etc/systemd/system/lockstep.service > /dev/null`, "")
	o.follow("ssh kms4.example.com\n"+blocks(t, installPage, "Without the package", 1)[0], "")
	deploy, unseal, _ := strings.Cut(adding[1], "\n")
	o.follow(strings.Replace(deploy, "lockstep_*.deb", "", 1), "")
	o.unseal(unseal)
	decrypts("kms4")
	o.await("lockstep operator members -o json", `"voter": true`, 4)

	for _, block := range blocks(t, "operations/README.md", "Renewing certificates", 2) {
		o.follow(block, "")
	}
	o.run("root", "", "sed -i 's/kms1.example.com/& kms.example.com/' /etc/hosts")
	decrypts("kms")

	// A restart would seal the node, so it serves afterwards only if the package has left it running.
	o.follow("ssh kms2.example.com\nsudo dpkg -i /mnt/lockstep_*.deb", "")
	decrypts("kms2")
	// The node starts without its backup storage, and can write to it once it is mounted.
	o.follow("ssh kms2.example.com\nsudo umount /mnt/backups; sudo systemctl restart lockstep", "")
	o.await("lockstep operator status", " sealed ", 1)
	machines["kms2"].run("root", "", mount+`
		nsenter --mount --target $(systemctl show --property MainPID --value lockstep) touch /mnt/backups/lockstep/x`)
	o.unseal(steps[3])
	decrypts("kms2")
	o.follow("ssh kms3.example.com\nsudo dpkg --purge lockstep", "")
	machines["kms3"].run("root", "", "ls /var/lib/lockstep/data/* /etc/lockstep/*-key.pem")

	// Debian's rpm knows none of the packages that dpkg has installed.
	machines["kms5"].run("root", "#!/bin/sh\nexec /usr/bin/rpm \"$@\" --nodeps\n",
		"cat > /usr/local/bin/rpm; chmod +x /usr/local/bin/rpm")
	o.follow("lockstep setup --out prod kms5=kms5.example.com; sh prod/deploy.sh /mnt/*.rpm kms5", "")

	o.follow(blocks(t, installPage, "Three nodes on one machine", 1)[0], "")
	o.exports = ""
	o.follow(`for node in a b c; do lockstep server --config trial/$node/config.yaml > $node.log 2>&1 & done
lockstep operator init --profile trial/operator | grep ^SHARE |
lockstep operator unseal --cluster --profile trial/operator`, "")
	o.await("lockstep operator status --profile trial/operator", " unsealed ", 3)
}
