package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// openSnapshot opens a backup from a file, a pipe or a bucket. For a directory or a bucket prefix, it opens the newest
// scheduled backup. Call it before reading shares or confirmations, because the backup may consume standard input.
func (a commands) openSnapshot(ctx context.Context, at string, verify bool) (
	f *archive.File, s *backupSummary, closeFile func() error, err error,
) {
	c, file, err := a.findSnapshot(ctx, at)
	if err != nil {
		return nil, nil, nil, adviseCopy(err, at)
	}
	f, s, err = readSnapshot(c, c.Size(), file, verify)
	if verify && file != at && !errors.Is(err, archive.ErrLater) && (err != nil || !f.Manifest.IsLater()) {
		others := a.describeOtherBackups(ctx, at, file, err == nil)
		if fmt.Fprint(a.Err, others); err == nil {
			s.otherBackups = others
		}
	}
	if err != nil {
		return nil, nil, nil, errors.Join(err, c.Close())
	}
	return f, s, c.Close, nil
}

// adviseCopy adds advice to the error for a path that only the node's user may read.
func adviseCopy(err error, at string) error {
	_, local := errors.AsType[*fs.PathError](err)
	if !local || !errors.Is(err, fs.ErrPermission) || os.Geteuid() <= 0 { // Neither root nor Windows needs sudo.
		return err
	}

	// cp keeps the private modes. The name is new, because cp would put a directory inside an older copy.
	name := time.Now().Format("copy-20060102-150405")
	return fmt.Errorf(`%w: sudo would not find your profile, so make a private copy: "sudo cp -RH %s %s && sudo `+
		`chown -R %d %[3]s". Repeat this command with %[3]s, then delete the copy. To copy only one backup, or `+
		"from NFS, see docs/operations/backups.md", err, text.ShellWord(at), name, os.Geteuid())
}

// openToUpload opens and verifies a backup for a restore or a merge. These read its seal configuration, so they refuse
// a later level before anybody types a key share.
func (a commands) openToUpload(ctx context.Context, at string) (*archive.File, *backupSummary, func() error, error) {
	f, s, closeFile, err := a.openSnapshot(ctx, at, true)
	if err != nil {
		return nil, nil, nil, err
	}
	if err := f.Manifest.CheckLevel(); err != nil {
		return nil, nil, nil, errors.Join(fmt.Errorf("%s: %w on this machine", s.File, err), closeFile())
	}
	return f, s, closeFile, nil
}

// findSnapshot opens the backup at a location that the user gave: a file, a directory, a pipe or a bucket URL. It
// returns the backup's content and full name.
func (a commands) findSnapshot(ctx context.Context, at string) (c store.Content, file string, err error) {
	bucket, err := store.IsBucket(at)
	if err != nil {
		return nil, "", cli.AsUsageError(err)
	}
	if bucket {
		return a.findInBucket(ctx, at)
	}
	info, err := os.Stat(at)
	switch {
	case at == "-", err == nil && refersToStream(at, a.In) &&
		(!info.Mode().IsRegular() || strings.HasPrefix(at, "/dev/")):
		c, err = a.readStandardInput()
	case err != nil && isPreviousState(at):
		c, err = a.fetchPreviousState(ctx, at)
	case errors.Is(err, fs.ErrNotExist) && filepath.Base(at) == previousDirName:
		err = fmt.Errorf("%w: specify a file listed by 'lockstep operator destruction status'", err)
	case err != nil:
	case info.IsDir():
		return a.openNewest(ctx, at)
	case info.Mode().IsRegular():
		c, err = a.openFile(ctx, at)
	default:
		var pipe *os.File
		if pipe, err = os.Open(at); err == nil {
			defer pipe.Close()
			c, err = readPipe(pipe, at)
		}
	}
	return c, at, err
}

