package testcluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/internal/testutil/released"
)

// LastCommit is the commit of the last release, which is the only one that can run beside this source. Earlier releases
// are tested with the data that they stored.
const LastCommit = "d5e7e6d73a61716d5a17e31ed2b091cb30cbccb8"

// ErrNoHistory says that an earlier release cannot be built from this copy of the source.
var ErrNoHistory = errors.New("the source of an earlier release is missing")

// LastRelease returns the binary of the last release. If the git history is missing, it skips the test. In CI it fails
// the test instead.
func LastRelease(tb testing.TB) string {
	tb.Helper()
	path, err := BuildRelease(released.SourceDir(tb), LastCommit)
	if errors.Is(err, ErrNoHistory) {
		need.Missing(tb, "%v", err)
	}
	must(tb, err)
	return path
}

// BuildRelease builds the product at a commit of the repository in root, and returns the binary's path. The binary is
// cached by commit in the user's cache directory, for later runs.
func BuildRelease(root, commit string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "lockstep-releases", commit)
	path := filepath.Join(dir, "lockstep")
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	source, err := os.MkdirTemp(dir, "source-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(source)
	if err := checkout(root, commit, source); err != nil {
		return "", fmt.Errorf("%w: %w", ErrNoHistory, err)
	}
	built := filepath.Join(source, "lockstep.built")
	if err := run(source, "go", "build", "-ldflags", "-X main.version="+commit[:12], "-o", built, "./cmd/lockstep"); err != nil {
		return "", err
	}
	// Move the finished binary into place with a rename, so that other test processes never see a partly written file.
	return path, os.Rename(built, path)
}

// checkout puts the files of a commit into an empty directory. The parameter root is the repository's path.
func checkout(root, commit, to string) error {
	if err := run(root, "git", "cat-file", "-e", commit+"^{commit}"); err != nil {
		return fmt.Errorf("commit %s is not in the history here: "+
			"use a clone with the whole history ('git fetch --unshallow' makes one of a shallow clone): %w", commit, err)
	}
	if err := run(root, "git", "clone", "--quiet", "--shared", "--no-checkout", ".", to); err != nil {
		return err
	}
	return run(to, "git", "checkout", "--quiet", "--detach", commit)
}

func run(dir, name string, args ...string) error {
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, out)
	}
	return nil
}
