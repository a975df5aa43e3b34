//go:build long && linux

package main

import (
	"fmt"
	"testing"
)

func TestVolumeRotationKilledAtEveryStep(t *testing.T) {
	r := newVolumeRig(t)
	for step := 1; ; step++ {
		out, err := r.try(": > steps; " + r.intercepted(fmt.Sprintf(
			`case $1 in token|luksAddKey|luksKillSlot) echo >> steps; esac
			if [ $(wc -l < steps) = %d ]; then echo killed > steps; kill -9 $PPID; exit; fi`, step)))
		if err == nil && step > 6 {
			return
		}
		if r.ok("cat steps") != "killed" {
			t.Fatalf("step %d: %v: %s", step, err, out)
		}
		r.ok(volumeOpens+"; lockstep volume rotate disk;"+volumeCounts, "slots=1 tokens=1.")
	}
}
