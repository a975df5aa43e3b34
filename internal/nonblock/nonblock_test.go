package nonblock

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func notice(lost uint64) []byte { return fmt.Appendf(nil, "lost %d\n", lost) }

// reader is a stream whose writes block until the test lets them proceed.
type reader struct {
	bytes.Buffer
	more chan error // the result of each write; once closed, all writes succeed
}

func (r *reader) Write(p []byte) (int, error) {
	if err := <-r.more; err != nil {
		return 0, err
	}
	return r.Buffer.Write(p)
}

// TestNobodyReads checks that writers never block on a stalled reader. Once the reader resumes, it is told how many
// lines are missing, and where.
func TestNobodyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{more: make(chan error)}
		w := New(r, notice)
		const lines = 4 * maxQueue / 100
		for i := range lines {
			fmt.Fprintf(w, "%099d\n", i)
		}
		synctest.Wait()
		lost := w.Lost()
		if lost < lines/2 || lost >= lines {
			t.Fatalf("%d of %d lines are lost", lost, lines)
		}
		close(r.more)
		synctest.Wait()
		fmt.Fprintln(w, "later")
		w.Close()
		text := strings.Split(strings.TrimSpace(r.String()), "\n")
		for i, line := range text[:len(text)-2] {
			if line != fmt.Sprintf("%099d", i) {
				t.Fatalf("line %d is %s", i, line)
			}
		}
		if got := text[len(text)-2:]; got[0] != fmt.Sprint("lost ", lost) || got[1] != "later" || len(text)-2+int(lost) != lines {
			t.Errorf("%d lines, %d lost, the last: %q", len(text), lost, got)
		}
	})
}

// TestFailingStream checks that a failing stream loses lines, and that its next reader is told so.
func TestFailingStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{more: make(chan error, 10)}
		w := New(r, notice)
		for _, err := range []error{nil, syscall.EPIPE, syscall.EPIPE, nil, nil, nil} {
			r.more <- err
		}
		for _, line := range []string{"a\n", "b\n", "c\n", "d\n"} {
			io.WriteString(w, line)
			synctest.Wait()
		}
		w.Close()
		if got := r.String(); got != "a\nlost 1\nc\nd\n" || w.Lost() != 1 {
			t.Errorf("%q, %d lost", got, w.Lost())
		}
	})
}

// TestCloseWaits checks that Close waits for the reader, but only for a limited time.
func TestCloseWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{more: make(chan error)}
		w := New(r, nil)
		io.WriteString(w, "last words\n")
		begun := time.Now()
		time.AfterFunc(closeTimeout/2, func() { close(r.more) })
		if w.Close(); r.String() != "last words\n" || time.Since(begun) != closeTimeout/2 {
			t.Errorf("%q after %v", r.String(), time.Since(begun))
		}
		stuck := &reader{more: make(chan error)}
		w = New(stuck, nil)
		io.WriteString(w, "unheard\n")
		begun = time.Now()
		if w.Close(); time.Since(begun) != closeTimeout {
			t.Errorf("it took %v", time.Since(begun))
		}
		io.WriteString(w, "too late\n")
		if w.Lost() != 1 {
			t.Errorf("%d lines are lost", w.Lost())
		}
		close(stuck.more)
	})
}

// TestWholeLines checks that only whole lines are written, because other processes may write to the same pipe.
func TestWholeLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var writes []string
		first := make(chan struct{})
		w := New(writerFunc(func(p []byte) (int, error) {
			<-first
			writes = append(writes, string(p))
			return len(p), nil
		}), nil)
		long := strings.Repeat("x", 3*maxWrite) + "\n"
		io.WriteString(w, "first\n")
		synctest.Wait()
		for range 100 {
			fmt.Fprintf(w, "%099d\n", 0)
		}
		io.WriteString(w, long)
		close(first)
		w.Close()
		for _, text := range writes {
			if !strings.HasSuffix(text, "\n") || len(text) > maxWrite && text != long {
				t.Errorf("a write of %d bytes: %.20q", len(text), text)
			}
		}
		if len(writes) > 6 {
			t.Errorf("%d writes", len(writes))
		}
	})
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// TestReaderGoesAway checks that a process survives when the reader of its standard error or output goes away.
func TestReaderGoesAway(t *testing.T) {
	if stream := os.Getenv("STREAM_TEST"); stream != "" {
		to := map[string]*os.File{"1": os.Stdout, "2": os.Stderr}[stream]
		w := New(to, nil)
		io.Copy(io.Discard, os.Stdin) // wait until the reader has gone
		fmt.Fprintln(w, "a line")
		w.Close()
		_, err := fmt.Fprintln(to, "what does not go through a Writer")
		if w.Lost() == 1 && errors.Is(err, syscall.EPIPE) {
			os.Exit(42)
		}
		os.Exit(43)
	}
	for _, stream := range []string{"1", "2"} {
		cmd := exec.Command(os.Args[0], "-test.run=^TestReaderGoesAway$")
		cmd.Env = append(os.Environ(), "STREAM_TEST="+stream)
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		if stream == "1" {
			cmd.Stdout = w
		} else {
			cmd.Stderr = w
		}
		stdin, err := cmd.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		w.Close()
		r.Close()
		stdin.Close()
		if cmd.Wait(); cmd.ProcessState.ExitCode() != 42 {
			t.Errorf("descriptor %s: %v", stream, cmd.ProcessState)
		}
	}
}

// TestBrief checks that the last output of a process is written before Write returns, or dropped if nobody reads it.
func TestBrief(t *testing.T) {
	New(io.Discard, nil).Close()
	synctest.Test(t, func(t *testing.T) {
		r := &reader{more: make(chan error)}
		time.AfterFunc(time.Second, func() { close(r.more) })
		if fmt.Fprintln(ExitWriter(r), "the end"); r.String() != "the end\n" {
			t.Errorf("%q", r.String())
		}
		stuck := &reader{more: make(chan error)}
		begun := time.Now()
		if fmt.Fprintln(ExitWriter(stuck), "the end"); time.Since(begun) != closeTimeout {
			t.Errorf("it took %v", time.Since(begun))
		}
		close(stuck.more)
	})
}
