package lab

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
)

// LimitCPU gives a process a quota of cores, as a container's CPU limit does. It needs root. Call remove after the
// process has ended.
func LimitCPU(pid int, cores float64) (remove func(), err error) {
	const period = 100_000 // µs, the default
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, err
	}

	// In version 2, a group that has processes cannot have limited children.
	parent, quotaFile := "/sys/fs/cgroup", "cpu.max"
	if v1 := regexp.MustCompile(`:cpu(?:,cpuacct)?:(.*)`).FindSubmatch(own); v1 != nil {
		parent = "/sys/fs/cgroup/cpu" + string(v1[1])
		quotaFile = "cpu.cfs_quota_us"
	}
	dir, err := os.MkdirTemp(parent, "lockstep-bench-")
	if err != nil {
		return nil, fmt.Errorf("a CPU quota needs root: %w", err)
	}

	write := func(file string, n int) error {
		return os.WriteFile(filepath.Join(dir, file), []byte(strconv.Itoa(n)), 0)
	}
	return func() { os.Remove(dir) }, cmp.Or(write(quotaFile, int(cores*period)), write("cgroup.procs", pid))
}
