package offline

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/internal/text"
)

const installedConfigDir = "/etc/lockstep"

// CheckAccess finds the files that the user of a data directory cannot read. It returns an error if a start would
// certainly fail, and otherwise warnings. checked is false if that user is unknown, or cannot be impersonated.
func CheckAccess(dataDir, auditFile, configFile string, needed, optional []string) (
	warnings []string, checked bool, err error) {
	o, ok := ownerOf(dataDir)
	if !ok {
		return nil, isOwnedByRoot(dataDir), nil
	}
	if _, checked = o.canOpen("/"); !checked {
		return nil, false, nil
	}

	// A node that root has started may run as root, and files that await installation get their owner then.
	isCertain := isOwnedBy(filepath.Join(dataDir, "node.json"), o.id) && CheckOwners(dataDir, "") == nil
	isCertain = isCertain || o.id == os.Geteuid()
	for _, file := range []string{auditFile, filepath.Join(dataDir, "lock"), filepath.Join(dataDir, "raft/raft.db")} {
		info, _ := os.Lstat(file) // Root must not be told to follow a link.
		if isCertain && info != nil && info.Mode().IsRegular() && errors.Is(o.open(file, os.O_RDWR), fs.ErrPermission) {
			word := text.ShellWord(file)
			err = errors.Join(err, fmt.Errorf("user %s cannot write %s, so the node cannot start: run as root: chown "+
				"-h %[1]s %[3]s && chmod u+rw %[3]s", o.name, file, word))
		}
	}

	if configFile != "" {
		isCertain = isCertain && o.isInstalled(configFile)
		needed = append([]string{configFile}, needed...)
	}

	for i, file := range append(needed, optional...) {
		if can, _ := o.canOpen(file); can {
			continue
		}
		obstacle, info := o.obstacle(file)
		problem := fmt.Sprintf("user %s cannot read %s", o.name, file)
		advice := o.accessAdvice(obstacle, info)
		id, group := platform.Owner(info)
		mayGetGroup := id != o.id && group != 0 && info.Mode()&0o050 != 0 // The service manager can add groups.
		if isCertain && i < len(needed) && !mayGetGroup {
			err = errors.Join(err, fmt.Errorf("%s, so the node cannot start: %s", problem, advice))
		} else {
			warnings = append(warnings, fmt.Sprintf("%s. If the node runs as %s, %s", problem, o.name, advice))
		}
	}
	return warnings, true, err
}

func isOwnedByRoot(dataDir string) bool {
	file := filepath.Join(dataDir, "node.json")
	_, err := os.Stat(file)
	return err == nil && isOwnedBy(file, 0)
}

// canOpen is true for a file that is missing, which other checks report.
func (o owner) canOpen(path string) (can, known bool) {
	err := o.open(path, os.O_RDONLY)
	return !errors.Is(err, fs.ErrPermission), !errors.Is(err, errors.ErrUnsupported)
}

func (o owner) open(path string, flag int) error {
	var groups []int
	for _, g := range o.groups {
		id, _ := strconv.Atoi(g)
		groups = append(groups, id)
	}
	return platform.OpenAs(o.id, groups, path, flag)
}

// isInstalled reports whether a configuration file is in a place from which the node may be started.
func (o owner) isInstalled(file string) bool {
	dir, _ := filepath.Abs(filepath.Dir(file))
	info, err := os.Stat(dir)
	can, _ := o.canOpen(filepath.Join(dir, "missing"))
	return dir == installedConfigDir || (err == nil && can && info.Mode()&fs.ModeSticky == 0)
}

// obstacle returns the file itself, or the outermost directory that keeps the user from it.
func (o owner) obstacle(file string) (path string, info fs.FileInfo) {
	path, _ = filepath.Abs(file)
	if can, _ := o.canOpen(filepath.Join(filepath.Dir(path), "missing")); can {
		if target, err := filepath.EvalSymlinks(path); err == nil {
			path = target
		}
	}
	for dir := filepath.Dir(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if can, _ := o.canOpen(filepath.Join(dir, "missing")); !can {
			path = dir
		}
	}

	for at := path; info == nil; at = filepath.Dir(at) {
		info, _ = os.Stat(at)
	}
	return path, info
}

func (o owner) accessAdvice(path string, info fs.FileInfo) string {
	word, mode := text.ShellWord(path), "g+r"
	if id, _ := platform.Owner(info); id == o.id && !info.IsDir() {
		return "run as root: chmod u+r " + word
	}
	if info.IsDir() && path != installedConfigDir { // It may hold the secrets of others.
		return "move the file out of " + path + ", or let that user enter this directory"
	} else if info.IsDir() {
		mode = "g+rx"
	}
	return fmt.Sprintf("run as root: chown :%s %s && chmod %s %[2]s", o.groupName(), word, mode)
}

func (o owner) groupName() string {
	if g, err := user.LookupGroupId(o.groups[0]); err == nil {
		return text.ShellWord(g.Name)
	}
	return o.groups[0]
}
