//go:build long && linux

package hosts

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// oneNode configures a cluster of one, with the paths of the unit.
const oneNode = `cd /etc/lockstep
lockstep cert ca --out ~/ca
lockstep cert node kms1 --host 127.0.0.1 --ca ~/ca --out ~/certs
lockstep cert server kms1-api --host 127.0.0.1 --ca ~/ca --out ~/certs
grep -v '^  kms[23]:' /usr/share/lockstep/config.yaml | sed s/kms1.example.com/127.0.0.1/ > ~/config.yaml
install -g lockstep -m 0640 ~/ca/ca.pem ~/certs/* ~/config.yaml .
echo 'export LOCKSTEP_ADDR=https://127.0.0.1:8200 LOCKSTEP_CACERT=/etc/lockstep/ca.pem' >> ~/.profile`

// TestPackages holds the deb and the rpm to the table in docs/deploy/install.md, under a real systemd. The rpm lies
// beside the deb. Installing a package over itself runs its scripts as an upgrade does.
func TestPackages(t *testing.T) {
	deb := os.Getenv("LOCKSTEP_TEST_DEB")
	if deb == "" {
		t.Skip("LOCKSTEP_TEST_DEB names no package")
	}
	dist, err := filepath.Abs(filepath.Dir(deb))
	check(t, err)
	balancers, err := os.ReadDir("../../deploy/balancers")
	check(t, err)
	const installDeb = "dpkg --install /mnt/*_$(dpkg --print-architecture).deb"
	const rpm = " --nodeps /mnt/*.$(uname -m).rpm" // On Debian, rpm knows of no other package.
	for name, c := range map[string]struct{ install, upgrade, remove string }{
		"deb": {installDeb, installDeb, "dpkg --remove lockstep; dpkg --purge lockstep"},
		"rpm": {"rpm --install" + rpm, "rpm --reinstall" + rpm, "rpm --erase lockstep"},
	} {
		t.Run(name, func(t *testing.T) {
			n := &packagedNode{machine: bootAll(t, dist, "kms1")["kms1"]}
			n.sh(c.install)
			n.want("systemctl show --property ActiveState,UnitFileState --value lockstep", "inactive\ndisabled")
			n.want("stat -c '%U:%G %a' /etc/lockstep; readlink /usr/bin/age-plugin-lockstep",
				"root:lockstep 750\nlockstep")
			for _, file := range balancers {
				n.sh("test -s /usr/share/lockstep/balancers/" + file.Name())
			}
			n.initialize()
			n.sh("mkdir archive; /usr/libexec/lockstep/archive-audit.sh /var/log/lockstep archive")

			n.staysUp(c.upgrade)
			n.staysUp("needrestart -r a")

			n.sh(c.remove)
			n.want("systemctl show --property ActiveState --value lockstep", "inactive")
			n.want(`find /usr /etc -iname '*lockstep*'; stat -c %U /var/log/lockstep/audit.jsonl`,
				"/etc/lockstep\nlockstep")
			n.sh(c.install + "; systemctl enable --now lockstep")
			n.unseal()
			n.want("lockstep decrypt < hello.encrypted", "hello")

			// A node that was installed by hand outlives the package, and can move to it.
			n.sh(`cp /usr/bin/lockstep /usr/local/bin/
				sed s,/usr/bin/,/usr/local/bin/, /usr/lib/systemd/system/lockstep.service \
					> /etc/systemd/system/lockstep.service
				systemctl reenable lockstep; systemctl restart lockstep`)
			n.unseal()
			n.staysUp(c.remove + "; " + c.install)
			n.staysUp("ln -sf /usr/bin/lockstep /usr/local/bin/")
			n.sh("systemctl restart lockstep")
			n.unseal()

			// Without the package's file needrestart does restart the node, so the check above can fail.
			before := n.pid()
			if n.sh(c.upgrade + "; rm /etc/needrestart/conf.d/lockstep.conf; needrestart -r a"); n.pid() == before {
				t.Error("needrestart restarts nothing on this machine")
			}
		})
	}
}

// packagedNode is a machine with a cluster of one.
type packagedNode struct {
	*machine
	shares []string
}

func (n *packagedNode) sh(script string) string {
	n.t.Helper()
	return n.run("root", "", script)
}

func (n *packagedNode) want(script, want string) {
	n.t.Helper()
	if got := n.sh(script); got != want {
		n.t.Errorf("%s:\n%s\nwant:\n%s", script, got, want)
	}
}

func (n *packagedNode) await(script string) {
	n.t.Helper()
	eventually(n.t, script, func() error {
		_, err := n.try("root", "", script)
		return err
	})
}

func (n *packagedNode) pid() string {
	return n.sh("systemctl show --property MainPID --value lockstep")
}

func (n *packagedNode) initialize() {
	n.sh(oneNode + "; systemctl enable --now lockstep")
	n.await("lockstep health -o json | grep -q initialized")
	answer := n.sh("lockstep operator init --shares 2 --threshold 2 -o json")
	n.shares = regexp.MustCompile(`lockstep1[^"]+`).FindAllString(answer, -1)
	for _, field := range regexp.MustCompile(`"(\w*access_key\w*)": "(.*?)"`).FindAllStringSubmatch(answer, -1) {
		n.sh("echo export LOCKSTEP_" + strings.ToUpper(field[1]) + "=" + field[2] + " >> ~/.profile")
	}
	n.unseal()
	n.sh("lockstep key create --alias alias/a; echo -n hello | lockstep encrypt alias/a > hello.encrypted")
}

func (n *packagedNode) unseal() {
	n.t.Helper()
	for _, share := range n.shares {
		n.await("echo " + share + " | lockstep operator unseal")
	}
	n.await("lockstep health")
}

// staysUp checks that the same process still serves after the script.
func (n *packagedNode) staysUp(script string) {
	n.t.Helper()
	before := n.pid()
	n.t.Logf("%s\n%s", script, n.sh(script))
	if n.pid() != before {
		n.t.Fatalf("%s stopped or restarted the node", script)
	}
	n.want("lockstep decrypt < hello.encrypted", "hello")
}
