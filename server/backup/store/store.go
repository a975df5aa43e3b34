// Package store keeps backup files in a directory or an S3 bucket.
//
// A file is stored completely or not at all, even if the process is killed while writing, and no file is ever replaced.
// In a directory, a file becomes visible only after it has been read back. In a bucket, it becomes visible first and is
// deleted if it cannot be read back. If the process is killed in between, the file stays unverified.
package store

import (
	"context"
	"io"
)

// Store is a location that holds backups. Its errors wrap fs.ErrNotExist, fs.ErrExist or fs.ErrPermission where these
// apply.
type Store interface {
	// Put writes a file and then calls check on it. The file is not kept if check fails.
	Put(ctx context.Context, name string, write func(io.Writer) error, check func(io.ReaderAt, int64) error) error
	// List returns the files, sorted by name.
	List(ctx context.Context) ([]File, error)
	Open(ctx context.Context, name string) (Content, error)
	// Remove removes a file from the listing. A versioned bucket keeps the file's versions.
	Remove(ctx context.Context, name string) error
	// Purge removes a file with all its versions, even if List does not show the file. If any version remains, the
	// error wraps ErrVersionRemains. It never wraps fs.ErrPermission for a file that is locked.
	Purge(ctx context.Context, name string) error
	// Hidden returns the names of the files that are missing from List but still have a version in the store.
	Hidden(ctx context.Context) ([]string, error)
	// Sweep removes the leftovers of unfinished Put calls for the names that the filter function accepts. No Put of
	// such a name may be in progress.
	Sweep(ctx context.Context, mine func(name string) bool) error
}

// File describes a file in a Store.
type File struct {
	Name string
	Size int64
}

// Content is an open file of a Store.
type Content interface {
	io.ReaderAt
	io.Closer
	Size() int64
}
