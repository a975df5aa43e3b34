//go:build unix

package provider

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/lockstep-kms/lockstep/internal/platform"
)

// isolate gives the child a session of its own. It then cannot prompt at a terminal, and its descendants are killed
// with it. It outlives a node that crashes, so that it can still record the outcome of a login.
func isolate(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}

// checkTrusted checks that path is a program that only root and the node's user can change or replace.
func checkTrusted(path string) error {
	info, err := os.Stat(path) // This also rules out a loop of links.
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || info.Mode()&0o111 == 0 {
		return fmt.Errorf("%s is not an executable file (chmod 755)", path)
	}
	return checkWriters(path)
}

// checkWriters checks a file, the directories above it, and the targets of the links among them.
func checkWriters(path string) error {
	const rule = "the program and its directories must be writable only by root and the node's user"
	info, err := os.Lstat(path)
	if err != nil {
		return err
	}
	switch mode := info.Mode(); {
	case info.Sys().(*syscall.Stat_t).Uid != 0 && !platform.OwnedByUser(info):
		return fmt.Errorf("%s belongs to another user: %s (chown root)", path, rule)
	case mode&fs.ModeSymlink != 0:
		if err := checkTarget(path); err != nil {
			return err
		}
	case mode.IsDir() && mode&fs.ModeSticky != 0: // Nobody can replace another user's entry here.
	case mode&0o022 != 0:
		return fmt.Errorf("%s has mode %04o: %s (chmod go-w)", path, mode.Perm(), rule)
	}
	if dir := filepath.Dir(path); dir != path {
		return checkWriters(dir)
	}
	return nil
}

func checkTarget(link string) error {
	target, err := os.Readlink(link)
	if err != nil {
		return err
	}
	if !filepath.IsAbs(target) {
		dir, err := filepath.EvalSymlinks(filepath.Dir(link))
		if err != nil {
			return err
		}
		target = filepath.Join(dir, target)
	}
	return checkWriters(target)
}
