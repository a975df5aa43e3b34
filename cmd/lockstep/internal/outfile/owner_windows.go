package outfile

import "io/fs"

// Windows has no numbers for owners. os.Geteuid returns -1 there too.
func ownerOf(fs.FileInfo) (user, group int) { return -1, -1 }

func sameDevice(_, _ fs.FileInfo) bool { return true }

func hasHardLinks(fs.FileInfo) bool { return false }
