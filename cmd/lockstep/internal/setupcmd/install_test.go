//go:build linux

package setupcmd

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

// The programs that would change this machine are stubs. integration/hosts runs the real ones.
func TestInstallScriptWarnsAndStartsTheNode(t *testing.T) {
	for name, c := range map[string]struct{ dir, runuser, want string }{
		"mounted":     {"/proc", "", ""},
		"not mounted": {t.TempDir(), "", "is on this node's own disk"},
		"failed":      {"/proc", "exit 1", "unless the user lockstep can write to /proc."},
		"hung":        {"/proc", "exec tail -f /dev/null", "until /proc responds"},
	} {
		t.Run(name, func(t *testing.T) {
			folder, bin := t.TempDir(), t.TempDir()
			need.Linux(t, "/proc and GNU stat")
			timeout := need.Program(t, "timeout")
			if name == "hung" {
				timeout = "shift; " + timeout + " 0.2"
			}
			for file, content := range map[string]string{
				folder + "/install.sh":  string(installScript),
				folder + "/backup.conf": "[Service]\nProtectSystem=full\n#" + writablePath(c.dir),
				folder + "/config.yaml": "data_dir: " + folder + "/not/yet",
				bin + "/install":        "#!/bin/sh",
				bin + "/systemctl":      "#!/bin/sh\necho started",
				bin + "/runuser":        "#!/bin/sh\n" + c.runuser,
				bin + "/timeout":        "#!/bin/sh\n" + timeout + ` "$@"`,
			} {
				if err := os.WriteFile(file, []byte(content+"\n"), 0o700); err != nil {
					t.Fatal(err)
				}
			}

			cmd := exec.Command("sh", filepath.Join(folder, "install.sh"))
			cmd.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH")}
			out, err := cmd.CombinedOutput()
			said, started := strings.CutSuffix(string(out), "started\n")
			warnings := min(len(c.want), 1)
			if err != nil || !started || !strings.Contains(said, c.want) || strings.Count(said, "\n") != warnings {
				t.Errorf("got %q and %v, want a started node and only the warning %q", out, err, c.want)
			}
		})
	}
}
