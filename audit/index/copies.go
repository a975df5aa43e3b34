package index

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/seekgzip"
)

// A file that logrotate(8), or anybody, compressed can be read from its beginning only, and a search wants lines from all over it. So
// there is a copy of it beside its index, compressed so that every place can be read. It is made outside of the turn: until it is there
// searches leave the file out, and say so.

const (
	torn      = ".tmp"      // ends the name of a copy that is not whole yet
	copyAgain = time.Minute // after one that failed: all of a large file may have been read for it
)

// wanted is a copy that is to be made.
type wanted struct{ from, to string }

func (f *logFile) copyPath() string { return strings.TrimSuffix(f.index, suffix) + chain.Compressed }

// useCopy makes the copy what is read, and reports whether there is one.
func (f *logFile) useCopy() bool {
	file, err := seekgzip.Open(f.copyPath())
	if err != nil {
		return false
	}
	defer file.Close()
	info, err := file.Stat()
	if _, ours := file.Compressed(); err != nil || !ours {
		return false
	}
	f.path, f.inode = f.copyPath(), inodeOf(info)
	return true
}

// makeCopies makes those that the last listing missed, and reports whether there is one more.
func (x *Index) makeCopies(ctx context.Context) (made bool) {
	select {
	case x.turn <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	all, again := x.wanted, time.Since(x.failed) >= copyAgain
	<-x.turn
	if !again {
		return false
	}
	for _, w := range all {
		err := w.make(ctx)
		if err != nil && ctx.Err() == nil && !errors.Is(err, os.ErrNotExist) {
			x.turn <- struct{}{}
			x.failed = time.Now()
			<-x.turn
			x.log.Warn("the audit trail cannot be searched whole: a compressed file cannot be copied", "file", w.from, "error", err)
		}
		made = made || err == nil
	}
	return made
}

func (w wanted) make(ctx context.Context) error {
	from, err := seekgzip.Open(w.from)
	if err != nil {
		return err
	}
	defer from.Close()
	size, err := from.Size()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(w.to), 0o700); err != nil {
		return err
	}
	to, err := os.CreateTemp(filepath.Dir(w.to), "*"+torn)
	if err != nil {
		return err
	}
	err = errors.Join(seekgzip.Write(to, io.NewSectionReader(from, 0, size), size, ctx.Err), to.Close())
	if err == nil {
		err = os.Rename(to.Name(), w.to)
	}
	if err != nil {
		_ = os.Remove(to.Name())
	}
	return err
}

// removeTorn removes what an end of the process left of a copy.
func (x *Index) removeTorn() {
	names, _ := filepath.Glob(filepath.Join(x.dir, "*"+torn)) // a name with a pattern in it keeps what it has
	for _, name := range names {
		_ = os.Remove(name)
	}
}
