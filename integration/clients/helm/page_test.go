package helm_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestPage follows the Kubernetes page with the release's image, which .ci/release has loaded into Docker. There is no
// Kubernetes: each pod is a container with the chart's settings, and testdata/kubectl.sh stands in for kubectl.
func TestPage(t *testing.T) {
	if os.Getenv("LOCKSTEP_TEST_CHART") == "" {
		t.Skip("'bash .ci/full release' runs this test")
	}
	dir, set := t.TempDir(), statefulSet(t, "lockstep", "")
	pod := set.Spec.Template.Spec
	c, user := pod.Containers[0], pod.SecurityContext
	for i := range *set.Spec.Replicas {
		name := fmt.Sprintf("%s-%d", set.Name, i)
		args := []string{"--network-alias=" + name + "." + set.Spec.ServiceName, "--read-only", "--cap-drop=ALL",
			"--security-opt=no-new-privileges", fmt.Sprintf("--user=%d:%d", *user.RunAsUser, *user.RunAsGroup),
			fmt.Sprint("--memory=", c.Resources.Limits.Memory().Value()),
			"--ulimit=memlock=65536"} // A pod cannot raise this limit, and some runtimes leave it that low.
		for _, e := range c.Env {
			if e.ValueFrom != nil {
				e.Value = name
			}
			args = append(args, "--env="+e.Name+"="+strings.ReplaceAll(e.Value, "$(LOCKSTEP_NAME)", name))
		}
		for _, m := range c.VolumeMounts {
			from := filepath.Join(dir, m.Name+"-"+name)
			if m.Name == pod.Volumes[0].Name {
				from = filepath.Join(dir, "secret-"+pod.Volumes[0].Secret.SecretName)
			}
			args = append(args, "--volume="+from+":"+m.MountPath)
		}
		args = append(append(args, c.Image), c.Args...)
		check(t, os.WriteFile(filepath.Join(dir, name+".pod"), []byte(strings.Join(args, "\n")), 0o600))
	}
	initialize, unseal, _ := strings.Cut(block(t, "operator init"), "\n")
	remove, reopen, _ := strings.Cut(block(t, "delete pod"), "delete pod lockstep-2\n")
	withShares := func(command string) string {
		return `for share in $(grep -o 'lockstep1[^ ]*' init.txt | head -3); do echo "$share" | ` + command + "done"
	}
	const shares = "grep -o 'lockstep1[^ ]*' init.txt | "
	const decrypts = `test "$(lockstep decrypt <hello.encrypted)" = hello`
	script := strings.Join([]string{
		". " + mustAbs(t, "testdata/kubectl.sh"),
		block(t, "cert ca"), "touch bucket.env", block(t, "bucket.env"), block(t, "helm -n kms install"),
		initialize + " >init.txt", withShares(unseal),
		`export LOCKSTEP_ACCESS_KEY_ID=$(grep -o 'AKIA[A-Z0-9]*' init.txt | head -1)`,
		`export LOCKSTEP_SECRET_ACCESS_KEY=$(grep -i 'secret.access.key' init.txt | head -1 | grep -o '[^ =]*$')`,
		"ready lockstep-0 lockstep-1 lockstep-2", block(t, "port-forward"), "wait",
		// The nodes share a machine here, so items of the checklist are unmet. Every required check must run.
		strings.Replace(block(t, "snapshot save"), "--production", "--production >doctor.txt || true", 1),
		"test -s first.backup", "cat doctor.txt",
		"if grep -E 'metrics_token|--addr to|no answer' doctor.txt; then exit 1; fi",
		"export LOCKSTEP_ADDR=https://127.0.0.1:8200",
		"lockstep key create --alias alias/first", "echo -n hello | lockstep encrypt alias/first >hello.encrypted",
		remove + "delete pod lockstep-2 || exit 1", withShares(reopen), "ready lockstep-2",
		"helm uninstall", block(t, "helm -n kms install"), withShares(unseal), "ready lockstep-0",
		"export LOCKSTEP_ADDR=https://lockstep.kms.svc:8200", decrypts,

		// A rollback to the first backup loses the key, and is undone.
		"ready lockstep-1 lockstep-2",
		shares + "lockstep operator snapshot restore first.backup --yes --unseal >rollback.txt",
		"cat rollback.txt", "if lockstep key describe alias/first; then exit 1; fi",
		`saved=$(grep -o '/var/lib/lockstep/[^ ]*\.backup' rollback.txt)`,
		`holder=$(basename "$saved" .backup | grep -o 'lockstep-.$')`,
		strings.NewReplacer("lockstep-0", "$holder", "PATH", "$saved").
			Replace(block(t, "debug") + block(t, "cat PATH")),
		shares + "lockstep operator snapshot restore undo.backup --yes --unseal", "ready lockstep-{0,1,2}", decrypts,

		"end_helpers", block(t, "debug"), block(t, "-- mv"), `await lockstep-0 '"initialized": true'`,
		withShares(unseal), "ready lockstep-0", block(t, "debug"),
		strings.Replace(block(t, "-- tar"), "lockstep operator", shares+"lockstep operator", 1), decrypts,
	}, "\n")
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", script)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "IMAGE="+c.Image)
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	check(t, err)
}

func mustAbs(t *testing.T, name string) string {
	t.Helper()
	path, err := filepath.Abs(name)
	check(t, err)
	return path
}
