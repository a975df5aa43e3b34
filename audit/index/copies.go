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

// A search needs random access, but a file can only be read sequentially if another program, such as logrotate(8), has
// compressed it. The index therefore keeps a seekable compressed copy next to the file's index. Index.lock is not held
// while the copy is made. Until the copy exists, searches skip the file and set Page.Partial.

const (
	tempSuffix = ".tmp" // suffix of an incomplete copy
	// A failed copy is retried only after this delay, because each attempt may read all of a large file.
	copyRetryDelay = time.Minute
)

// copyJob holds the path of a compressed audit file, and the path at which to make its seekable copy.
type copyJob struct{ from, to string }

func (f *logFile) copyPath() string {
	return strings.TrimSuffix(f.indexPath, indexSuffix) + chain.Compressed
}

// useCopy switches f to its seekable copy and reports whether the copy exists.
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

// makeCopies makes the seekable copies in x.pendingCopies, and reports whether it made any.
func (x *Index) makeCopies(ctx context.Context) (made bool) {
	select {
	case x.lock <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	all, again := x.pendingCopies, time.Since(x.copyFailedAt) >= copyRetryDelay
	<-x.lock
	if !again {
		return false
	}
	for _, w := range all {
		err := w.make(ctx)
		if err != nil && ctx.Err() == nil && !errors.Is(err, os.ErrNotExist) {
			x.lock <- struct{}{}
			x.copyFailedAt = time.Now()
			<-x.lock
			x.log.Warn("audit searches are incomplete: a compressed file cannot be copied",
				"file", w.from, "error", err)
		}
		made = made || err == nil
	}
	return made
}

func (w copyJob) make(ctx context.Context) error {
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
	to, err := os.CreateTemp(filepath.Dir(w.to), "*"+tempSuffix)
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

// removePartialCopies removes the incomplete copies left behind when the process exited.
func (x *Index) removePartialCopies() {
	// Glob fails only if x.dir has characters that make the pattern invalid. Nothing is removed then.
	names, _ := filepath.Glob(filepath.Join(x.dir, "*"+tempSuffix))
	for _, name := range names {
		_ = os.Remove(name)
	}
}
