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

// These are the commits of past releases. Every later release opens the data that they stored.
const (
	Release1 = "3ab29cbae8ffb851302d8258ba0b9acfe22f172d"
	Release2 = "35f0dffa2f17c49c54e2611e2f4922d3cb75071c"
	Release3 = "bbd71e2e8f08cff2c9eda473ef9059cf0eaaeea6"
	Release4 = "24c612c133542276f1a92ed8705ea070aba895e3"
	Release5 = "a641b8c08820694c3102405c01514fe87bf211b9"
	Release6 = "d7b159e36a06a60476cc2a6898110cca76efd5fb"
	Release7 = "ac676f9962b152aa44eb2759b1e674e475e174df"
	Release8 = "2079aefea8d3c0a3d676c2083cbc07ec08a1034d"
	Release9 = "d5e7e6d73a61716d5a17e31ed2b091cb30cbccb8"
)

// Commits maps each release number to its commit.
var Commits = map[int]string{1: Release1, 2: Release2, 3: Release3, 4: Release4, 5: Release5, 6: Release6,
	7: Release7, 8: Release8, 9: Release9}

// ErrNoHistory says that an earlier release cannot be built from this copy of the source.
var ErrNoHistory = errors.New("the source of an earlier release is missing")

// Release is like BuildRelease, for use in a test. If the git history is missing, it skips the test. In CI it fails the
// test instead.
func Release(tb testing.TB, commit string) string {
	tb.Helper()
	path, err := BuildRelease(released.SourceDir(tb), commit)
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
