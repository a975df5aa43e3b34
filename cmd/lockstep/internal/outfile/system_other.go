//go:build !linux

package outfile

import (
	"errors"
	"os"
)

// Only Linux has files without a name.

func createUnnamed(string) (*os.File, error) { return nil, errors.ErrUnsupported }
func giveName(*os.File, string) error        { return errors.ErrUnsupported }

func isMountPoint(string) bool              { return false }
func copyAttributes(*os.File, string) error { return nil }
