package filecmd

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
	"github.com/lockstep-kms/lockstep/internal/text"
)

// output is where a result goes. Call discard in any case; it does nothing after commit.
type output interface {
	io.Writer
	sync() error // does the slow part of commit, so that an interrupt during it still counts
	commit() error
	discard()
}

// openOutput opens the file of --out, or standard output. It refuses to write to the input.
func openOutput(name string, stdout io.Writer, input fs.FileInfo) (output, error) {
	info, standard := statOf(stdout), isStandard(name)
	if !standard {
		named, err := os.Stat(name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		info, standard = named, strings.HasPrefix(name, "/dev/") && os.SameFile(named, info)
	}
	switch {
	case info != nil && info.Mode().IsRegular() && os.SameFile(info, input):
		return nil, cli.UsageErrorf("the input and the output are the same file: choose a different output file")
	case standard:
		return stream{stdout, nil}, nil
	case info != nil && info.IsDir() || os.IsPathSeparator(name[len(name)-1]):
		return nil, cli.UsageErrorf("--out names the folder %s: specify a file name", name)
	}
	if f, err := outfile.OpenStream(name); f != nil || err != nil {
		return stream{f, f}, err
	}
	if info != nil && info.Mode().Perm()&0o200 == 0 {
		return nil, fmt.Errorf("%s is read-only: write to another file", name)
	}
	f, err := outfile.Create(name, 0o600)
	return &pendingFile{File: f}, err
}

func isStandard(name string) bool { return name == "" || name == "-" }

// statOf describes the file behind a stream, or returns nil.
func statOf(stream any) fs.FileInfo {
	if f, ok := stream.(*os.File); ok {
		if info, err := f.Stat(); err == nil {
			return info
		}
	}
	return nil
}

func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// stream is an output that cannot take anything back: standard output, a pipe or a device.
type stream struct {
	io.Writer
	opened *os.File // nil for standard output
}

func (s stream) sync() error { return nil }

func (s stream) commit() error {
	if s.opened == nil {
		return nil
	}
	return s.opened.Close()
}

func (s stream) discard() { _ = s.commit() } // Closing a second time does no harm.

// pendingFile is an output that changes its file only when it is whole.
type pendingFile struct {
	*outfile.File
	job *job
}

func (p *pendingFile) sync() error   { return p.Sync() }
func (p *pendingFile) commit() error { return p.job.replace(p.File) }
func (p *pendingFile) discard()      { p.Discard() }

const maxShownBytes = 1 << 20

var errNotText = errors.New("the plaintext is binary or long, and would garble the terminal: use --out FILE or a pipe")

// screen is an output for a terminal. It shows a plaintext only if that is whole, short and free of control characters.
type screen struct {
	output
	held []byte
}

// Write implements io.Writer.
func (s *screen) Write(b []byte) (int, error) {
	if len(s.held)+len(b) > maxShownBytes {
		return 0, errNotText
	}
	s.held = append(s.held, b...)
	return len(b), nil
}

func (s *screen) commit() error {
	defer clear(s.held)
	if shown := bytes.TrimPrefix(s.held, []byte("\uFEFF")); !bytes.Equal(text.EscapeInvisible(shown), shown) {
		return errNotText
	}
	_, err := s.output.Write(s.held)
	return err
}
