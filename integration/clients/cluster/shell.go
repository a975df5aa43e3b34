package cluster

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/launch"
)

// Shell runs a script in which 'lockstep' is the product's CLI, authenticated as the root of the operator account. The
// script stops at the first command that fails. Shell returns the standard output, and includes the standard error in
// its error.
func (c *Cluster) Shell(tb testing.TB, script string, env ...string) (string, error) {
	tb.Helper()
	path, err := binary()
	if err != nil {
		tb.Fatal(err)
	}
	cmd := exec.CommandContext(tb.Context(), "bash", "-eo", "pipefail", "-c", `lockstep() { "$0" "$@"; }; `+script, path)
	cmd.Env = append(append(launch.Environ(), "LOCKSTEP_ADDR="+strings.Join(c.Nodes, ","), "LOCKSTEP_CACERT="+c.CAFile,
		"LOCKSTEP_ACCESS_KEY_ID="+c.AccessKeyID, "LOCKSTEP_SECRET_ACCESS_KEY="+c.SecretAccessKey, "no_proxy=*", "NO_PROXY=*"), env...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", script, err, &stderr)
	}
	return string(out), err
}

// SpareAddress returns a free loopback address for a server that the test starts itself.
func SpareAddress(tb testing.TB) string {
	tb.Helper()
	port, err := basePort()
	if err != nil {
		tb.Fatal(err)
	}
	return fmt.Sprintf("127.0.0.1:%d", port)
}
