//go:build linux

package processes

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/netns"
)

const (
	diskSize      = "256M"
	blockSize     = 4096
	lowFree       = 32 << 20 // half of what a node keeps in reserve
	maxWriteDelay = 250 * time.Millisecond
)

// From linux/fs.h and linux/ext4.h.
const (
	ioctlFreeze   = 0xc0045877
	ioctlThaw     = 0xc0045878
	ioctlShutdown = 0x8004587d

	flushAll     = 0 // EXT4_GOING_FLAGS_DEFAULT
	flushNothing = 2 // EXT4_GOING_FLAGS_NOLOGFLUSH
)

// disk is an ext4 file system in the sparse file dir.img.
type disk struct {
	dir string
	// root is the open top directory of the file system. Every ioctl uses it rather than a path: if the mount were
	// missing, a path would refer to the host's own file system.
	root   *os.File
	state  chaos.Disk
	repair func() error // ends the current fault; nil if the disk is healthy
}

// MountDisk mounts a new disk for use outside a World, and returns the function that sets its state. dir must be a new
// name directly in a TempDir, which also removes the disk.
func MountDisk(dir string) (set func(chaos.Disk) error, err error) {
	d, err := newDisk(dir)
	if err != nil {
		return nil, err
	}
	return d.set, nil
}

func newDisk(dir string) (*disk, error) {
	d := &disk{dir: dir}
	err := errors.Join(os.Mkdir(dir, 0o700),
		run("mkfs.ext4", "-q", "-b", fmt.Sprint(blockSize), "-I", "256", "-N", "2048", "-m", "0", "-E",
			"lazy_journal_init", dir+".img", diskSize))
	if err != nil {
		return nil, err
	}
	if err := d.mount(); err != nil {
		return nil, fmt.Errorf("%w: their disks need the kernel's modules loop and ext4, and in a container --privileged: %w", netns.ErrUnavailable, err)
	}
	return d, nil
}

func (d *disk) mount() error {
	if err := run("mount", "-t", "ext4", "-o", "loop,noatime", d.dir+".img", d.dir); err != nil {
		return err
	}
	root, err := os.Open(d.dir)
	if err != nil {
		return err
	}
	var inside, outside unix.Stat_t
	if err := errors.Join(unix.Fstat(int(root.Fd()), &inside), unix.Stat(filepath.Dir(d.dir), &outside)); err != nil || inside.Dev == outside.Dev {
		return errors.Join(fmt.Errorf("%s is not a file system of its own", d.dir), err, root.Close())
	}
	d.root = root
	return nil
}

// remount drops the page cache and replays the journal, as a boot does.
func (d *disk) remount() error {
	d.root.Close()
	// Retry while the mount is busy, because a new child process holds copies of all descriptors for a moment.
	for limit := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) {
		err := unix.Unmount(d.dir, 0)
		if err == nil {
			return d.mount()
		}
		if err != unix.EBUSY || time.Now().After(limit) {
			return &fs.PathError{Op: "unmount", Path: d.dir, Err: err}
		}
	}
}

func (d *disk) ioctl(name string, request uint, value int) error {
	return os.NewSyscallError(name, unix.IoctlSetPointerInt(int(d.root.Fd()), request, value))
}

func (d *disk) freeze() error            { return d.ioctl("freeze", ioctlFreeze, 0) }
func (d *disk) thaw() error              { return d.ioctl("thaw", ioctlThaw, 0) }
func (d *disk) shutDown(flush int) error { return d.ioctl("shut down", ioctlShutdown, flush) }
func (d *disk) sync() error              { return os.NewSyscallError("syncfs", unix.Syncfs(int(d.root.Fd()))) }

