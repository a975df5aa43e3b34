package need

import (
	"crypto/fips140"
	"os"
	"os/exec"
	"testing"
)

// FIPSOnly reports whether the process runs under GODEBUG=fips140=only. If not, it runs the test again in a process
// that does, and the caller must return.
func FIPSOnly(t *testing.T) bool {
	t.Helper()
	if fips140.Enforced() {
		return true
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "GODEBUG=fips140=only")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	return false
}
