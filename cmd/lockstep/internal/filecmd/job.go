package filecmd

import (
	"context"
	"crypto/fips140"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// job is one run of 'file encrypt' or 'file decrypt'.
type job struct {
	app     *cli.App
	in, out string
	pairs   []string
	key     clusterKey

	encrypts, overwrite bool
	kept                string // the new name of the file that was replaced

	// onTerminal adapts an output that is a terminal, or refuses it.
	onTerminal func(output) (output, error)
	convert    func(out io.Writer, in io.Reader) error

	read, written atomic.Int64
}

// result is what a job prints after it has written a file.
type result struct {
	File  string `json:"file"`
	KeyID string `json:"key_id"`
	Bytes int64  `json:"bytes"`
	Kept  string `json:"old_file,omitempty"`
}

func (j *job) run(ctx context.Context) error {
	if err := j.checkFlags(); err != nil {
		return err
	}
	if fips140.Enforced() { // Otherwise age fails midway, and an intact file seems to be damaged.
		return errors.New("files use ChaCha20-Poly1305, which GODEBUG=fips140=only forbids: use fips140=on")
	}
	in := j.app.In
	if !isStandard(j.in) {
		f, err := os.Open(j.in)
		if err != nil {
			return err
		}
		defer f.Close()
		in = f
	} else if j.in == "" && isTerminal(in) {
		return cli.UsageErrorf("there is no input: specify a file with --in, or use a pipe")
	}
	info := statOf(in)
	if info != nil && info.IsDir() {
		return errors.New("the input is a folder: archive it first, for example with tar")
	}
	out, err := openOutput(j.out, j.app.Out, info)
	if err != nil {
		return err
	}
	defer out.discard()
	if s, ok := out.(stream); ok {
		return j.runToStream(ctx, s, in, info)
	}
	if p, ok := out.(*pendingFile); ok {
		if err := j.checkTarget(j.out); err != nil {
			return err
		}
		p.job = j
	}
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // Under nohup it must stay ignored.
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(ctx, signals...)
	defer stop()
	if err := j.copy(ctx, out, in, info, isTerminal(j.app.Progress())); err != nil {
		return fmt.Errorf("%s was not written: %w", j.out, err)
	}
	return j.printResult()
}

func (j *job) checkFlags() (err error) {
	if err := j.app.CheckOutput(); err != nil {
		return fmt.Errorf("%w; to specify the output file, use --out", err)
	}
	if j.app.WantsJSON() && isStandard(j.out) {
		return cli.UsageErrorf("-o json needs --out, because the JSON is a report about the output file")
	}
	if j.key.context, err = j.app.ParseContext(j.pairs); err != nil {
		return err
	}
	if err := checkContext(j.key.context); err != nil {
		return cli.AsUsageError(err)
	}
	return nil
}

// runToStream shows no progress, because another program of the pipeline may be using the terminal.
func (j *job) runToStream(ctx context.Context, s stream, in io.Reader, info fs.FileInfo) (err error) {
	var out output = s
	if isTerminal(s.Writer) {
		if out, err = j.onTerminal(s); err != nil {
			return err
		}
	}
	switch err := j.copy(ctx, out, in, info, false); {
	case err != nil && j.written.Load() > 0 && !isTerminal(s.Writer):
		return fmt.Errorf("the output is incomplete, so do not use it: %w", err)
	case err == nil && j.app.WantsJSON() && s.opened != nil:
		return j.printResult()
	default:
		return err
	}
}

func (j *job) printResult() error {
	r := result{j.out, j.key.usedARN, j.written.Load(), j.kept}
	return j.app.Print(r, func(w io.Writer) {
		cli.Pairs(w, "FILE", r.File, "BYTES", r.Bytes, "KEY ARN", r.KeyID)
		if r.Kept != "" {
			cli.Row(w, "OLD FILE", r.Kept+" (--overwrite keeps no copy)")
		}
	})
}

var errInterrupted = errors.New("the command was interrupted")

// copy converts the input and commits the output, unless ctx ends first. The conversion has its own goroutine, because
// reading a pipe cannot be interrupted.
func (j *job) copy(ctx context.Context, out output, in io.Reader, info fs.FileInfo, showProgress bool) error {
	j.key.ctx, j.key.app = ctx, j.app
	done := make(chan error, 1)
	go func() {
		err := j.convert(countingWriter{out, &j.written}, countingReader{in, &j.read})
		if err == nil {
			err = out.sync()
		}
		done <- err
	}()
	var tick <-chan time.Time
	if showProgress {
		tick = time.Tick(time.Second)
		defer fmt.Fprint(j.app.Err, "\r\x1b[K")
	}
	for {
		select {
		case <-tick:
			fmt.Fprintf(j.app.Err, "\r\x1b[K%s", progress(j.read.Load(), info))
		case <-ctx.Done():
			return errInterrupted
		case err := <-done:
			if ctx.Err() != nil { // Ctrl-C also ends the program that feeds the pipe, which looks like the input's end.
				return errInterrupted
			} else if err != nil {
				return err
			}
			return out.commit()
		}
	}
}

func progress(read int64, input fs.FileInfo) string {
	if input == nil || !input.Mode().IsRegular() || input.Size() == 0 {
		return fmt.Sprintf("%d MB", read/1e6)
	}
	return fmt.Sprintf("%d of %d MB (%d%%)", read/1e6, input.Size()/1e6, 100*read/input.Size())
}

type countingReader struct {
	r io.Reader
	n *atomic.Int64
}

// Read implements io.Reader.
func (c countingReader) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.n.Add(int64(n))
	return n, err
}

type countingWriter struct {
	w io.Writer
	n *atomic.Int64
}

// Write implements io.Writer.
func (c countingWriter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n.Add(int64(n))
	return n, err
}
