package memory

import (
	"testing"
	"testing/fstest"
)

func TestSwap(t *testing.T) {
	root := fstest.MapFS{}
	write := func(name, text string) { root[name] = &fstest.MapFile{Data: []byte(text)} }
	expect := func(what string, want int64) {
		t.Helper()
		if got := swapIn(root); got != want {
			t.Errorf("%s: %d, not %d", what, got, want)
		}
	}
	expect("no such file", -1)
	write("proc/swaps", "Filename\tType\tSize\tUsed\tPriority\n/swapfile file 1 0 -2\n/dev/sda2 partition 2 0 -3\n"+
		"/dev/zram0 partition 4 0 100\n/dev/dm-1 partition 8 0 -4\n/dev/dm-2 partition 16 0 -5\n")
	write("sys/class/block/dm-0/dm/uuid", "CRYPT-LUKS2-0123-root\n")
	write("sys/class/block/dm-1/slaves/dm-0", "")
	write("sys/class/block/dm-2/slaves/dm-0", "")
	write("sys/class/block/dm-2/slaves/sdb", "")
	write("proc/self/cgroup", "1:cpu:/\n0::/system.slice/lockstep.service\n")
	write("sys/fs/cgroup/system.slice/lockstep.service/memory.swap.max", "max\n")
	expect("a file, a partition, and a device that is encrypted in part", (1+2+16)<<10)
	write("sys/fs/cgroup/system.slice/memory.swap.max", "0\n")
	expect("the parent cgroup forbids it", 0)
	write("proc/self/cgroup", "0::/\n")
	expect("another cgroup forbids it", (1+2+16)<<10)
	write("sys/fs/cgroup/memory.swap.max", "0\n")
	expect("a container's cgroup forbids it", 0)
}

func TestUsableSwap(t *testing.T) {
	for _, row := range []struct {
		file, limit string
		want        int64
	}{
		{"a/memory.swap.max", "max", 8192},
		{"a/memory.swap.max", "100", 100},
		{"memory/a/memory.memsw.limit_in_bytes", "1200", 200},
		{"memory/memory.memsw.limit_in_bytes", "1000", 0},
	} {
		root := fstest.MapFS{
			"proc/swaps":                {Data: []byte("/dev/zram0 partition 8 0 100\n")},
			"proc/self/cgroup":          {Data: []byte("4:memory:/a\n0::/a\n")},
			"sys/fs/cgroup/" + row.file: {Data: []byte(row.limit + "\n")},
		}
		if got := usableSwap(root, 1000); got != row.want {
			t.Errorf("%s is %s: got %d, want %d", row.file, row.limit, got, row.want)
		}
	}
}
