package storage

import (
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
)

// span is a run of indexes without a gap; the zero span is empty.
type span struct{ from, to uint64 }

func (s *span) contains(i uint64) bool { return s.from != 0 && s.from <= i && i <= s.to }

// stored notes that entry i is durable: the span is the run that ends at the last entry.
func (s *span) stored(i uint64) {
	if s.from == 0 || i > s.to+1 {
		s.from = i
	}
	s.to = max(s.to, i)
}

// deleted notes, before it happens, that from..to goes.
func (s *span) deleted(from, to uint64) {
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

// scan checks the bolt file at path, read-only, and returns the runs of entries in it, ascending; none when there is no file. It
// comes before bbolt opens the file: that trusts what it reads, and walks the pages in goroutines of its own, where a damaged one
// ends the process. What scan passes bbolt can walk. entry, if not nil, is given each entry and may refuse it.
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
	err = f.buckets(func(b element) error {
		names = append(names, string(b.key))
		return f.bucket(b, func(e element) (err error) {
			switch {
			case e.flags != 0:
				return damaged("%s: %q is no value", e.in.name, e.key)
			case string(b.key) == "conf":
				value, err := e.value()
				if err == nil {
					_, err = openValue(e.key, value)
				}
				return err
			case len(e.key) != 8:
				return damaged("%s: a key that is no index", e.in.name)
			}
			index := binary.BigEndian.Uint64(e.key)
			if found, err = extend(found, index); err != nil || entry == nil {
				return err
			}
			return entry(index, e)
		})
	})
	if err == nil && len(names) > 0 && !slices.Equal(names, []string{"conf", "logs"}) { // made by one transaction
		err = damaged("it has the buckets %q", names)
	}
	if err == nil {
		err = f.checkFreelist()
	}
	return found, err
}

func extend(found []span, i uint64) ([]span, error) {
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
