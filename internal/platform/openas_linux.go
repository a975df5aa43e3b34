package platform

import (
	"errors"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// OpenAs returns the error that another user would get from opening a file, with its directories and ACLs. The first
// group is that user's own. The error is errors.ErrUnsupported if this process cannot act as that user.
func OpenAs(user int, groups []int, path string, flag int) error {
	result := make(chan error)
	go func() {
		if user != os.Geteuid() {
			runtime.LockOSThread() // These calls change only this thread, which ends with the goroutine.
			err := errors.Join(unix.Setgroups(groups), unix.Setfsgid(groups[0]), unix.Setfsuid(user))
			if now, _ := unix.SetfsuidRetUid(user); err != nil || now != user {
				result <- errors.ErrUnsupported
				return
			}
		}

		fd, err := unix.Open(path, flag|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		if err == nil {
			unix.Close(fd)
		}
		result <- err
	}()
	return <-result
}
