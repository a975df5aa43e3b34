package auditcmd

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/term"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/verify"
)

// currentPath returns the current path of a file, which the node may have compressed in the meantime.
func currentPath(path string) string {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) && !strings.HasSuffix(path, chain.Compressed) {
		if _, err := os.Stat(path + chain.Compressed); err == nil {
			return path + chain.Compressed
		}
	}
	return path
}

// listing collects the files that the arguments name.
type listing struct {
	paths   []string
	skipped []string // entries of directories that are not known to be irrelevant
}

var (
	// logName matches the names that a node and logrotate give to audit files.
	logName = regexp.MustCompile(`\.jsonl([.-][0-9][0-9-]*)?(\.gz)?$`)
	// sideName matches what a node keeps beside its audit files.
	sideName = regexp.MustCompile(`\.(index|shipped|gz\.tmp)$`)
)

// addAll adds files, directories and glob patterns.
func (l *listing) addAll(args []string) error {
	for _, arg := range args {
		paths := []string{currentPath(arg)}
		if _, err := os.Stat(paths[0]); err != nil {
			if paths, _ = filepath.Glob(arg); len(paths) == 0 {
				return err
			}
		}
		for _, path := range paths {
			if err := l.add(path); err != nil {
				return err
			}
		}
	}
	return nil
}

func (l *listing) add(path string) error {
	if sideName.MatchString(filepath.Clean(path)) { // The shell pattern audit* matches these too.
		return nil
	}
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		l.paths = append(l.paths, path)
		return nil
	}
	before := len(l.paths)
	if err := l.addDir(path); err != nil || len(l.paths) > before {
		return err
	}
	return fmt.Errorf("%s contains no *.jsonl files: specify the audit files by name", path)
}

func (l *listing) addDir(dir string) error {
	entries, err := os.ReadDir(dir)
	// Below a node's own directory, there may be the files of its other sinks.
	own := slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return e.Name() == "audit.jsonl" || strings.HasSuffix(e.Name(), ".index")
	})
	for _, e := range entries {
		switch path := filepath.Join(dir, e.Name()); {
		case sideName.MatchString(e.Name()):
		case e.IsDir() && !own && l.addDir(path) == nil:
		case logName.MatchString(e.Name()) && e.Type()&^fs.ModeSymlink == 0:
			l.paths = append(l.paths, path)
		default:
			l.skipped = append(l.skipped, path)
		}
	}
	return err
}

// inputs holds open files, which a node can then rotate, compress or remove without effect on the check.
type inputs struct {
	files   []*inputFile
	skipped []string
}

