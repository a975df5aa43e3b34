//go:build unix

package integration

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
	"github.com/lockstep-kms/lockstep/kms"
)

// TestRsyslog follows the audit page with a real rsyslog, which is stopped once, and once killed with unread records.
// The node restarts during the first outage.
func TestRsyslog(t *testing.T) {
	if found, _ := filepath.Glob("/usr/lib/*/rsyslog/lmnsd_gtls.so"); len(found) == 0 {
		need.Missing(t, "rsyslog and rsyslog-gnutls are not installed")
	}
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, Processes: true, Stopped: true})
	n, dir, addr := c.Nodes[0], t.TempDir(), freeport.Addr(t)
	_, port, _ := net.SplitHostPort(addr)
	local := strings.NewReplacer("logs.example.com:6514", addr, `port="6514"`, `address="127.0.0.1" port="`+port+`"`,
		"/etc/lockstep/logs-ca.pem", c.CACert(), "/etc/rsyslog.d/ca.pem", c.CACert(), "/etc/lockstep", n.Dir,
		"/etc/rsyslog.d/logs", n.Dir+"/node", "/var/log", dir, "/mnt", dir, "kms1", n.Name,
		"/usr/libexec/lockstep/archive-audit.sh", "sh ../deploy/archive-audit.sh")
	code := func(section string, block int) string {
		return local.Replace(manual.Blocks(t, docs+"operations/audit.md", section)[block])
	}
	const sending, verifying = "Forwarding records", "Verifying the audit log"
	run := func(block, command string) string {
		t.Helper()
		_, args, _ := strings.Cut(block, "lockstep "+command)
		args, _, _ = strings.Cut(args, "\n")
		cmd := exec.CommandContext(t.Context(), "sh", "-c", testcluster.Binary(t)+" "+command+args)
		cmd.Env, cmd.Dir = environment(c), dir
		out, err := cmd.CombinedOutput()
		if t.Logf("%s%s\n%s", command, args, out); err != nil {
			t.Fatal(err)
		}
		return string(out)
	}
	check(t, yaml.Unmarshal([]byte(code(sending, 0)), &n.Config))
	n.Config.Audit.MaxSize = 1 << 20
	n.Configure(n.Config)
	check(t, os.WriteFile(dir+"/rsyslog.conf", []byte(code(sending, 1)), 0o600))
	// Ubuntu's AppArmor profile for the installed path would deny the temporary directory.
	check(t, exec.Command("cp", "/usr/sbin/rsyslogd", dir).Run())
	startRsyslog := func() *launch.Process {
		p, err := launch.Start(exec.Command(dir+"/rsyslogd", "-n", "-iNONE", "-f", dir+"/rsyslog.conf"))
		check(t, err)
		t.Cleanup(p.Kill)
		return p
	}
	rsyslog := startRsyslog()
	n.Start()
	c.Init()
	c.Unseal()
	client := n.Client()
	key := createKey(t, client, "collected")
	encrypt := func(phase string) {
		for range 5 {
			_, err := client.Encrypt(context.Background(), &kms.EncryptRequest{KeyID: key, Plaintext: []byte("x"),
				EncryptionContext: map[string]string{"phase": phase}})
			check(t, err)
		}
	}
	collected := func(text string) bool {
		all, _ := os.ReadFile(dir + "/lockstep.jsonl") // It does not exist at first.
		return strings.Contains(string(all), text)
	}
	encryptUntilCollected := func(phase string) {
		wait.Until(t, "rsyslog has records "+phase, func() bool { encrypt(phase); return collected(phase) })
	}
	encryptUntilCollected("before the outages")

	rsyslog.Signal(syscall.SIGTERM)
	wait.Until(t, "rsyslog has stopped", func() bool { encrypt("during the stop"); return !rsyslog.Running() })
	encrypt("during the outage")
	check(t, n.Stop())
	n.Start()
	c.Unseal()
	encrypt("during the outage")
	rsyslog = startRsyslog()
	encryptUntilCollected("between the outages")

	rsyslog.Signal(syscall.SIGSTOP)
	encrypt("in the socket buffer")
	rsyslog.Kill()
	// rsyslog writes 4 KiB at a time, so a kill sometimes leaves half a line. Make that certain.
	all, err := os.ReadFile(dir + "/lockstep.jsonl")
	check(t, err)
	if all[len(all)-1] == '\n' {
		check(t, os.WriteFile(dir+"/lockstep.jsonl", append(all, all[:100]...), 0o600))
	}
	startRsyslog()
	encryptUntilCollected("after the outages")
	wait.Until(t, "a file can be archived", func() bool {
		encrypt(strings.Repeat("x", 8000))
		found, _ := filepath.Glob(dir + "/lockstep/*.gz")
		return len(found) > 0
	})
	check(t, os.MkdirAll(dir+"/archive/lockstep", 0o700))
	check(t, exec.Command("sh", "-c", code("Archiving files", 0)).Run())
	run(code(verifying, 0), "audit checkpoint")
	check(t, n.Stop())
	wait.Until(t, "rsyslog has the last record", func() bool { return collected(`"AuditStopped"`) })

	if out := run(code(verifying, 0), "audit verify"); !strings.Contains(out, "logs are complete") {
		t.Error("the node's file is not complete")
	}
	if out := run(code(sending, 2), "audit verify"); !strings.Contains(out, "intact but incomplete") {
		t.Error("the collector's copy is not intact but incomplete")
	}
}
