// Package store is where backups are kept.
//
// It promises that a file is there completely or not at all, also when the process is killed while it writes, and that no file is replaced.
// In a directory a file appears after it was read back. In a bucket it appears before that, and is deleted if it cannot be read; after a
// kill in between it stays, unread.
package store

import (
	"context"
	"io"
)

// Place is where backups are kept. Its errors wrap fs.ErrNotExist, fs.ErrExist and fs.ErrPermission where that is what is wrong.
type Place interface {
	// Put writes a file. What check finds damaged does not stay.
	Put(ctx context.Context, name string, write func(io.Writer) error, check func(io.ReaderAt, int64) error) error
	// List returns what is there, in the order of the names.
	List(ctx context.Context) ([]File, error)
	Open(ctx context.Context, name string) (Content, error)
	// Remove takes a file out of sight. A versioned bucket keeps its versions.
	Remove(ctx context.Context, name string) error
	// Purge removes a file, hidden or not, with all its versions. If one stays, the error wraps ErrKept.
	Purge(ctx context.Context, name string) error
	// Hidden returns the names of files that List does not show, although the place still has a version of them.
	Hidden(ctx context.Context) ([]string, error)
	// Sweep removes what is left of files that Put did not finish, of those whose names are mine. None of them may be under way.
	Sweep(ctx context.Context, mine func(name string) bool) error
}

// File is one that is in a place.
type File struct {
	Name string
	Size int64
}

// Content is a file that is being read.
type Content interface {
	io.ReaderAt
	io.Closer
	Size() int64
}
