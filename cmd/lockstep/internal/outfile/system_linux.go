package outfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// createUnnamed creates a file without a name on the file system of dir. Not every file system can do that.
func createUnnamed(dir string) (*os.File, error) {
	f, err := os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(procPath(f)); err != nil { // Without /proc, giveName would fail after all the work.
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// giveName links a file of createUnnamed into its folder.
func giveName(f *os.File, name string) error {
	if err := unix.Linkat(unix.AT_FDCWD, procPath(f), unix.AT_FDCWD, name, unix.AT_SYMLINK_FOLLOW); err != nil {
		return &fs.PathError{Op: "link", Path: name, Err: err}
	}
	return nil
}

func procPath(f *os.File) string { return fmt.Sprintf("/proc/self/fd/%d", f.Fd()) }

// isMountPoint reports whether a file is mounted over its name, as containers get single files.
func isMountPoint(name string) bool {
	var s unix.Statx_t
	return unix.Statx(unix.AT_FDCWD, name, 0, 0, &s) == nil && s.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
}

// copyAttributes gives f the access control list and the SELinux label of a file, as far as it has them.
func copyAttributes(f *os.File, from string) error {
	const acl = "system.posix_acl_access"
	_ = unix.Fremovexattr(int(f.Fd()), acl) // The folder may have passed one on.
	value := make([]byte, 64<<10)
	for _, name := range []string{acl, "security.selinux"} {
		if n, err := unix.Getxattr(from, name, value); err == nil {
			if err := unix.Fsetxattr(int(f.Fd()), name, value[:n], 0); err != nil && name == acl {
				return err
			}
		}
	}
	return nil
}
