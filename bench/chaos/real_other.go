//go:build !linux

package main

import (
	"errors"
	"io"

	"github.com/lockstep-kms/lockstep/integration/chaos"
)

var errNotLinux = errors.New("-real needs Linux")

func prepareReal() ([]string, func() error, error)    { return nil, nil, errNotLinux }
func playReal(chaos.Schedule, io.Writer) chaos.Result { panic(errNotLinux) }
