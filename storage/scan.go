package storage

import (
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
)

// span is a contiguous range of log indexes. The zero span is empty.
type span struct{ from, to uint64 }

func (s *span) contains(i uint64) bool { return s.from != 0 && s.from <= i && i <= s.to }

// noteStored records that entry i is durable. The span remains the contiguous range that ends at the last entry.
func (s *span) noteStored(i uint64) {
	if s.from == 0 || i > s.to+1 {
		s.from = i
	}
	s.to = max(s.to, i)
}

// noteDeleted removes from..to from the span. It is called before the entries are deleted.
func (s *span) noteDeleted(from, to uint64) {
	switch {
	case s.from == 0 || to < s.from || from > s.to:
	case to >= s.to && from > s.from:
		s.to = from - 1
	case to >= s.to:
		*s = span{}
	default:
		s.from = to + 1
	}
}

// scan checks the bolt file at path without modifying it, and returns the contiguous ranges of entries in ascending
// order. It returns no ranges if the file does not exist. The optional callback is called for each entry, and may
// reject that entry.
//
// scan must run before bbolt opens the file. bbolt trusts the file and walks its pages in its own goroutines, where a
// damaged page would crash the process. bbolt can safely walk any file that scan accepts.
func scan(path string, entry func(index uint64, e element) error) (found []span, err error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil || info.Size() == 0 {
		return nil, err
	}
	return scanPages(file, info.Size(), entry)
}

func scanPages(r io.ReaderAt, size int64, entry func(index uint64, e element) error) (found []span, err error) {
	f, err := openBolt(r, size)
	if err != nil {
		return nil, err
	}
	var names []string
	err = f.forEachBucket(func(b element) error {
		names = append(names, string(b.key))
		return f.walkBucket(b, func(e element) (err error) {
			switch {
			case e.flags != 0:
				return corruptf("%s: %q is not a value", e.page.name, e.key)
			case string(b.key) == "conf":
				value, err := e.value()
				if err == nil {
					_, err = verifyValue(e.key, value)
				}
				return err
			case len(e.key) != 8:
				return corruptf("%s: a key is not a valid log index", e.page.name)
			}
			index := binary.BigEndian.Uint64(e.key)
			if found, err = extendSpans(found, index); err != nil || entry == nil {
				return err
			}
			return entry(index, e)
		})
	})
	// Both buckets are created in one transaction.
	if err == nil && len(names) > 0 && !slices.Equal(names, []string{"conf", "logs"}) {
		err = corruptf("it has an unexpected set of buckets: %q", names)
	}
	if err == nil {
		err = f.checkFreelist()
	}
	return found, err
}

func extendSpans(found []span, i uint64) ([]span, error) {
	n := len(found)
	switch {
	case i == 0 || n > 0 && i <= found[n-1].to:
		return nil, &CorruptError{Index: i, Detail: "it is out of order"}
	case n > 0 && i == found[n-1].to+1:
		found[n-1].to = i
		return found, nil
	default:
		return append(found, span{from: i, to: i}), nil
	}
}
