package offline

import (
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/internal/text"
)

const (
	read      fs.FileMode = 0o4
	readWrite fs.FileMode = 0o6
	search    fs.FileMode = 0o1
)

// owner is the user that a data directory or its parent belongs to, which is taken to run the node.
type owner struct {
	name   string
	id     int
	groups []string
}

// CheckOwners warns of files that the owner of a data directory cannot use, such as those from a start as root. Opening
// them would prove nothing, because the check often runs as root too. auditFile may be empty.
func CheckOwners(dir, auditFile string) (warnings []string) {
	o, ok := ownerOf(dir)
	if !ok {
		return nil
	}

	var data []string
	_ = filepath.WalkDir(dir+string(filepath.Separator), func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil: // It was listed when it was entered.
		case e.IsDir() && e.Name() == "lost+found":
			return fs.SkipDir
		case e.IsDir() && !o.may(path, readWrite|search), e.Type().IsRegular() && !o.may(path, readWrite):
			data = append(data, path)
		}
		return nil
	})
	if len(data) > 0 {
		warnings = append(warnings, o.warning(data, "-Rh", filepath.Clean(dir)+"/."))
	}
	if logs := o.unusableAuditFiles(auditFile); len(logs) > 0 {
		warnings = append(warnings, o.warning(logs, "-h", logs...))
	}
	return warnings
}

func ownerOf(dir string) (o owner, ok bool) {
	id, group := ownerIDs(dir)
	// A start as root may have created the directory, inside that of the service. A link could lead anywhere.
	if info, err := os.Lstat(filepath.Clean(dir)); id == 0 && err == nil && info.IsDir() {
		id, group = ownerIDs(filepath.Dir(filepath.Clean(dir)))
	}
	if isPerson := id >= 1000 && id < 60000; id == 0 || (isPerson && !isOwnedBy(dir, id)) {
		return o, false
	}

	o = owner{name: strconv.Itoa(id), id: id, groups: []string{strconv.Itoa(group)}}
	if u, err := user.LookupId(o.name); err == nil {
		more, _ := u.GroupIds()
		o.name, o.groups = u.Username, append([]string{u.Gid}, more...)
	}
	if id == os.Geteuid() { // A container's groups are in no file.
		own, _ := os.Getgroups()
		for _, g := range own {
			o.groups = append(o.groups, strconv.Itoa(g))
		}
	}
	return o, true
}

// ownerIDs returns those of root for a missing file.
func ownerIDs(path string) (user, group int) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, 0
	}
	return platform.Owner(info)
}

func isOwnedBy(path string, user int) bool {
	id, _ := ownerIDs(path)
	return id == user
}

// may is true for the user's own files, whose modes a start as another user does not change.
func (o owner) may(path string, needed fs.FileMode) bool {
	info, err := os.Stat(path)
	if err != nil {
		return true
	}

	id, group := platform.Owner(info)
	mode := info.Mode().Perm()
	if slices.Contains(o.groups, strconv.Itoa(group)) {
		mode >>= 3
	}
	return id == o.id || mode&needed == needed
}

func (o owner) unusableAuditFiles(file string) (all []string) {
	info, err := os.Stat(file)
	if file == "" || strings.HasPrefix(file, "/dev/") || (err == nil && !info.Mode().IsRegular()) {
		return nil
	}
	dir := filepath.Dir(file)
	if !o.may(dir, read|search) {
		all = append(all, dir)
	}
	if !o.may(file, readWrite) {
		all = append(all, file)
	}

	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if _, _, rotated := chain.Rotated(file, e.Name()); rotated && !o.may(path, read) {
			all = append(all, path)
		}
	}
	return all
}

func (o owner) warning(files []string, flags string, targets ...string) string {
	command := "chown " + flags + " " + text.ShellWord(o.name)
	for _, path := range targets {
		command += " " + text.ShellWord(path)
	}
	return fmt.Sprintf("user %s cannot use %s of another user, such as %s. If the node runs as %s, run as root: %s",
		o.name, text.Count(len(files), "file"), files[0], o.name, command)
}
