package archive

import "io"

// HasMagic reports whether r begins like a backup of any format version. It lets the reader of a stream give up early.
func HasMagic(r io.ReaderAt) bool {
	head := make([]byte, len(magic)-1)
	_, err := r.ReadAt(head, 0)
	return err == nil && string(head) == magic[:len(head)]
}
