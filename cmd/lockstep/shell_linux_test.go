package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

// shell runs command lines in a directory of its own. TestMain has put lockstep on the PATH.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

func newShell(t *testing.T, addr, accessKeyID, secret string, programs ...string) *shell {
	t.Helper()
	for _, name := range programs {
		need.Program(t, name)
	}
	return &shell{t, t.TempDir(), []string{"PATH=" + os.Getenv("PATH"), "LOCKSTEP_ADDR=" + addr, "LOCKSTEP_ACCESS_KEY_ID=" + accessKeyID, "LOCKSTEP_SECRET_ACCESS_KEY=" + secret}}
}

func (s *shell) try(script string) (string, error) {
	cmd := exec.CommandContext(s.t.Context(), "bash", "-eo", "pipefail", "-c", script)
	cmd.Dir = s.dir
	// Under -cover, the command prints a warning unless it has this directory.
	cmd.Env = append([]string{"GOCOVERDIR=" + os.Getenv("GOCOVERDIR"), "GORACE=" + os.Getenv("GORACE")}, s.env...)
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// ok runs a script that must succeed and print all of the words. Its counterpart fails runs a script that must fail.
func (s *shell) ok(script string, words ...string) string {
	s.t.Helper()
	return s.expect(true, script, words)
}

func (s *shell) fails(script string, words ...string) {
	s.t.Helper()
	s.expect(false, script, words)
}

func (s *shell) expect(success bool, script string, words []string) string {
	s.t.Helper()
	out, err := s.try(script)
	if success != (err == nil) {
		s.t.Fatalf("%s: error %v\n%s", script, err, out)
	}
	for _, word := range words {
		if !strings.Contains(out, word) {
			s.t.Errorf("%s does not say %q:\n%s", script, word, out)
		}
	}
	return out
}

func (s *shell) write(name, content string) {
	s.t.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, name), []byte(content), 0o600); err != nil {
		s.t.Fatal(err)
	}
}
