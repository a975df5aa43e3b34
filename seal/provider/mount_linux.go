package provider

import "syscall"

// readOnlyMount reports whether path is on a file system that is mounted read-only, where chmod cannot work.
func readOnlyMount(path string) bool {
	var fs syscall.Statfs_t
	return syscall.Statfs(path, &fs) == nil && fs.Flags&syscall.MS_RDONLY != 0 // ST_RDONLY has the same value
}
