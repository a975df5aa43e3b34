package runcmd

import (
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
)

// Windows searches the current directory even if it is not in PATH.
const trustsRelativePath = false

// isReserved adds to the names that package envfile refuses. Windows ignores their case.
func isReserved(name string) bool {
	return slices.Contains([]string{"PATH", "PATHEXT", "COMSPEC", "SYSTEMROOT"}, strings.ToUpper(name))
}

// execute runs the program as a child, and exits with its status.
func execute(path string, args, environ []string) error {
	// The console sends its events to the child too, which decides when to exit.
	signal.Notify(make(chan os.Signal, 1), os.Interrupt, syscall.SIGTERM)
	cmd := &exec.Cmd{Path: path, Args: args, Env: environ, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}
	err := cmd.Run()
	if cmd.ProcessState != nil {
		os.Exit(cmd.ProcessState.ExitCode())
	}
	return err
}
