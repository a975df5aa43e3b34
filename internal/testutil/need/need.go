// Package need skips a test if the machine lacks something that the test needs. If CI is set, the test fails instead,
// so that a passing run has tested everything. Add each new program to .ci/packages.
//
// It imports only the standard library, because integration/clients includes it by a symbolic link.
package need

import (
	"os"
	"os/exec"
	"runtime"
	"testing"
)

// Program returns the path of a program, or calls Missing.
func Program(t testing.TB, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		Missing(t, "%v; .ci/packages names the Debian packages", err)
	}
	return path
}

// Root calls Missing unless the process runs as root. With LOCKSTEP_TEST_WITHOUT_ROOT it skips the test even if CI is
// set, so that a developer can run .ci/run without root.
func Root(t testing.TB, purpose string) {
	t.Helper()
	if os.Geteuid() == 0 {
		return
	}
	if os.Getenv("LOCKSTEP_TEST_WITHOUT_ROOT") != "" {
		t.Skipf("only root can %s", purpose)
	}
	Missing(t, "only root can %s", purpose)
}

// Linux skips the test on other systems.
func Linux(t testing.TB, what string) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skipf("only Linux has %s", what)
	}
}

// Missing skips the test, or fails it in CI.
func Missing(t testing.TB, format string, args ...any) {
	t.Helper()
	if os.Getenv("CI") != "" {
		t.Fatalf(format, args...)
	}
	t.Skipf(format, args...)
}
