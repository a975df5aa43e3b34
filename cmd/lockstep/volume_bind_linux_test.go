package main

import "testing"

const (
	fastSlot      = " --pbkdf pbkdf2 --pbkdf-force-iterations 1000"
	firstSlotDump = `cryptsetup luksDump --dump-json-metadata disk | jq -c '.keyslots["0"], .segments'`
)

// formatByHand makes the disk a volume that only recovery.key opens.
func (r *volumeRig) formatByHand() {
	r.ok("echo -n 'open sesame' > recovery.key; cryptsetup -q luksFormat disk recovery.key --label mine " +
		"--luks2-keyslots-size 1M" + fastSlot)
}

func TestVolumeBind(t *testing.T) {
	r := newVolumeRig(t)
	r.formatByHand()
	slot, before := r.ok(firstSlotDump), r.ok("cksum disk")
	r.fails("echo wrong | lockstep volume bind disk --key alias/db", "does not open")
	r.ok("cksum disk", before)

	r.ok("echo 'open sesame' | lockstep volume bind disk --key alias/db --credentials credentials", "bound")
	r.ok(volumeOpens+";"+volumeRecovers+";"+volumeCounts+"; cryptsetup luksDump disk", "slots=2 tokens=1.", "mine")
	before = r.ok("cksum disk")
	r.ok("lockstep volume bind disk --key alias/db", "already bound")
	r.fails("lockstep key create --alias alias/next; lockstep volume bind disk --key alias/next", "volume rotate --key")
	r.ok("cksum disk;"+firstSlotDump, before, slot)
}

func TestVolumeRotateNamesBothKeys(t *testing.T) {
	r := newVolumeRig(t)
	r.formatByHand()
	bind := "lockstep volume bind disk --key-file recovery.key --key "
	arn := func(alias string) string {
		return r.ok("lockstep key describe " + alias + " | grep -o 'key/.*' | head -1")
	}
	r.ok(bind + "alias/db; lockstep key disable alias/db; lockstep key create --alias alias/next;" + bind +
		"alias/next")
	r.fails("lockstep volume rotate disk", arn("alias/db"), arn("alias/next"), "other key's slot is then removed")
}
