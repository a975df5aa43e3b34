package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/server/config"
)

// sample runs the lockstep commands in the comments of a file in deploy/, in the test's own directory, and returns the
// file.
func sample(t *testing.T, name string) string {
	t.Helper()
	raw, err := os.ReadFile("../../deploy/" + name)
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	for _, line := range regexp.MustCompile(`(?m)^#   lockstep (.*)$`).FindAllSubmatch(raw, -1) {
		if code, _, stderr := lockstep(t, nil, "", strings.Fields(string(line[1]))...); code != 0 {
			t.Fatalf("%s: %s", line[0], stderr)
		}
	}
	return string(raw)
}

// localPaths rewrites the paths in a sample to the working directory, where the sample function created the
// certificates.
var localPaths = strings.NewReplacer("/etc/lockstep/ca.pem", "ca/ca.pem", "/etc/lockstep/", "certs/", "/certs/ca.pem",
	"ca/ca.pem", "/certs/", "certs/", "/var/", "var/")

// TestSampleConfiguration loads the sample unchanged, and checks that its commented-out settings are complete and match
// the defaults.
func TestSampleConfiguration(t *testing.T) {
	text := localPaths.Replace(sample(t, "config.yaml"))
	load := func(text string) config.Node {
		t.Helper()
		if err := os.WriteFile("config.yaml", []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if code, _, stderr := lockstep(t, nil, "", "server", "--config", "config.yaml", "--check"); code != 0 {
			t.Fatal(stderr)
		}
		c, err := config.Load("config.yaml", func(string) (string, bool) { return "", false }, nil)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	all := regexp.MustCompile(`(?m)^( *)#(\w)`).ReplaceAllString(text, "$1$2")
	if asItIs, uncommented := load(text), load(all); fmt.Sprintf("%+v", asItIs) != fmt.Sprintf("%+v", uncommented) {
		t.Errorf("what is commented out is not the default:\n%+v\n%+v", asItIs, uncommented)
	}
	var tree map[string]any
	if err := yaml.Unmarshal([]byte(all), &tree); err != nil {
		t.Fatal(err)
	}
	named := map[string]bool{"dev": true} // used only by 'lockstep dev'
	for name, value := range tree {
		named[name] = true
		if group, ok := value.(map[string]any); ok {
			for below := range group {
				named[name+"_"+below] = true
			}
		}
	}
	for _, s := range config.Settings() {
		if !named[strings.ReplaceAll(s.Flag, "-", "_")] {
			t.Errorf("deploy/config.yaml lacks the setting of --%s", s.Flag)
		}
	}
}

// TestSystemdUnit checks the unit against the sample configuration, and with systemd if that is installed.
func TestSystemdUnit(t *testing.T) {
	raw, err := os.ReadFile("../../deploy/lockstep.service")
	if err != nil {
		t.Fatal(err)
	}
	unit := map[string]string{}
	for line := range strings.Lines(string(raw)) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(line, "#") {
			unit[name] = value
		}
	}
	start := strings.Fields(unit["ExecStart"])
	cmd, args, err := newRootCommand(cli.SystemStreams()).Find(start[1:])
	if err != nil || cmd.Name() != "server" || cmd.ParseFlags(args) != nil || cmd.Flag("config").Value.String() != "/etc/lockstep/config.yaml" {
		t.Errorf("ExecStart=%s: %v", unit["ExecStart"], err)
	}
	c, _ := config.Load("../../deploy/config.yaml", func(string) (string, bool) { return "", false }, nil)
	for path, dir := range map[string]string{c.DataDir: "/var/lib/" + unit["StateDirectory"], c.Audit.File: "/var/log/" + unit["LogsDirectory"]} {
		if !strings.HasPrefix(path, dir+"/") {
			t.Errorf("the configuration has %s, and the unit may write to %s", path, dir)
		}
	}
	if unit["LimitCORE"] != "0" || unit["MemorySwapMax"] != "0" || unit["LimitMEMLOCK"] == "" {
		t.Error("keys in memory may be dumped or swapped")
	}

	analyze := need.Program(t, "systemd-analyze")
	file := filepath.Join(t.TempDir(), "lockstep.service")
	if err := os.WriteFile(file, bytes.ReplaceAll(raw, []byte(start[0]), []byte("/bin/true")), 0o600); err != nil {
		t.Fatal(err)
	}
	// systemd reads the *.conf files among them as drop-ins.
	if err := os.CopyFS(file+".d", os.DirFS("../../deploy")); err != nil {
		t.Fatal(err)
	}
	if said, err := exec.Command(analyze, "verify", file).CombinedOutput(); err != nil || len(said) > 0 {
		t.Errorf("systemd-analyze verify: %v\n%s", err, said)
	}
}

// resource holds the fields of a Kubernetes resource that the test needs.
type resource struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     struct {
		ServiceName string `yaml:"serviceName"`
		Replicas    int
		Update      struct{ Type string } `yaml:"updateStrategy"`
		Ports       []struct {
			Name string
			Port int
		}
		Template struct {
			Spec struct {
				Containers []struct {
					Args []string
					Env  []struct {
						Name, Value string
						ValueFrom   struct {
							FieldRef struct {
								FieldPath string `yaml:"fieldPath"`
							} `yaml:"fieldRef"`
						} `yaml:"valueFrom"`
					}
					VolumeMounts []struct {
						Name      string
						MountPath string `yaml:"mountPath"`
					} `yaml:"volumeMounts"`
				}
				Volumes []struct{ Name string }
			}
		}
		VolumeClaimTemplates []struct{ Metadata struct{ Name string } } `yaml:"volumeClaimTemplates"`
	}
}

