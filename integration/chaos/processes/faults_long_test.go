//go:build linux && long

package processes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/netns"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/internal/testutil/need"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
)

// TestMain also acts as a node that does nothing, so that tests can observe a fault in isolation.
func TestMain(m *testing.M) {
	switch strings.Join(os.Args[1:], " ") {
	case "server":
		time.Sleep(time.Hour)
	case "server --then=panic":
		panic("on purpose")
	case "server --then=refuse":
		fmt.Fprint(os.Stderr, "time=now msg=starting\nlockstep: no\ntime=now msg=late\n")
		os.Exit(1)
	}
	m.Run()
}

func must(t *testing.T, err error) {
	t.Helper()
	if errors.Is(err, netns.ErrUnavailable) {
		need.Missing(t, "%v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// idleWorld returns a world and its first machine, which runs a node that does nothing.
func idleWorld(t *testing.T, machines int) (*World, *machine) {
	t.Parallel()
	w, err := New(Programs{Current: os.Args[0]}, machines, io.Discard)
	must(t, err)
	t.Cleanup(func() { must(t, w.Close()) })
	m := w.machines[0]
	must(t, os.Mkdir(filepath.Join(m.Dir(), chaos.DataDir), 0o700))
	must(t, m.Start(nil, false))
	return w, m
}

func awaitDown(t *testing.T, m *machine) (why string) {
	t.Helper()
	wait.Until(t, "the node is down", func() (down bool) { down, why = m.Down(); return down })
	return why
}

// writer returns a command that writes to the machine's disk. It is a separate process, because this process could not
// be interrupted while it is blocked on a frozen disk.
func writer(m *machine) *exec.Cmd {
	cmd := exec.Command("dd", "if=/dev/zero", "of="+filepath.Join(m.Dir(), chaos.DataDir, "zeros"), "bs=16K", "count=1", "oflag=append", "conv=notrunc,fsync")
	cmd.Env = []string{"LC_ALL=C"}
	return cmd
}

// processState returns the state letter that ps shows, or "" if the process is gone.
func processState(pid int) string {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, rest, _ := strings.Cut(string(stat), ") ")
	return rest[:min(1, len(rest))]
}

// waitsForThaw reports whether a process is blocked on a frozen file system. It asks the kernel instead of measuring
// time, because any disk can be slow on a busy machine.
func waitsForThaw(cmd *exec.Cmd) bool {
	where, _ := os.ReadFile(fmt.Sprintf("/proc/%d/wchan", cmd.Process.Pid))
	return bytes.Contains(where, []byte("percpu_rwsem"))
}

func TestEndingsLoseWhatTheyShould(t *testing.T) {
	_, m := idleWorld(t, 1)
	const blocks = 200
	path := filepath.Join(m.Dir(), chaos.DataDir, "file")
	for how, kept := range map[chaos.Ending][2]int{chaos.Stop: {blocks, blocks}, chaos.Kill: {blocks, blocks}, chaos.KillAtAnswer: {blocks, blocks},
		chaos.PowerCut: {0, 0}, chaos.TornWrite: {1, blocks - 1}} {
		f, err := os.Create(path)
		must(t, err)
		for _, content := range "su" { // "s" is synced and "u" is not
			must(t, f.Sync())
			for i := range int64(blocks) {
				_, err := f.WriteAt(bytes.Repeat([]byte{byte(content)}, blockSize), i*blockSize)
				must(t, err)
			}
		}
		must(t, errors.Join(f.Close(), m.Freeze(true)))
		wait.Until(t, "the node is frozen", func() bool { return processState(m.node.Pid) == "T" })
		must(t, m.End(how))
		why := awaitDown(t, m)
		content, err := os.ReadFile(path)
		synced, unsynced := bytes.Count(content, []byte("s"))/blockSize, bytes.Count(content, []byte("u"))/blockSize
		if why != "" || synced+unsynced != blocks || unsynced < kept[0] || unsynced > kept[1] {
			t.Errorf("ending %d: %d synced and %d unsynced blocks, %q", how, synced, unsynced, why)
		}
		must(t, errors.Join(err, os.Remove(path), m.Start(nil, false)))
	}
}

func TestDownTellsLastWords(t *testing.T) {
	_, m := idleWorld(t, 1)
	must(t, m.halt())
	for then, want := range map[string]string{"panic": "panic: on purpose\n\ngoroutine", "refuse": "lockstep: no (exit status 1)"} {
		must(t, m.Start(map[string]string{"then": then}, false))
		if why := awaitDown(t, m); !strings.HasPrefix(why, want) {
			t.Error(why)
		}
	}
}

func TestDisksRefuseWrites(t *testing.T) {
	_, m := idleWorld(t, 1)
	must(t, m.Disk(chaos.DiskLow))
	must(t, writer(m).Run())
	if free, _, err := platform.Space(m.Dir()); err != nil || free > lowFree {
		t.Error(free, err)
	}
	for state, want := range map[chaos.Disk]string{chaos.DiskFull: "No space left", chaos.DiskFailing: "Input/output error"} {
		must(t, m.Disk(state))
		for range 2 { // The disk state persists across a restart of the node.
			if said, _ := writer(m).CombinedOutput(); !strings.Contains(string(said), want) {
				t.Errorf("%s: %s", want, said)
			}
			must(t, errors.Join(m.halt(), writer(m).Run(), m.Start(nil, false)))
		}
		must(t, errors.Join(m.Disk(chaos.DiskHealthy), writer(m).Run(), m.halt(), m.Start(nil, false)))
	}
}

func TestDisksHoldWritesUp(t *testing.T) {
	_, m := idleWorld(t, 1)
	written := func() int {
		files, err := m.Image()
		must(t, err)
		return len(files["zeros"])
	}
	must(t, m.Disk(chaos.DiskHangs))
	cmd := writer(m)
	must(t, cmd.Start())
	wait.Until(t, "the write waits", func() bool { return waitsForThaw(cmd) && written() == 0 })
	must(t, errors.Join(m.Disk(chaos.DiskSlow), cmd.Wait()))
	if written() == 0 {
		t.Error("the image lacks the write")
	}
	wait.Until(t, "a write is slow", func() (waits bool) {
		cmd := writer(m)
		must(t, cmd.Start())
		wait.Until(t, "the write waits or ends", func() bool {
			waits = waitsForThaw(cmd)
			return waits ||
				processState(cmd.Process.Pid) == "Z"
		})
		must(t, cmd.Wait())
		return waits
	})
}

// Loss, delay and resets are tested in package netns.
func TestCutSparesUsers(t *testing.T) {
	w, m := idleWorld(t, 2)
	_, addr := m.Addrs()
	var l net.Listener
	must(t, m.host.Do(func() (err error) { l, err = net.Listen("tcp", addr); return err }))
	defer l.Close()
	reaches := func(dial func(context.Context, string) (net.Conn, error)) bool {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		conn, err := dial(ctx, addr)
		return err == nil && conn.Close() == nil
	}
	wait.Until(t, "a node connects", func() bool { return reaches(w.machines[1].host.Dial) })
	must(t, w.Link(1, 0, chaos.Link{Cut: true}))
	wait.Until(t, "a user connects", func() bool { return reaches(w.Dial) })
	if reaches(w.machines[1].host.Dial) {
		t.Error("a node connects through the cut")
	}
}

func TestKilledRunLeavesNothing(t *testing.T) {
	_, m := idleWorld(t, 1) // may skip the test
	const victim = "LOCKSTEP_TEST_VICTIM"
	if os.Getenv(victim) != "" {
		cmd := writer(m)
		must(t, errors.Join(m.Disk(chaos.DiskHangs), m.host.Start(cmd), m.Freeze(true)))
		wait.Until(t, "the write waits", func() bool { return waitsForThaw(cmd) })
		fmt.Println(filepath.Dir(m.Dir()), m.node.Pid, cmd.Process.Pid)
		must(t, syscall.Kill(-os.Getpid(), syscall.SIGKILL)) // Kill the whole process group, as Ctrl-C does.
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), victim+"=1"), &syscall.SysProcAttr{Setpgid: true}
	said, _ := cmd.Output()
	var dir string
	var node, stuck int
	if _, err := fmt.Sscan(string(said), &dir, &node, &stuck); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	wait.Until(t, "processes, files and loop devices are gone", func() bool {
		loops, err := exec.Command("losetup", "--list").Output()
		must(t, err)
		_, err = os.Stat(dir)
		return errors.Is(err, os.ErrNotExist) && !strings.Contains(string(loops), dir) &&
			strings.Trim(processState(node)+processState(stuck), "Z") == ""
	})
}
