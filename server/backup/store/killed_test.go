package store

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"testing"
)

// killedAt names the environment variable that makes a re-executed test process put a file and kill itself at the given
// step.
const killedAt = "LOCKSTEP_TEST_KILLED_AT"

func die(t *testing.T) {
	p, err := os.FindProcess(os.Getpid())
	if err != nil || p.Kill() != nil {
		t.Fatal("this process cannot be killed")
	}
	select {} // wait for the signal
}

// testKilledPut kills a process at each step of Put. Afterwards the file must be absent, or complete if unread says
// that it becomes visible before it is read back. The next Put must create it.
func testKilledPut(t *testing.T, p Store, unread bool, env ...string) {
	t.Helper()
	if step := os.Getenv(killedAt); step != "" {
		at := func(name string) error {
			if step == name {
				die(t)
			}
			return nil
		}
		t.Fatal(p.Put(t.Context(), "a", func(w io.Writer) error {
			_, err := w.Write(make([]byte, 20<<20))
			return errors.Join(err, at("write"))
		}, func(io.ReaderAt, int64) error { return at("check") }))
	}
	for _, step := range []string{"write", "check"} {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(append(os.Environ(), killedAt+"="+step), env...)
		if out, err := cmd.CombinedOutput(); err == nil || len(out) > 0 {
			t.Fatalf("%s: it was not killed: %v %s", step, err, out)
		}
		mine := func(name string) bool { return name == "a" }
		if err := p.Sweep(t.Context(), mine); err != nil {
			t.Fatal(err)
		}
		all, err := p.List(t.Context())
		if step == "check" && unread && len(all) == 1 && all[0].Size == 20<<20 {
			all, err = nil, p.Remove(t.Context(), "a")
		}
		if err != nil || len(all) != 0 {
			t.Errorf("%s: there is %v, %v", step, all, err)
		}
		err = p.Put(t.Context(), "a", func(w io.Writer) error { _, err := w.Write([]byte("x")); return err }, func(io.ReaderAt, int64) error { return nil })
		if err := errors.Join(err, p.Remove(t.Context(), "a")); err != nil {
			t.Errorf("%s: the next one: %v", step, err)
		}
	}
}

func TestDirectoryWhenKilled(t *testing.T) {
	const name = "LOCKSTEP_TEST_DIRECTORY"
	dir := os.Getenv(name)
	if dir == "" {
		dir = t.TempDir()
	}
	testKilledPut(t, Directory{Path: dir}, false, name+"="+dir)
}
