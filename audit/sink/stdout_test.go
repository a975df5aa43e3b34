package sink

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/internal/testutil/wait"
)

// stream is a writer whose failures the test controls.
type stream struct {
	strings.Builder
	take int // bytes that the next write accepts; negative means all
	err  error
}

func (s *stream) Write(b []byte) (int, error) {
	if s.take < 0 || s.take > len(b) {
		return s.Builder.Write(b)
	}
	n, _ := s.Builder.Write(b[:s.take])
	return n, s.err
}

func (s *stream) Close() error { return nil }

func TestStreamEndsTornLines(t *testing.T) {
	broken := errors.New("broken")
	for _, c := range []struct {
		take int
		err  error
		want string
	}{
		{0, broken, "before\nafter\n"},
		{3, broken, "before\nlos\nafter\n"},
		{3, nil, "before\nlos\nafter\n"},
		{7, broken, "before\nlost 1\nafter\n"},
	} {
		to := &stream{take: -1}
		s := newWriterSink("stdout:", to)
		must(t, write(s, "before"))
		to.take, to.err = c.take, c.err
		for range 2 { // The second write fails on the newline too.
			if err := write(s, "lost 1", "lost 2"); err == nil || c.err != nil && err != c.err {
				t.Errorf("%d bytes: %v", c.take, err)
			}
			to.take, to.err = 0, broken
		}
		to.take = -1
		must(t, write(s, "after"), s.Close())
		if to.String() != c.want {
			t.Errorf("%d bytes: %q, want %q", c.take, to.String(), c.want)
		}
	}
}

// A pipe that is not read blocks, and the Log continues without it. The sink recovers when the pipe is read again.
func TestStreamThatHangs(t *testing.T) {
	r, w, err := os.Pipe()
	must(t, err)
	l := openLog(t, newWriterSink("stdout:", w), newWriterSink("quick", &stream{take: -1}))
	hangs := func() bool { st := l.Stats().Sinks[0]; return errors.Is(st.LastError, audit.ErrHung) }
	wait.Until(t, "the pipe is full and its sink hangs", func() bool { must(t, l.Append(call())); return hangs() })
	go io.Copy(io.Discard, r)
	wait.Until(t, "the sink takes records again", func() bool {
		must(t, l.Append(call()))
		return l.Stats().Sinks[0].Healthy
	})
	must(t, l.Close())
}

// TestMain lets the test binary run as a child process that writes to its standard output.
func TestMain(m *testing.M) {
	if os.Getenv("AUDIT_TEST_STDOUT") == "" {
		os.Exit(m.Run())
	}
	s, err := OpenStdout()
	if err != nil {
		os.Exit(3)
	}
	io.ReadAll(os.Stdin) // Wait until the reader of standard output has gone.
	if write(s, "line") == nil {
		os.Exit(4)
	}
	os.Stderr.WriteString("alive")
	os.Exit(0)
}

// A node survives when the reader of its standard output has gone.
func TestStdoutWithoutReader(t *testing.T) {
	r, w, err := os.Pipe()
	must(t, err)
	self, err := os.Executable()
	must(t, err)
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), "AUDIT_TEST_STDOUT=1")
	cmd.Stdout = w
	var said strings.Builder
	cmd.Stderr = &said
	in, err := cmd.StdinPipe()
	must(t, err, cmd.Start(), w.Close(), r.Close(), in.Close())
	if err := cmd.Wait(); err != nil || said.String() != "alive" {
		t.Errorf("%v, it said %q", err, said.String())
	}
}

func TestStdoutWrites(t *testing.T) {
	s, err := OpenStdout()
	must(t, err)
	if s.Name() != "stdout:" {
		t.Errorf("its name is %s", s.Name())
	}
	must(t, s.Close())
	if _, err := os.Stdout.Stat(); err != nil {
		t.Errorf("closing it closed standard output: %v", err)
	}
}