// findInBucket opens a backup by its bucket URL. A URL that ends in a backup's file suffix names one object. Any
// other URL is treated as a prefix, and the newest scheduled backup under it is opened. If there is no such backup,
// the URL is tried as an object after all.
func (a commands) findInBucket(ctx context.Context, at string) (c store.Content, file string, err error) {
	_, name := store.Split(at)
	if strings.HasSuffix(name, archive.Suffix) {
		c, err = a.openFile(ctx, at)
		return c, at, err
	}
	c, file, err = a.openNewest(ctx, at)
	if name != "" && errors.Is(err, errNoScheduledBackup) {
		if c, err := a.openFile(ctx, at); err == nil {
			return c, at, nil
		}
	}
	return c, file, err
}

// storeAt returns the store for a path or a bucket.
func (a commands) storeAt(at string) (store.Store, error) {
	if strings.HasPrefix(at, store.Scheme) {
		a.WarnOfAWSProfile("S3")
	}
	return store.At(at, a.Env)
}

func (a commands) openFile(ctx context.Context, file string) (store.Content, error) {
	at, name := store.Split(file)
	p, err := a.storeAt(at)
	if err != nil {
		return nil, err
	}
	return p.Open(ctx, name)
}

func (a commands) openNewest(ctx context.Context, at string) (c store.Content, file string, err error) {
	p, err := a.storeAt(at)
	if err != nil {
		return nil, "", err
	}
	files, err := p.List(ctx)
	if err != nil {
		return nil, "", err
	}
	name, notes, err := newestBackupIn(ctx, p, at, files, time.Now())
	if err != nil {
		return nil, "", err
	}
	for _, note := range notes {
		// Scripts expect silence on standard error when all is well.
		if isTerminal(a.Progress()) || strings.HasPrefix(note, revertWarning) {
			fmt.Fprintln(a.Err, note)
		}
	}
	a.sayNewerBackups(ctx, p, at, files, name)
	c, err = p.Open(ctx, name.String())
	return c, store.Join(at, name.String()), err
}

// saveBackup writes a verified backup of the cluster to a file, a pipe or a bucket. It never overwrites an existing
// backup.
func (a commands) saveBackup(ctx context.Context, c *client.Client, to string) (s *backupSummary, err error) {
	write := func(w io.Writer) error { return c.SaveSnapshot(ctx, w) }
	check := func(r io.ReaderAt, size int64) (err error) {
		_, s, err = readSnapshot(r, size, to, true)
		if err != nil && !errors.Is(err, archive.ErrLater) {
			err = fmt.Errorf("the saved backup is damaged; save again: %w", err)
		}
		return err
	}
	pipe, done, err := a.openPipe(to)
	if err != nil {
		return nil, err
	}
	if pipe != nil {
		err = errors.Join(writePipe(pipe, write, check), done())
		return s, err
	}
	p, name, err := a.storeFor(ctx, to)
	if err != nil {
		return nil, err
	}
	if err = p.Put(ctx, name, write, check); errors.Is(err, fs.ErrExist) {
		err = fmt.Errorf("%s exists, and backups are never overwritten: choose another name", to)
	}
	return s, err
}

// storeFor returns the store for a new backup, and the backup's name in that store.
func (a commands) storeFor(ctx context.Context, file string) (p store.Store, name string, err error) {
	bucket, err := store.IsBucket(file)
	if err != nil {
		return nil, "", cli.AsUsageError(err)
	}
	if file == "" {
		return nil, "", errors.New("FILE is empty: specify a file name, such as manual.backup")
	}
	at, name := store.Split(file)
	info, err := os.Stat(file)
	folder := name == "" || strings.HasSuffix(file, "/") || err == nil && info.IsDir()
	if bucket && !folder && !strings.HasSuffix(name, archive.Suffix) {
		// Refuse a name that is also the prefix of other objects in the bucket. The commands that read a backup would
		// take such a URL to mean the newest backup under the prefix, and not the object saved here.
		if p, err := a.storeAt(file); err == nil {
			files, _ := p.List(ctx) // If the store refuses access, Put reports the error.
			folder = len(files) > 0
		}
	}
	if folder {
		return nil, "", fmt.Errorf("%s is not a file name: specify one, such as %s",
			file, store.Join(file, "manual.backup"))
	}
	p, err = a.storeAt(at)
	return p, name, err
}
