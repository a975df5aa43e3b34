//go:build !linux

package platform

import "errors"

// OpenAs needs Linux, where a single thread can act as another user.
func OpenAs(int, []int, string, int) error { return errors.ErrUnsupported }
