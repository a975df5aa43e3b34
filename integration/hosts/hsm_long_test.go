//go:build long && linux

package hosts

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
)

// TestHSMUnderSystemd follows docs/operations/hsm.md with the package, so that SoftHSM runs in the unit's sandbox.
func TestHSMUnderSystemd(t *testing.T) {
	deb := os.Getenv("LOCKSTEP_TEST_DEB")
	if deb == "" {
		t.Skip("LOCKSTEP_TEST_DEB names no package")
	}
	local := strings.NewReplacer("/usr/lib/vendor/libpkcs11.so", "/usr/lib/softhsm/libsofthsm2.so",
		"sha256", "sha1", "--login", "--login --pin 123456")
	code := func(i int) string { return local.Replace(manual.Blocks(t, "../../docs/operations/hsm.md", "")[i]) }
	makeKey, settings, try, config, add := code(0), code(1), code(2), code(3), code(4)

	n := &packagedNode{machine: bootAll(t, filepath.Dir(deb), "kms1")["kms1"]}
	n.sh("dpkg --install /mnt/" + filepath.Base(deb))
	n.initialize()
	n.sh(`usermod --append --groups softhsm lockstep
		runuser -u lockstep -- softhsm2-util --init-token --free --label lockstep --pin 123456 --so-pin 12345678
		runuser -u lockstep -- ` + makeKey)
	n.run("root", "123456\n", settings)
	n.sh(try + "sed -i '/=.*softhsm/s/^#//' /etc/systemd/system/lockstep.service.d/pkcs11.conf")
	n.run("root", config, "cat >> /etc/lockstep/config.yaml; systemctl daemon-reload; systemctl restart lockstep")
	n.unseal()
	add, _, _ = strings.Cut(add, "\n")
	n.run("root", strings.Join(n.shares, "\n"), add)

	n.sh("systemctl restart lockstep")
	n.await("lockstep health")
	n.want("lockstep decrypt < hello.encrypted", "hello")

	n.run("root", "wrong\n", settings+"systemctl restart lockstep")
	n.await("grep CKR_PIN_INCORRECT /var/lib/lockstep/data/auto-unseal.stopped")
	n.run("root", "123456\n", settings+code(5))
	n.await("lockstep health")
}