// set changes the disk's state. No file may be open when the disk leaves DiskFailing.
func (d *disk) set(state chaos.Disk) (err error) {
	if state == d.state {
		return nil
	}
	if d.repair != nil {
		if err := d.repair(); err != nil {
			return err
		}
	}
	switch d.state, d.repair = state, nil; state {
	case chaos.DiskSlow:
		d.repair = d.freezeRepeatedly()
	case chaos.DiskHangs:
		d.repair, err = d.thaw, d.freeze()
	case chaos.DiskLow:
		d.repair, err = d.fill(lowFree)
	case chaos.DiskFull:
		d.repair, err = d.fill(0)
	case chaos.DiskFailing:
		d.repair, err = d.remount, d.shutDown(flushAll)
	}
	return err
}

// unblockWrites unblocks the writes that a slow or hanging disk holds up. A killed process cannot exit until its writes
// finish.
func (d *disk) unblockWrites() error {
	if d.state == chaos.DiskSlow || d.state == chaos.DiskHangs {
		return d.set(chaos.DiskHealthy)
	}
	return nil
}

// freezeRepeatedly keeps the file system frozen except for short moments.
func (d *disk) freezeRepeatedly() (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() {
		var err error
		for ; err == nil && ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
			if err = d.freeze(); err == nil {
				select {
				case <-ctx.Done():
				case <-time.After(rand.N(maxWriteDelay)):
				}
				err = d.thaw()
			}
		}
		ended <- err
		close(ended)
	}()
	return func() error { cancel(); return <-ended }
}

// fill takes up the disk's free space with an unnamed file, and leaves only the given number of bytes free.
func (d *disk) fill(leave int64) (free func() error, err error) {
	var s unix.Statfs_t
	if err := unix.Fstatfs(int(d.root.Fd()), &s); err != nil {
		return nil, err
	}
	ballast, err := unix.Openat(int(d.root.Fd()), ".", unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, os.NewSyscallError("making ballast", err)
	}
	if err = unix.Fallocate(ballast, 0, 0, max(blockSize, int64(s.Bavail)*blockSize-leave)); err == unix.ENOSPC {
		err = nil // The node used up the space first. The file keeps the blocks that it got.
	}
	return func() error { return errors.Join(unix.Ftruncate(ballast, 0), unix.Close(ballast)) }, os.NewSyscallError("fallocate", err)
}

// cutPower discards unsynced data. If torn is true, a random half of the unsynced blocks reaches the disk first, as the
// kernel allows.
func (d *disk) cutPower(torn bool) error {
	if err := d.set(chaos.DiskHealthy); err != nil {
		return err
	}
	if torn {
		if err := filepath.WalkDir(d.dir, syncRandomBlocks); err != nil {
			return err
		}
	}
	return errors.Join(d.shutDown(flushNothing), d.remount())
}

func syncRandomBlocks(path string, entry fs.DirEntry, err error) error {
	if err != nil || !entry.Type().IsRegular() {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	for at := int64(0); err == nil && at < info.Size(); at += blockSize {
		if rand.N(2) == 0 {
			err = unix.SyncFileRange(int(f.Fd()), at, blockSize, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
		}
	}
	return err
}

// watch returns a file that becomes readable once something in the data directory has been written.
func (d *disk) watch() (*os.File, error) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return nil, os.NewSyscallError("inotify_init1", err)
	}
	return os.NewFile(uintptr(fd), "inotify"), filepath.WalkDir(filepath.Join(d.dir, chaos.DataDir), func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			_, _ = unix.InotifyAddWatch(fd, path, unix.IN_MODIFY) // The directory may be gone by now.
		}
		return nil
	})
}

// snapshot reads the data directory while the file system is frozen, as a volume manager does.
func (d *disk) snapshot() (_ chaos.Files, err error) {
	switch d.state {
	case chaos.DiskFailing:
		return nil, fmt.Errorf("an image of a disk that cannot be read: %w", errors.ErrUnsupported)
	case chaos.DiskHangs:
	case chaos.DiskSlow:
		err = d.set(chaos.DiskHangs)
		defer func() { err = errors.Join(err, d.set(chaos.DiskSlow)) }()
	default:
		err = d.freeze()
		defer func() { err = errors.Join(err, d.thaw()) }()
	}
	if err != nil {
		return nil, err
	}
	return chaos.ReadFiles(filepath.Join(d.dir, chaos.DataDir))
}
