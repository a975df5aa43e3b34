package netns

import (
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

const threadNamespacePath = "/proc/thread-self/ns/net"

func newNamespace() (ns namespace, err error) {
	err = runInNamespace(func() error { return unix.Unshare(unix.CLONE_NEWNET) }, func() (err error) {
		ns.File, err = os.Open(threadNamespacePath)
		return err
	})
	return ns, err
}

func (ns namespace) do(f func() error) error { return runInNamespace(ns.enter, f) }

func (ns namespace) enter() (err error) {
	raw, err := ns.SyscallConn()
	if err != nil {
		return err
	}
	// Control keeps a concurrent Close from freeing the descriptor, which could then be reused for another namespace.
	if closed := raw.Control(func(fd uintptr) { err = unix.Setns(int(fd), unix.CLONE_NEWNET) }); closed != nil {
		return closed
	}
	return err
}

// runInNamespace calls enter to move the current thread to another namespace, and then calls f on that thread. The
// thread is moved back afterwards rather than discarded, because its exit would kill the programs that it started.
func runInNamespace(enter, f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	home, err := os.Open(threadNamespacePath)
	if err != nil {
		return err
	}
	defer home.Close()
	if err := enter(); err != nil {
		return err
	}
	defer func() {
		if err := (namespace{home}).enter(); err != nil {
			panic("a thread cannot return to its network namespace: " + err.Error())
		}
	}()
	return f()
}

func endWithParent(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
}

func openTUN(name string) (*os.File, error) {
	const path = "/dev/net/tun"
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	// Avoid os.Open, because the file cannot be polled before a device is attached.
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		unix.Close(fd)
		return nil, os.NewSyscallError("TUNSETIFF", err)
	}
	return os.NewFile(uintptr(fd), path), nil
}
