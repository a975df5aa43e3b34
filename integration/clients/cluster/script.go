package cluster

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/launch"
)

// Script is like Shell, but fails the test if the script fails.
func (c *Cluster) Script(tb testing.TB, script string) string {
	tb.Helper()
	out, err := c.Shell(tb, script)
	if err != nil {
		tb.Fatalf("%v\n%s", err, out)
	}
	return out
}

// AwaitLeader waits until each of the given nodes has confirmed its state with a leader.
func (c *Cluster) AwaitLeader(tb testing.TB, nodes ...int) {
	tb.Helper()
	for _, n := range nodes {
		env := []string{"LOCKSTEP_ADDR=" + c.Nodes[n], "LOCKSTEP_CACERT=" + c.CAFile, "LOCKSTEP_ACCESS_KEY_ID=" + c.AccessKeyID, "LOCKSTEP_SECRET_ACCESS_KEY=" + c.SecretAccessKey}
		if err := eventually("a leader", func() error { _, err := run(env, "", "key", "list"); return err }); err != nil {
			tb.Fatal(err)
		}
	}
}

// awaitKnownLeader waits until node n responds and knows a leader, which works on a sealed node too.
func (s *servers) awaitKnownLeader(n int) error {
	return eventually("a leader", func() error {
		cmd := exec.Command(s.path, "operator", "status", "--addr", s.addrs[n], "-o", "json")
		cmd.Env = append(launch.Environ(), s.env...)
		out, _ := cmd.Output() // The command exits with an error for a sealed node.
		if !strings.Contains(string(out), `"leader_name": "node-`) {
			return errors.New(string(out))
		}
		return nil
	})
}
