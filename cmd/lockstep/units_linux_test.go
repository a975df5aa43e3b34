package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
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
