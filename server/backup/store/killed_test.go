package store

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"testing"
)

// killedAt has this test's process, begun anew with a place, put a file and be killed at a step of that.
const killedAt = "LOCKSTEP_TEST_KILLED_AT"

func die(t *testing.T) {
	p, err := os.FindProcess(os.Getpid())
	if err != nil || p.Kill() != nil {
		t.Fatal("this process cannot be killed")
	}
	select {} // until the signal comes
}

// killed walks through the steps of Put. After a kill there is no file of that name, or the whole one if unread says that it appears before it was
// read back, and the next Put makes it.
func killed(t *testing.T, p Place, unread bool, env ...string) {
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
	killed(t, Directory{Path: dir}, false, name+"="+dir)
}
