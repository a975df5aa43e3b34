package memory

import (
	"io/fs"
	"math"
	"os"
	"path"
	"strconv"
	"strings"
)

// maxStacking limits how many layers of block devices are followed.
const maxStacking = 8

// Swap returns the bytes of swap from which a stolen disk could yield this process's memory, or -1 if the system does
// not tell. Swap on dm-crypt or zram does not count. A swap file always counts, whatever device it is on.
func Swap() int64 { return swapIn(os.DirFS("/")) }

func swapIn(root fs.FS) int64 { return sumSwap(root, false) }

func sumSwap(root fs.FS, withPrivate bool) (total int64) {
	if swapLimit(root) == 0 {
		return 0
	}
	areas, err := fs.ReadFile(root, "proc/swaps")
	if err != nil {
		return -1
	}
	for line := range strings.Lines(string(areas)) {
		f := strings.Fields(line) // name, type, size in KiB, use and priority
		if len(f) < 3 || (!withPrivate && f[1] == "partition" && isPrivate(root, path.Base(f[0]), maxStacking)) {
			continue
		}
		if size, err := strconv.ParseInt(f[2], 10, 64); err == nil { // The heading has no number.
			total += size << 10
		}
	}
	return total
}

// usableSwap returns how much swap of any kind this process may use beyond its memory limit.
func usableSwap(root fs.FS, memoryLimit int64) int64 {
	withSwap := lowestLimit(root, ":memory:/", "sys/fs/cgroup/memory", "memory.memsw.limit_in_bytes") // version 1
	return max(0, min(sumSwap(root, true), swapLimit(root), withSwap-memoryLimit))
}

// swapLimit returns the swap that this process's cgroup (version 2) allows.
func swapLimit(root fs.FS) int64 {
	return lowestLimit(root, "\n0::/", "sys/fs/cgroup", "memory.swap.max")
}

// lowestLimit returns the lowest number in a file of this process's cgroup and those above it. The hierarchy is the
// text before the group's path in /proc/self/cgroup.
func lowestLimit(root fs.FS, hierarchy, mount, file string) int64 {
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // A system without cgroups limits nothing.
	_, group, found := strings.Cut("\n"+string(groups), hierarchy)
	group, _, _ = strings.Cut(group, "\n")

	lowest := int64(math.MaxInt64)
	for ; found; group = path.Dir(group) {
		text, _ := fs.ReadFile(root, path.Join(mount, group, file))
		if limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil {
			lowest = min(lowest, limit)
		}
		found = group != path.Dir(group)
	}
	return lowest
}

// isPrivate reports whether a block device is in memory or encrypted, or consists only of such devices.
func isPrivate(root fs.FS, device string, depth int) bool {
	dir := path.Join("sys/class/block", device)
	id, _ := fs.ReadFile(root, dir+"/dm/uuid") // Only the device mapper's devices have the file.
	if strings.HasPrefix(device, "zram") || strings.HasPrefix(string(id), "CRYPT-LUKS") ||
		strings.HasPrefix(string(id), "CRYPT-PLAIN") {
		return true
	}
	parts, _ := fs.ReadDir(root, dir+"/slaves")
	for _, part := range parts {
		if depth == 0 || !isPrivate(root, part.Name(), depth-1) {
			return false
		}
	}
	return len(parts) > 0
}
