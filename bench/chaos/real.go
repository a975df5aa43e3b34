//go:build linux

package main

import (
	"errors"
	"io"
	"os"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/chaos/processes"
)

const previousBinaryEnvVar = "LOCKSTEP_CHAOS_PREVIOUS" // path of the previous release's binary

// prepareReal builds the binaries and returns the environment that makes a worker run them.
func prepareReal() (env []string, remove func() error, err error) {
	// Set up and discard an empty test environment first, so that a missing prerequisite is reported before the build,
	// which takes minutes.
	trial, err := processes.New(processes.Programs{}, 1, io.Discard)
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
	env = []string{realBinaryEnvVar + "=" + p.Current, previousBinaryEnvVar + "=" + p.Previous, "TMPDIR=" + dir,
		"GOMAXPROCS=", "GODEBUG="}
	return env, remove, nil
}

func playReal(s chaos.Schedule, trace io.Writer) chaos.Result {
	p := processes.Programs{Current: os.Getenv(realBinaryEnvVar), Previous: os.Getenv(previousBinaryEnvVar)}
	result, err := processes.Run(p, s, trace)
	if err != nil {
		panic("the world failed, and not the cluster: " + err.Error())
	}
	return result
}
