//go:build unix

package runcmd

import "syscall"

// A relative directory is searched only if the caller has put it in PATH.
const trustsRelativePath = true

func isReserved(string) bool { return false }

// execute replaces this process, so the program takes over its process ID, signals and exit status.
func execute(path string, args, environ []string) error { return syscall.Exec(path, args, environ) }
