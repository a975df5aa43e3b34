//go:build !linux

package platform

import "os"

// ClaimFile takes or releases a lock that keeps other claimants out, but no readers. It returns ErrHeld if the file is
// claimed already.
func ClaimFile(f *os.File, held bool) error {
	if held {
		return LockFile(f)
	}
	return UnlockFile(f)
}
