package lockstep_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

// A variable under 'environment' overrides the operator's env_file. .ci/compose checks the result with Compose itself.
func TestComposeLeavesItsDefaultsToTheOperator(t *testing.T) {
	compose, err := os.ReadFile("docker-compose.yml")
	if err != nil {
		t.Fatal(err)
	}
	defaults, err := os.ReadFile("deploy/compose.env")
	if err != nil {
		t.Fatal(err)
	}

	for _, name := range []string{"LOCKSTEP_BACKUP_TO", "LOCKSTEP_BACKUP_SCHEDULE"} {
		forced := regexp.MustCompile(`(?m)^ +` + name + `:`).Match(compose)
		if forced || !strings.Contains(string(defaults), "\n"+name+"=") {
			t.Errorf("want %s in deploy/compose.env, and not in docker-compose.yml", name)
		}
	}
}

// Docker and the binary are stubs here. .ci/compose shows that no container is recreated.
func TestCertsScriptAddsOnlyMissingVariables(t *testing.T) {
	script, err := os.ReadFile("deploy/certs.sh")
	if err != nil {
		t.Fatal(err)
	}

	const container = `[ $1 = ps ] && echo id || printf '%s\n' LOCKSTEP_GID=65532:7 `
	const backups = "LOCKSTEP_BACKUP_DIR=./backups\n"
	for name, c := range map[string]struct{ docker, before, want, warning string }{
		"new": {want: `LOCKSTEP_GID='\d+'\nLOCKSTEP_INIT_TOKEN='\w{32}'\nLOCKSTEP_METRICS_TOKEN='\w{32}'\n` + backups},
		"own values": {before: "export LOCKSTEP_GID=1\nLOCKSTEP_INIT_TOKEN=own",
			want: `export LOCKSTEP_GID=1\nLOCKSTEP_INIT_TOKEN=own\nLOCKSTEP_METRICS_TOKEN='\w{32}'\n` + backups},
		"containers": {docker: container + "'LOCKSTEP_INIT_TOKEN=a #b' LOCKSTEP_METRICS_TOKEN=m", before: backups,
			want: backups + "LOCKSTEP_GID='7'\nLOCKSTEP_INIT_TOKEN='a #b'\nLOCKSTEP_METRICS_TOKEN='m'\n"},
		"no metrics token": {docker: container + "LOCKSTEP_INIT_TOKEN=a LOCKSTEP_METRICS_TOKEN",
			want: "LOCKSTEP_GID='7'\nLOCKSTEP_INIT_TOKEN='a'\n" + backups},
		"quote": {docker: container + `"LOCKSTEP_INIT_TOKEN=a'b"`, want: "LOCKSTEP_GID='7'\n" + backups,
			warning: "add LOCKSTEP_INIT_TOKEN to .env yourself"},
		"other containers": {docker: container + "LOCKSTEP_INIT_TOKEN=theirs", before: "LOCKSTEP_INIT_TOKEN=own\n",
			want: "LOCKSTEP_INIT_TOKEN=own\nLOCKSTEP_GID='7'\n" + backups, warning: "INIT_TOKEN in .env differs"},
		"no access to Docker": {docker: "exit 1", want: backups, warning: "'docker ps' failed"},

		"Podman beside Docker": {docker: "[ $1 = ps ]", want: `LOCKSTEP_GID='77'\n(?s).*`},
		"rootless":             {docker: "[ $1 = ps ] || echo '  rootless'", want: `LOCKSTEP_GID='0'\n(?s).*`},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for file, content := range map[string]string{
				"deploy/certs.sh": string(script), ".env": c.before, "certs/ca.pem": "",
				"dist/lockstep": "#!/bin/sh\ntouch certs/$3.pem certs/$3-key.pem",
				"dist/docker":   "#!/bin/sh\n" + c.docker,
				"dist/podman":   "#!/bin/sh\necho '  rootless: true'",
				"dist/id":       "#!/bin/sh\necho 77",
			} {
				file = filepath.Join(dir, file)
				err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(content), 0o755))
				if err != nil {
					t.Fatal(err)
				}
			}

			want := regexp.MustCompile("^" + c.want + "$")
			for range 2 {
				cmd := exec.Command(need.Program(t, "bash"), filepath.Join(dir, "deploy/certs.sh"))
				cmd.Env = []string{"PATH=" + dir + "/dist:" + os.Getenv("PATH")}
				if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), c.warning) {
					t.Fatalf("got %q and %v, want success and the warning %q", out, err, c.warning)
				}
				got, _ := os.ReadFile(dir + "/.env")
				if !want.Match(got) {
					t.Fatalf("got the .env %q, want %q", got, want)
				}
				want = regexp.MustCompile("^" + regexp.QuoteMeta(string(got)) + "$")
			}

			info, err := os.Stat(dir + "/.env")
			if err != nil {
				t.Fatal(err)
			}
			if got := info.Mode().Perm(); got != 0o600 {
				t.Errorf("got the mode %o, want 600", got)
			}
		})
	}
}
