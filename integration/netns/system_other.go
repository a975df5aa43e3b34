//go:build !linux

package netns

import (
	"errors"
	"os"
	"os/exec"
)

func newNamespace() (namespace, error)  { return namespace{}, errors.ErrUnsupported }
func (namespace) do(func() error) error { return errors.ErrUnsupported }
func endWithParent(*exec.Cmd)           {}
func openTUN(string) (*os.File, error)  { return nil, errors.ErrUnsupported }
