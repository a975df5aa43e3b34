package cluster

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/launch"
)

// Script is Shell for a script that has to succeed.
func (c *Cluster) Script(tb testing.TB, script string) string {
	tb.Helper()
	out, err := c.Shell(tb, script)
	if err != nil {
		tb.Fatalf("%v\n%s", err, out)
	}
	return out
}

// AwaitLeader returns when each of these nodes has confirmed its state with a leader.
func (c *Cluster) AwaitLeader(tb testing.TB, nodes ...int) {
	tb.Helper()
	for _, n := range nodes {
		env := []string{"LOCKSTEP_ADDR=" + c.Nodes[n], "LOCKSTEP_CACERT=" + c.CAFile, "LOCKSTEP_ACCESS_KEY_ID=" + c.AccessKeyID, "LOCKSTEP_SECRET_ACCESS_KEY=" + c.SecretAccessKey}
		if err := eventually("a leader", func() error { _, err := run(env, "", "key", "list"); return err }); err != nil {
			tb.Fatal(err)
		}
	}
}

// formed returns when node n answers and knows a leader, which it does while it is sealed too.
func (s *servers) formed(n int) error {
	return eventually("a leader", func() error {
		cmd := exec.Command(s.path, "operator", "status", "--addr", s.addrs[n], "-o", "json")
		cmd.Env = append(launch.Environ(), s.env...)
		out, _ := cmd.Output() // it fails for a sealed node
		if !strings.Contains(string(out), `"leader_name": "node-`) {
			return errors.New(string(out))
		}
		return nil
	})
}