// TestKubernetesManifest checks the settings and certificates of each pod of the StatefulSet, as Kubernetes would start
// it.
func TestKubernetesManifest(t *testing.T) {
	text := sample(t, "kubernetes.yaml")
	var set resource
	services := map[string]map[int]bool{} // the ports of each service
	for docs := yaml.NewDecoder(strings.NewReader(text)); ; {
		var r resource
		if docs.Decode(&r) != nil {
			break
		}
		switch r.Kind {
		case "StatefulSet":
			set = r
		case "Service":
			services[r.Metadata.Name] = map[int]bool{}
			for _, p := range r.Spec.Ports {
				services[r.Metadata.Name][p.Port] = true
			}
		}
	}
	if set.Spec.Replicas != 3 || !reflect.DeepEqual(services, map[string]map[int]bool{
		"lockstep":           {8200: true, 8400: true, 5696: true},
		set.Spec.ServiceName: {8200: true, 8300: true, 8400: true, 5696: true}}) {
		t.Fatalf("%d pods behind %v", set.Spec.Replicas, services)
	}
	if set.Spec.Update.Type != "OnDelete" {
		t.Error("a rolling update of parallel pods takes a second one while another is sealed")
	}
	pod := set.Spec.Template.Spec
	var volumes []string
	for _, v := range pod.Volumes {
		volumes = append(volumes, v.Name)
	}
	for _, v := range set.Spec.VolumeClaimTemplates {
		volumes = append(volumes, v.Metadata.Name)
	}
	container := pod.Containers[0]
	var mounts []string
	for _, m := range container.VolumeMounts {
		mounts = append(mounts, m.MountPath+"/")
		if !slices.Contains(volumes, m.Name) {
			t.Errorf("there is no volume %s", m.Name)
		}
	}
	for i := range set.Spec.Replicas {
		name := fmt.Sprintf("%s-%d", set.Metadata.Name, i)
		for _, e := range container.Env {
			value := strings.ReplaceAll(e.Value, "$(LOCKSTEP_NAME)", name)
			if e.ValueFrom.FieldRef.FieldPath == "metadata.name" {
				value = name
			}
			if strings.HasPrefix(value, "/") && !slices.ContainsFunc(mounts, func(dir string) bool { return strings.HasPrefix(value, dir) }) {
				t.Errorf("%s is on no volume", value)
			}
			t.Setenv(e.Name, localPaths.Replace(value))
		}
		if code, _, stderr := lockstep(t, nil, "", append(container.Args, "--check")...); code != 0 {
			t.Errorf("%s: %s", name, stderr)
		}
		if want := fmt.Sprintf("%s=%s.%s:8300", name, name, set.Spec.ServiceName); !strings.Contains(os.Getenv("LOCKSTEP_PEERS"), want) {
			t.Errorf("LOCKSTEP_PEERS lacks %s", want)
		}
	}
}
