package memory

import (
	"io/fs"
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
	if forbidsSwap(root) {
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

// forbidsSwap reports whether this process's cgroup (version 2) or one above it may not swap.
func forbidsSwap(root fs.FS) bool {
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // A system without cgroups forbids nothing.
	_, group, found := strings.Cut("\n"+string(groups), "\n0::/")
	group, _, _ = strings.Cut(group, "\n")
	for ; found; group = path.Dir(group) {
		if limit, _ := fs.ReadFile(root, path.Join("sys/fs/cgroup", group, "memory.swap.max")); string(limit) == "0\n" {
			return true
		}
		found = group != path.Dir(group)
	}
	return false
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
