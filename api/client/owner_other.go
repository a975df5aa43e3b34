//go:build !unix

package client

import "io/fs"

// ownerOf returns 0, because files have no numeric owners here.
func ownerOf(fs.FileInfo) uint32 { return 0 }
