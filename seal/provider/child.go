package provider

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// The exit statuses with a meaning. They are EX_DATAERR and EX_NOPERM of sysexits.h.
const (
	exitOtherKey = 65
	exitRefused  = 77
)

const (
	// programTimeout is below the 15 seconds that clients wait, so that they learn why adding a key failed.
	programTimeout = 12 * time.Second
	// cancelGrace lets a child finish although its caller has left. The outcome of a login that is cut short is
	// unknown, and then only an operator may allow another.
	cancelGrace = 3 * time.Second
	pipeWait    = time.Second // how long a daemon that the child started may keep the pipes open

	maxStdout = 1024 // bytes; a seal.Wrapper holds no longer ciphertext
	maxStderr = 4096 // bytes that are kept
	maxQuoted = 400  // bytes of those that go into an error

	defaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
)

// outcome is the result of one run of a program. It has either an error or output.
type outcome struct {
	stdout  secret.Bytes
	keyName string
	err     error
}

// call runs the program once, unless it is stopped. It returns in bounded time even if the child hangs in a driver and
// cannot be killed. Such a child keeps its turn, so that no others pile up behind it.
func (p *program) call(ctx context.Context, operation string, input []byte, env ...string) outcome {
	if err := ctx.Err(); err != nil {
		return outcome{err: fmt.Errorf("the timeout expired before %s could be run: %w", p.path, err)}
	}
	queued, leave := context.WithTimeout(ctx, p.timeout)
	defer leave()
	select {
	case p.turn <- struct{}{}:
	case <-queued.Done():
		return outcome{err: fmt.Errorf("an earlier run of %s has not ended", p.path)}
	}

	running, kill := context.WithTimeout(context.WithoutCancel(ctx), p.timeout)
	defer kill()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(cancelGrace, kill) })()
	done := make(chan outcome, 1)
	input = bytes.Clone(input) // The goroutine may outlive the caller's copy.
	go func() {
		out := p.runUnlessStopped(running, operation, input, env)
		secret.Wipe(input)
		<-p.turn
		done <- out
	}()
	select {
	case out := <-done:
		return out
	case <-running.Done():
	}
	select {
	case out := <-done:
		return out
	case <-time.After(3 * pipeWait):
		return outcome{err: fmt.Errorf("%s %s timed out, and cannot be killed", p.path, operation)}
	}
}

func (p *program) runUnlessStopped(ctx context.Context, operation string, input []byte, env []string) outcome {
	if err := p.stop.check(); err != nil {
		return outcome{err: err}
	}
	out := p.run(ctx, operation, input, env)
	if out.err == nil {
		return out
	}
	if exit, ok := errors.AsType[*exec.ExitError](out.err); ok {
		switch exit.ExitCode() {
		case exitRefused:
			p.stop.create(out.err.Error())
		case exitOtherKey:
			out.err = fmt.Errorf("%w: %w", ErrOtherKey, out.err)
		}
	}
	if err := p.stop.check(); err != nil { // The program may have left the file itself.
		out.err = err
	}
	return out
}

func (p *program) run(ctx context.Context, operation string, input []byte, env []string) outcome {
	if err := checkTrusted(p.path); err != nil {
		if errors.Is(err, fs.ErrNotExist) && strings.Contains(p.path, " ") {
			err = fmt.Errorf("%w; the exec: provider takes no arguments, so put the command and its arguments "+
				"into a script", err)
		}
		return outcome{err: err}
	}
	stdout, stderr := &capture{limit: maxStdout}, &capture{limit: maxStderr, keepEnd: true}
	defer stdout.wipe()
	defer stderr.wipe()
	cmd := exec.CommandContext(ctx, p.path, operation)
	cmd.Env = slices.Concat([]string{defaultPath}, p.env, env, []string{"LOCKSTEP_STOP_FILE=" + p.stop.path})
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(input), stdout, stderr
	cmd.Dir, cmd.WaitDelay = "/", pipeWait
	isolate(cmd)

	err := cmd.Run()
	switch {
	case cmd.ProcessState.ExitCode() == exitRefused: // No other fault may hide this one.
	case len(stdout.bytes) > maxStdout:
		err = errTooLong
	case err != nil && ctx.Err() != nil:
		err = errors.New("it timed out, and was killed")
	case errors.Is(err, syscall.ENOEXEC), errors.Is(err, fs.ErrNotExist):
		err = fmt.Errorf("%w; a script needs a first line such as #!/bin/sh, and Unix line endings", err)
	case err != nil && !errors.Is(err, exec.ErrWaitDelay):
	case len(stdout.bytes) == 0:
		err = errors.New("it printed nothing")
	default:
		out := outcome{stdout: bytes.Clone(stdout.bytes)}
		if line := keyNameLine().FindSubmatch(stderr.bytes); line != nil {
			out.keyName = string(line[1])
		}
		return out
	}
	if said := quote(stderr.bytes); said != "" {
		err = fmt.Errorf("%w: %s", err, said)
	}
	return outcome{err: fmt.Errorf("%s %s: %w", p.path, operation, err)}
}

// keyDigits matches a wrapping key or a large part of one, which a script under 'set -x' would print.
var keyDigits = text.Pattern(`[0-9a-f]{24,}`)

// quote returns the end of a program's messages as one printable line.
func quote(said []byte) string {
	line := strings.Join(strings.Fields(string(keyDigits().ReplaceAll(said, []byte("[redacted]")))), " ")
	return kms.PrintableTo(line[max(0, len(line)-maxQuoted):], maxQuoted)
}

var errTooLong = fmt.Errorf("it printed more than %d bytes", maxStdout)

// capture collects a child's output in one buffer that can be wiped. Beyond the limit it fails, or with keepEnd drops
// the beginning.
type capture struct {
	limit   int
	keepEnd bool
	bytes   []byte
}

// ReadFrom keeps io.Copy from passing the output through a buffer of its own.
func (c *capture) ReadFrom(r io.Reader) (total int64, err error) {
	if c.bytes == nil {
		c.bytes = make([]byte, 0, 2*c.limit)
	}
	for {
		n, err := r.Read(c.bytes[len(c.bytes):cap(c.bytes)])
		c.bytes, total = c.bytes[:len(c.bytes)+n], total+int64(n)
		if excess := len(c.bytes) - c.limit; excess > 0 {
			if !c.keepEnd {
				return total, errTooLong
			}
			c.bytes = append(c.bytes[:0], c.bytes[excess:]...)
		}
		if errors.Is(err, io.EOF) {
			return total, nil
		} else if err != nil {
			return total, err
		}
	}
}

func (c *capture) Write(b []byte) (int, error) {
	n, err := c.ReadFrom(bytes.NewReader(b))
	return int(n), err
}

func (c *capture) wipe() { secret.Wipe(c.bytes[:cap(c.bytes)]) }
