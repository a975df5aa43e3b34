//go:build linux

package main

import (
	"errors"
	"io"
	"os"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/chaos/processes"
)

const release1Variable = "LOCKSTEP_CHAOS_RELEASE_1"

// prepareReal builds the programs and returns the environment that has a worker run them.
func prepareReal() (env []string, remove func() error, err error) {
	trial, err := processes.New(processes.Programs{}, 1, io.Discard) // says what is missing before minutes of building
	if err == nil {
		err = trial.Close()
	}
	if err != nil {
		return nil, nil, err
	}
	dir, remove, err := processes.TempDir()
	if err != nil {
		return nil, nil, err
	}
	p, err := processes.Build(dir)
	if err != nil {
		return nil, nil, errors.Join(err, remove())
	}
	return []string{realVariable + "=" + p.Current, release1Variable + "=" + p.Release1, "TMPDIR=" + dir, "GOMAXPROCS=", "GODEBUG="}, remove, nil
}

func playReal(s chaos.Schedule, trace io.Writer) chaos.Result {
	result, err := processes.Run(processes.Programs{Current: os.Getenv(realVariable), Release1: os.Getenv(release1Variable)}, s, trace)
	if err != nil {
		panic("the world failed, and not the cluster: " + err.Error())
	}
	return result
}
