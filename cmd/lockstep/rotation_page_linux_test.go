package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
)

const rotationPage = "../../docs/operations/rotation.md"

// commandToMove returns the command in a row of the page's table of other data.
func commandToMove(t *testing.T, data string) string {
	t.Helper()
	table := manual.Section(t, rotationPage, "Other data")
	found := regexp.MustCompile(`\| ` + data + " \\|.*?`(lockstep [^`]+)`").FindStringSubmatch(table)
	if found == nil {
		t.Fatalf("the page has no command to move %s", data)
	}
	return found[1]
}

func TestRetirementAfterAVolumeHasMoved(t *testing.T) {
	r := newVolumeRig(t)
	r.ok("cp disk snapshot; lockstep key rotate db")
	r.ok(strings.Replace(commandToMove(t, "Volumes"), "DEVICE", "disk --credentials credentials", 1))

	r.ok("lockstep key rotation retire db --before 2 --yes")
	r.ok(volumeOpens)
	r.fails("lockstep volume open snapshot --dry-run", "key_disabled")

	r.ok("lockstep key rotation retire db --before 1")
	r.ok("lockstep volume open snapshot --dry-run")
}

func newRotationShell(t *testing.T) *shell {
	env := newRoot(t).env
	s := newShell(t, env["LOCKSTEP_ADDR"], env["LOCKSTEP_ACCESS_KEY_ID"], env["LOCKSTEP_SECRET_ACCESS_KEY"])
	s.ok("lockstep key create --alias app")
	return s
}

func TestRetirementAfterAFileHasMoved(t *testing.T) {
	s := newRotationShell(t)
	move := "set +o pipefail\n" + manual.BlockWith(t, rotationPage, "file decrypt")
	s.ok("seq 100000 > backup.tar; lockstep file encrypt app --in backup.tar --out whole.age; lockstep key rotate app")
	s.ok("head -c 200000 whole.age > backup.tar.age")
	s.fails(move)
	s.fails("test -e backup-new.tar.age")

	s.ok("cp whole.age backup.tar.age")
	s.ok(move)
	s.ok("lockstep key rotation retire app --before 2 --yes")
	s.ok("lockstep file decrypt --in backup-new.tar.age | cmp - backup.tar")
	s.fails("lockstep file decrypt --in backup.tar.age --out restored.tar", "key_disabled")
}

func TestRetirementKeepsSecretsReadable(t *testing.T) {
	s := newRotationShell(t)
	s.ok("lockstep secret put kv/db password=first --key app; lockstep key rotate app")
	s.ok("lockstep key rotation retire app --before 2 --yes")
	s.ok("lockstep secret get kv/db", "first")

	s.ok(strings.NewReplacer("NAME", "kv/db", "--version N", "--version 1").Replace(commandToMove(t, "Secrets")))
	s.ok("lockstep secret get kv/db --version 2", "first")
	s.ok("lockstep secret list --key app", "kv/db")
}
