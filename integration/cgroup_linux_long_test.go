//go:build long && linux

package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

// memoryGroup is a cgroup in which the kernel kills a process that exceeds the memory limit.
type memoryGroup struct {
	t              *testing.T
	dir, limitFile string
}

func newMemoryGroup(t *testing.T, mib int) *memoryGroup {
	need.Root(t, "create a cgroup")
	own, err := os.ReadFile("/proc/self/cgroup")
	check(t, err)

	// In version 2, a group that has processes cannot have limited children.
	parent, limitFile, swapFile := "/sys/fs/cgroup", "memory.max", "memory.swap.max"
	if v1 := regexp.MustCompile(`:memory:(.*)`).FindSubmatch(own); v1 != nil {
		parent = "/sys/fs/cgroup/memory" + string(v1[1])
		limitFile = "memory.limit_in_bytes"
		swapFile = "memory.swappiness"
	}

	dir, err := os.MkdirTemp(parent, "lockstep-test-")
	if err != nil {
		t.Skipf("this process may not create a cgroup: %v", err)
	}
	t.Cleanup(func() { os.Remove(dir) })

	_ = os.WriteFile(filepath.Join(dir, swapFile), []byte("0"), 0) // A kernel without swap lacks the file.
	g := &memoryGroup{t: t, dir: dir, limitFile: limitFile}
	g.setLimit(mib)
	return g
}

func (g *memoryGroup) setLimit(mib int) {
	check(g.t, os.WriteFile(filepath.Join(g.dir, g.limitFile), []byte(strconv.Itoa(mib<<20)), 0))
}

// wrap returns a program that runs the binary in the group.
func (g *memoryGroup) wrap(binary string) string {
	path := filepath.Join(g.t.TempDir(), "limited")
	script := fmt.Sprintf("#!/bin/sh\necho $$ >'%s/cgroup.procs' && exec '%s' \"$@\"\n", g.dir, binary)
	check(g.t, os.WriteFile(path, []byte(script), 0o700))
	return path
}

var anonymousMemory = regexp.MustCompile(`(?m)^(?:rss|anon) (\d+)`)

// used returns the group's memory in MiB, without the pages of files, which the kernel can drop.
func (g *memoryGroup) used() (mib int) {
	stat, _ := os.ReadFile(filepath.Join(g.dir, "memory.stat"))
	if found := anonymousMemory.FindSubmatch(stat); found != nil {
		mib, _ = strconv.Atoi(string(found[1]))
	}
	return mib >> 20
}
