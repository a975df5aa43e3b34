package archive

import "io"

// Begins reports whether r begins as a backup of any format does. A reader of a stream can give up early with it.
func Begins(r io.ReaderAt) bool {
	head := make([]byte, len(magic)-1)
	_, err := r.ReadAt(head, 0)
	return err == nil && string(head) == magic[:len(head)]
}
