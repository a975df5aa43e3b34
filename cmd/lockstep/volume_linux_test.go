package main

import (
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// volumeRig has the key and the credentials of docs/integrations/volumes.md, and an image file, disk. None of these
// tests needs dm-crypt.
type volumeRig struct {
	*shell
	node *servicetest.Node
}

func newVolumeRig(t *testing.T) *volumeRig {
	t.Parallel()
	cluster := servicetest.New(t)
	r := &volumeRig{node: cluster.Node(servicetest.Options{})}
	server := httptest.NewServer(handler(&node{}, r.node.Service))
	t.Cleanup(server.Close)
	r.shell = newShell(t, server.URL, cluster.Root.AccessKeyID, cluster.Root.Secret, "cryptsetup", "jq", "openssl")
	r.runDocBlock("user create")
	r.ok("truncate -s 20M disk; lockstep volume format disk --key alias/db --name db --credentials credentials")
	return r
}

// runDocBlock runs the code block of docs/integrations/volumes.md that contains text.
func (r *volumeRig) runDocBlock(text string) {
	r.t.Helper()
	for _, block := range manual.Blocks(r.t, "../../docs/integrations/volumes.md", "") {
		script := strings.ReplaceAll(block, "/dev/sdb", "disk")
		if strings.Contains(script, text) && !strings.Contains(script, "/dev/") {
			r.ok(script)
			return
		}
	}
	r.t.Fatalf("the page has no commands with %q, want a block that names no device but /dev/sdb", text)
}

func TestWhoCanListsTheVolumeHost(t *testing.T) {
	r := newVolumeRig(t)
	r.ok("lockstep who-can db decrypt", "user/db-host", "conditional [1]", "lockstep:purpose", "volume")
	r.ok("lockstep access show db-host", "alias/db", "conditional", "access key")
	r.ok("lockstep key disallow db --user db-host 2>&1", "user/db-host may still decrypt")
}

// intercepted returns a rotation command in which script runs before each call of cryptsetup. In script, $real is the
// real cryptsetup and $PPID is lockstep.
func (r *volumeRig) intercepted(script string) string {
	r.write("script", "#!/bin/sh\n"+script+"\nexec $real \"$@\"\n")
	return `install -D script bin/cryptsetup; real=$(command -v cryptsetup) PATH=$PWD/bin:$PATH lockstep volume rotate disk`
}

const (
	volumeOpens    = "lockstep volume open disk --dry-run"
	volumeRecovers = "cryptsetup open --test-passphrase --token-type=none disk --key-file recovery.key"
	volumeCounts   = `cryptsetup luksDump --dump-json-metadata disk | jq '"slots=\(.keyslots | length) tokens=\(.tokens | length)."'`
)

func TestVolumeLifecycle(t *testing.T) {
	r := newVolumeRig(t)
	uuid := r.ok("cryptsetup luksUUID disk")
	r.ok(volumeOpens+" --key alias/db -o json", `"name": "db"`, uuid)
	if !strings.Contains(string(r.node.Lines()), `"lockstep:volume":"`+uuid) {
		t.Error("the audit trail does not name the volume")
	}
	r.runDocBlock("luksAddKey")
	r.runDocBlock("volume rotate")
	r.runDocBlock("$(date")
	r.ok("dd if=/dev/zero of=disk bs=1M count=1 conv=notrunc; cryptsetup -q luksHeaderRestore disk --header-backup-file db-*.header")

	r.ok("lockstep key create --alias alias/next; lockstep key disable alias/db")
	r.fails("lockstep volume open disk --retry-for 1h", "key_disabled")
	r.fails("lockstep volume rotate disk --key alias/next", "key_disabled")
	r.ok("lockstep key enable alias/db")
	r.fails(volumeOpens+" --key alias/next", "incorrect_key")
	r.ok("lockstep volume rotate disk --key alias/next; lockstep key disable alias/db")
	r.ok("cryptsetup -q luksUUID disk --uuid " + testKey)

	var asked atomic.Int32
	r.node.SetFaults(servicetest.Faults{Lease: func() error {
		if asked.Add(1) <= 2 {
			return kms.Errorf(kms.CodeNoLease, "Cut off.")
		}
		return nil
	}})
	r.ok(volumeOpens+" --retry-for 1h", "waiting:", "would open")
	r.ok(volumeRecovers+";"+volumeCounts, "slots=2 tokens=1.")
	r.ok("lockstep volume close disk", "not open")
}

func TestVolumeFormatKeepsData(t *testing.T) {
	r := newVolumeRig(t)
	r.ok("echo data > front; truncate -s 20M front; truncate -s 140M back; echo data >> back; touch small; mkfifo pipe")
	before := r.ok("cksum disk front back")
	for args, want := range map[string]string{"disk": "already an encrypted volume", "front": "holds data", "back": "holds data",
		"small": "too small", "pipe": "neither", "front --overwrite --key alias/none": "not_found", "front --overwrite --name a/b": "--name"} {
		r.fails("lockstep volume format --key alias/db "+args, want)
	}
	r.ok("sed 's/, \"kms:Decrypt\"//' policy.json > half.json; lockstep user policy put db-host use-key half.json")
	r.fails("lockstep volume format front --key alias/db --overwrite --credentials credentials", "access_denied")
	r.ok("cksum disk front back", before)
	r.ok("lockstep volume format front --key alias/db --overwrite; lockstep volume open front --dry-run")
}

func TestVolumeRotationRemovesOnlyWhatIsReplaced(t *testing.T) {
	r := newVolumeRig(t)
	r.fails(r.intercepted(`[ $1 != luksAddKey ] || exit 1`), "did not finish")
	r.fails(r.intercepted(`[ $1 != luksAddKey ] || exit 1`))
	r.ok(volumeCounts, "slots=1 tokens=2.")
	r.runDocBlock("luksAddKey") // This takes the slot that the rotation had planned to use.
	r.ok(r.intercepted(`[ $1 != luksAddKey ] || PATH=${PATH#*:} lockstep volume rotate disk > second 2>&1`))
	r.ok("cat second;"+volumeRecovers+";"+volumeCounts, "locked by another", "slots=2 tokens=1.")

	r.fails(r.intercepted(`if [ $2 = import ]; then jq '.volume = "garbled"' | $real "$@"; exit; fi`), "did not finish")
	r.ok(volumeOpens)
}

// TestVolumeRotationBesideAKeyringToken covers a volume with a working keyring token. With such a token, cryptsetup
// accepts any passphrase unless it is told to ignore tokens.
func TestVolumeRotationBesideAKeyringToken(t *testing.T) {
	r := newVolumeRig(t)
	r.fails(r.intercepted(`[ $1 != luksAddKey ] || exit 1`), "did not finish")
	r.runDocBlock("luksAddKey") // This takes the slot that the rotation had planned to use.
	// The session keyring ends with the script.
	r.write("beside", `keyctl padd user recovery @s < recovery.key
		cryptsetup token add disk --key-description recovery --key-slot 1
		echo wrong | cryptsetup open --test-passphrase disk --key-file - --key-slot 1
		lockstep volume rotate disk`)
	if out, err := r.try("keyctl session - true"); err != nil {
		need.Missing(t, "no kernel keyring: %s", out)
	}
	r.ok("keyctl session - bash -e beside", "rotated", "key slot 1 holds no Lockstep data key")
	r.ok(volumeRecovers+";"+volumeOpens+";"+volumeCounts, "slots=2 tokens=2.")
}

// TestVolumeRotationKeepsAChangedSlot has an operator turn the slot left by an interrupted rotation into a recovery
// key. The token still lists that slot.
func TestVolumeRotationKeepsAChangedSlot(t *testing.T) {
	r := newVolumeRig(t)
	r.fails(r.intercepted(`[ $1 != luksKillSlot ] || exit 1`), "did not finish")
	r.ok(`echo -n recovery > recovery.key
		cryptsetup token export disk --token-id 0 | jq -r .ciphertext |
		lockstep decrypt --context lockstep:purpose=volume --context lockstep:volume=$(cryptsetup luksUUID disk) |
		cryptsetup luksChangeKey disk recovery.key --key-file - -S 0 --pbkdf pbkdf2 --pbkdf-force-iterations 1000`)
	r.ok("lockstep volume rotate disk;"+volumeRecovers+";"+volumeCounts, "slots=2 tokens=1.")
}
