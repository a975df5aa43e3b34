package backupcmd

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime"
	"strings"

	"golang.org/x/term"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// maxPipedBytes limits the size of a piped backup, so that an endless stream does not fill the disk or memory.
const maxPipedBytes = 8 << 30

// spool buffers a backup that passes through a pipe. A backup cannot be read as a stream, because its manifest is at
// the end.
type spool struct {
	file   *os.File // nil if there is no temporary directory, as in the container image
	memory []byte
	size   int64
}

func newSpool() *spool {
	f, err := os.CreateTemp("", "lockstep-backup-*")
	if err != nil {
		return &spool{}
	}
	// Unlink the file immediately, so that a killed process leaves no copy. Windows cannot remove an open file. There,
	// spool.Close removes it.
	_ = os.Remove(f.Name())
	return &spool{file: f}
}

func (s *spool) Write(p []byte) (int, error) {
	if s.size += int64(len(p)); s.size > maxPipedBytes {
		return 0, fmt.Errorf("a backup of more than %d GiB cannot go through a pipe: use a file", maxPipedBytes>>30)
	}
	if s.file == nil {
		s.memory = append(s.memory, p...)
		return len(p), nil
	}
	n, err := s.file.Write(p)
	if err != nil {
		err = fmt.Errorf("piping a backup needs free space in the temporary directory (TMPDIR): %w", err)
	}
	return n, err
}

func (s *spool) ReadAt(p []byte, off int64) (int, error) {
	if s.file == nil {
		return bytes.NewReader(s.memory).ReadAt(p, off)
	}
	return s.file.ReadAt(p, off)
}

func (s *spool) Size() int64 { return s.size }

func (s *spool) Close() error {
	if s.file == nil {
		return nil
	}
	err := s.file.Close()
	if runtime.GOOS == "windows" {
		err = errors.Join(err, os.Remove(s.file.Name()))
	}
	return err
}

func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// refersToStream reports whether path is "-" or another name of the stream, such as /dev/stdout.
func refersToStream(path string, stream any) bool {
	f, ok := stream.(*os.File)
	if path == "-" || !ok {
		return path == "-"
	}
	named, err := os.Stat(path)
	if err != nil {
		return false
	}
	open, err := f.Stat()
	return err == nil && os.SameFile(named, open)
}

// readPipe reads a backup from a stream into a temporary file or into memory. It stops early if the data does not
// begin like a backup.
func readPipe(r io.Reader, name string) (store.Content, error) {
	if isTerminal(r) {
		return nil, cli.UsageErrorf("%s is a terminal: specify a backup file, or pipe a backup to the command", name)
	}
	s := newSpool()
	_, err := io.CopyN(s, r, 4096)
	if err == nil && archive.HasMagic(s) {
		_, err = io.Copy(s, r)
	}
	if err != nil && err != io.EOF {
		return nil, errors.Join(fmt.Errorf("%s: %w", name, err), s.Close())
	}
	return s, nil
}

// readStandardInput reads a backup from standard input. After that, shares and confirmations are read from the
// controlling terminal.
func (a commands) readStandardInput() (store.Content, error) {
	in := a.In
	c, err := readPipe(in, "standard input")
	if err != nil {
		return nil, err
	}
	a.In = consumedStdin{}
	if in == io.Reader(os.Stdin) {
		name := "/dev/tty"
		if runtime.GOOS == "windows" {
			name = "CONIN$"
		}
		if terminal, err := os.OpenFile(name, os.O_RDWR, 0); err == nil {
			a.In = terminal
		}
	}
	return c, nil
}

// consumedStdin replaces standard input after a backup has consumed it.
type consumedStdin struct{}

func (consumedStdin) Read([]byte) (int, error) {
	return 0, cli.UsageErrorf("cannot read the key shares, because standard input carries the backup and there is " +
		"no terminal for prompts: pass the shares as arguments, or pass the backup as <(COMMAND)")
}

// isStandardOutput reports whether path is "-" or another name for standard output. A regular file that already has
// content does not count, so that 'save FILE >> FILE' cannot append a new backup to an older one.
func (a commands) isStandardOutput(path string) bool {
	info, err := os.Stat(path)
	return path == "-" || refersToStream(path, a.Out) && err == nil && (!info.Mode().IsRegular() || info.Size() == 0)
}

// openPipe opens the stream named by path for writing. It returns nil if path names an ordinary file.
func (a commands) openPipe(path string) (w io.Writer, done func() error, err error) {
	if a.isStandardOutput(path) {
		if isTerminal(a.Out) {
			return nil, nil, cli.UsageErrorf(
				"a backup cannot be written to a terminal: specify a file, or redirect the output")
		}
		return a.Out, func() error { return nil }, nil
	}
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, nil, nil
	case info.Mode()&fs.ModeDevice != 0:
		return nil, nil, cli.UsageErrorf("%s is a terminal or another device: specify a file, a pipe or a bucket", path)
	case info.Mode()&fs.ModeNamedPipe != 0, strings.HasPrefix(path, "/dev/fd/") && !info.IsDir() && info.Size() == 0:
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return nil, nil, err
		}
		return f, f.Close, nil
	}
	return nil, nil, nil
}

// writePipe buffers a backup, verifies it, and only then copies it to w. The callback write produces the backup, and
// the callback check verifies it.
func writePipe(w io.Writer, write func(io.Writer) error, check func(io.ReaderAt, int64) error) error {
	s := newSpool()
	defer s.Close()
	if err := write(s); err != nil {
		return err
	}
	if err := check(s, s.size); err != nil {
		return err
	}
	if _, err := io.Copy(w, io.NewSectionReader(s, 0, s.size)); err != nil {
		return err
	}
	if f, ok := w.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return f.Sync()
		}
	}
	return nil
}
