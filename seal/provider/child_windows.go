package provider

import (
	"errors"
	"os/exec"
)

func isolate(*exec.Cmd) {}

// checkTrusted refuses every program, because a file's mode does not say who can replace it here.
func checkTrusted(string) error { return errors.New("exec: is not supported on Windows") }
