package auditcmd

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/term"

	"github.com/lockstep-kms/lockstep/audit/chain"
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

// expandFileArg returns the files that an argument names: a file, a directory or a glob pattern.
func expandFileArg(arg string) ([]string, error) {
	arg = currentPath(arg)
	patterns := []string{arg}
	if info, err := os.Stat(arg); err == nil && !info.IsDir() {
		return patterns, nil
	} else if err == nil && strings.HasSuffix(filepath.Clean(arg), ".index") {
		return nil, nil // Skip the node's index directory, which the shell pattern audit.jsonl* also matches.
	} else if err == nil {
		patterns = []string{filepath.Join(escapeGlob(arg), "*.jsonl"), filepath.Join(escapeGlob(arg), "*.jsonl.gz")}
	} else if !strings.ContainsAny(arg, "*?[") {
		return nil, err
	}
	var all []string
	for _, pattern := range patterns {
		paths, err := filepath.Glob(pattern)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", arg, err)
		}
		for _, path := range paths {
			if info, err := os.Stat(path); err != nil || !info.IsDir() {
				all = append(all, path)
			}
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s: there is no such file", arg)
	}
	slices.Sort(all)
	return all, nil
}

// escapeGlob returns a glob pattern that matches path literally.
func escapeGlob(path string) string {
	return strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`).Replace(path)
}

// inputFile is an audit file to verify. It may be read several times, by one reader at a time.
type inputFile struct {
	path      string
	info      os.FileInfo
	bytesRead atomic.Int64 // the furthest file offset that any reader has reached
}

func (in *inputFile) open() (io.ReadCloser, error) {
	f, err := os.Open(currentPath(in.path))
	if err != nil {
		return nil, err
	}
	counted := &countingFile{File: f, in: in}
	if !strings.HasSuffix(f.Name(), chain.Compressed) {
		return counted, nil
	}
	plain, err := gzip.NewReader(counted)
	if err != nil {
		f.Close()
		return nil, err
	}
	return readCloser{plain, f}, nil
}

type readCloser struct {
	io.Reader
	io.Closer
}

// countingFile is an open audit file that records how far it has been read, for the progress display.
type countingFile struct {
	*os.File
	in     *inputFile
	offset int64
}

func (c *countingFile) Read(b []byte) (int, error) {
	n, err := c.File.Read(b)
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
