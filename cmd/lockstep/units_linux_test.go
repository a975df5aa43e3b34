package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

// TestUnitsOfPluginAndVolumes checks the units against the command line and systemd, and the static pod against the
// plugin's unit.
func TestUnitsOfPluginAndVolumes(t *testing.T) {
	read := func(name string) string {
		raw, err := os.ReadFile("../../deploy/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return string(raw)
	}
	s := newShell(t, "", "", "", "systemd-analyze")
	for name, want := range map[string]int{"lockstep-kubernetes.service": 1, "lockstep-volume@.service": 2} {
		lines := regexp.MustCompile(`(?m)^Exec\w+=/usr/local/bin/lockstep (.*)`).FindAllStringSubmatch(read(name), -1)
		for _, line := range lines {
			if err := validateCommandLine(line[1], true); err != nil {
				t.Errorf("%s: %v", line[0], err)
			}
		}
		s.write(name, strings.ReplaceAll(read(name), "/usr/local/bin/lockstep", "/bin/true"))
		if said := s.ok("chmod 644 *; systemd-analyze verify ./" + name); said != "" || len(lines) != want {
			t.Errorf("%s has %d commands: %s", name, len(lines), said)
		}
	}
	var pod struct {
		Spec struct{ Containers [1]struct{ Args []string } }
	}
	err := yaml.Unmarshal([]byte(read("lockstep-kubernetes.yaml")), &pod)
	args := strings.ReplaceAll(strings.Join(pod.Spec.Containers[0].Args, " "), "=", " ")
	if err != nil || !strings.Contains(read("lockstep-kubernetes.service"), "/lockstep "+args+"\n") {
		t.Errorf("the pod runs %q, unlike the unit: %v", args, err)
	}
}

// An instance's name need not be its volume's, and /etc/fstab knows the device by the volume's.
func TestVolumeUnitKeepsTheDevicesName(t *testing.T) {
	unit, err := os.ReadFile("../../deploy/lockstep-volume@.service")
	mustSucceed(t, err)
	for _, want := range []string{"\nEnvironment=VOLUME_NAME=\n", " --name=${VOLUME_NAME} "} {
		if !strings.Contains(string(unit), want) {
			t.Errorf("the unit lacks %q", want)
		}
	}
}

// copyScript copies a file of deploy/ into the shell's folder, with pairs of texts replaced.
func (s *shell) copyScript(name string, pairs ...string) {
	raw, err := os.ReadFile("../../deploy/" + name)
	mustSucceed(s.t, err, os.MkdirAll(filepath.Join(s.dir, "deploy", filepath.Dir(name)), 0o700))
	s.write("deploy/"+name, strings.NewReplacer(pairs...).Replace(string(raw)))
}

func TestRemovalStopsOnlyThePackagesNode(t *testing.T) {
	t.Parallel()
	s := newShell(t, "", "", "")
	s.copyScript("package/preremove.sh", "/run/systemd/system", s.dir, "/usr/bin/lockstep", s.dir+"/packaged")
	s.write("systemctl", `#!/bin/sh
if [ "$1" = show ]; then echo "ExecStart={ path=$PROGRAM ; argv[]=$PROGRAM server ; }"; else echo "$1"; fi`)
	s.ok("chmod +x systemctl; touch packaged own; ln -s packaged link")
	for program, want := range map[string]string{"packaged": "disable", "link": "disable", "own": ""} {
		if got := s.ok("PATH=$PWD:$PATH PROGRAM=$PWD/" + program + " sh deploy/package/preremove.sh 0"); got != want {
			t.Errorf("%s: %q", program, got)
		}
	}
}

func TestBuildScriptReadsItsVariables(t *testing.T) {
	t.Parallel()
	s := newShell(t, "", "", "")
	s.copyScript("release.sh")
	s.write("go", `#!/bin/sh
case $2 in GOHOSTOS) echo linux ;; GOHOSTARCH) echo amd64 ;; -o) echo "$GOOS/$GOARCH $*" >"$3" ;; esac`)
	s.ok("chmod +x go; mkdir -p internal/version; touch internal/version/{version,stamp}.go")
	s.ok("PATH=$PWD:$PATH GOARCH=arm64 LOCKSTEP_VERSION=ours bash deploy/release.sh binary 2>log; "+
		"cat dist/rootfs/lockstep", "linux/arm64", "-X main.version=ours")
}