// openInputs opens the files that list finds, as they were at one moment.
func openInputs(list func(*listing) error) (in *inputs, err error) {
	holdAll := true
	for attempt := range 30 {
		time.Sleep(time.Duration(attempt/3) * time.Millisecond)
		in = &inputs{}
		if err = in.open(list, holdAll); err == nil {
			return in, nil
		}
		in.close()
		if holdAll && errors.Is(err, syscall.EMFILE) {
			holdAll = false
		} else if err != errChanging && !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	return nil, err
}

var errChanging = errors.New("the files are rotated faster than they can be opened: try again, or verify a copy")

// open lists and opens the files, and checks that they are still the same. Unless holdAll is set, it closes the rotated
// ones again, whose names are final.
func (in *inputs) open(list func(*listing) error, holdAll bool) error {
	var before, after listing
	if err := list(&before); err != nil {
		return err
	}
	for _, path := range before.paths {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		file := &inputFile{path: path, held: f}
		in.files = append(in.files, file)
		if file.info, err = f.Stat(); err != nil {
			return err
		}
		if !holdAll && file.isRotated() {
			f.Close()
			file.held = nil
		}
	}
	if err := list(&after); err != nil {
		return err
	}
	if !slices.EqualFunc(in.files, after.paths, func(f *inputFile, path string) bool {
		info, err := os.Stat(path)
		return err == nil && os.SameFile(f.info, info)
	}) {
		return errChanging
	}
	in.skipped = after.skipped
	return nil
}

func (in *inputs) close() {
	for _, f := range in.files {
		if f.held != nil {
			f.held.Close()
		}
	}
}

func (in *inputs) verify(o verify.Options) (*verify.Report, error) {
	distinct, remarks := withoutCopies(in.files)
	files := make([]verify.File, len(distinct))
	for i, f := range distinct {
		files[i] = verify.File{Name: f.path, Open: f.open}
	}
	r, err := verify.Files(files, o)
	if err != nil {
		return nil, err
	}
	skipped := slices.DeleteFunc(in.skipped, func(path string) bool {
		return slices.ContainsFunc(in.files, func(f *inputFile) bool {
			return filepath.Clean(f.path) == path || strings.HasPrefix(f.path, path+string(filepath.Separator))
		})
	})
	const shown = 10
	if more := len(skipped) - shown; more > 0 {
		skipped = append(skipped[:shown], fmt.Sprintf("and %d more", more))
	}
	if len(skipped) > 0 {
		remarks = append(remarks, "not read (if any contain audit records, pass them as "+
			"arguments): "+strings.Join(skipped, ", "))
	}
	r.Remarks = append(r.Remarks, remarks...)
	return r, nil
}

// inputFile is an audit file to verify. It may be read several times.
type inputFile struct {
	path      string
	info      os.FileInfo
	held      *os.File     // nil if there are too many files to keep open
	bytesRead atomic.Int64 // the furthest file offset that any reader has reached
}

func (in *inputFile) isRotated() bool {
	return strings.HasSuffix(in.path, chain.Compressed) || strings.HasSuffix(in.path, "Z.jsonl")
}

func (in *inputFile) open() (io.ReadCloser, error) {
	f, closer := in.held, io.Closer(io.NopCloser(nil))
	if f == nil {
		var err error
		if f, err = os.Open(currentPath(in.path)); err != nil {
			return nil, err
		}
		closer = f
	}
	counted := &countingFile{file: f, in: in}
	if !strings.HasSuffix(f.Name(), chain.Compressed) {
		return readCloser{counted, closer}, nil
	}
	plain, err := gzip.NewReader(counted)
	if err != nil { // This is a fault of one file, and no reason to skip the others.
		return readCloser{failedReader{fmt.Errorf("not a gzip file: %w", err)}, closer}, nil
	}
	return readCloser{plain, closer}, nil
}

type readCloser struct {
	io.Reader
	io.Closer
}

type failedReader struct{ err error }

func (r failedReader) Read([]byte) (int, error) { return 0, r.err }

// countingFile reads an audit file and records how far, for the progress display.
type countingFile struct {
	file   *os.File
	in     *inputFile
	offset int64
}

func (c *countingFile) Read(b []byte) (int, error) {
	n, err := c.file.ReadAt(b, c.offset)
	if c.offset += int64(n); c.offset > c.in.bytesRead.Load() {
		c.in.bytesRead.Store(c.offset)
	}
	return n, err
}

const progressEvery = 500 * time.Millisecond

// showProgress shows on a terminal how much of the inputs has been read, until stop is called.
func showProgress(w io.Writer, inputs []*inputFile) (stop func()) {
	f, ok := w.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return func() {}
	}
	began := time.Now()
	tick := time.NewTicker(progressEvery)
	quit, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		shown := false
		for {
			select {
			case now := <-tick.C:
				fmt.Fprint(w, "\r", formatProgress(inputs, now.Sub(began)), "\x1b[K")
				shown = true
			case <-quit:
				if shown {
					fmt.Fprint(w, "\r\x1b[K")
				}
				return
			}
		}
	}()
	return func() {
		tick.Stop()
		close(quit)
		<-ended
	}
}

// formatProgress formats how many bytes of the inputs have been read, and at what rate. The parameter took is the time
// spent so far.
func formatProgress(inputs []*inputFile, took time.Duration) string {
	var done, total int64
	for _, in := range inputs {
		done += in.bytesRead.Load()
		total += max(in.info.Size(), in.bytesRead.Load())
	}
	const mb = 1e6
	s := fmt.Sprintf("%.1f of %.1f MB", float64(done)/mb, float64(total)/mb)
	if total > 0 {
		s += fmt.Sprintf(" (%d%%)", done*100/total)
	}
	if took > 0 {
		s += fmt.Sprintf(", %.0f MB/s", float64(done)/mb/took.Seconds())
	}
	return s
}
