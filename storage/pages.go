package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math"
	"slices"
)

// The form of a bolt file, in the byte order of the machine. Pages have the size that the meta pages name.
//
//	page      id 8 | flags 2 | count 2 | overflow 4: how many pages belong to it besides | elements | their keys and values
//	meta      magic 4 | version 4 | page size 4 | flags 4 | root 8 | sequence 8 | freelist 8 | pages 8 | transaction 8 | FNV-1a 8
//	branch    elements: position 4, from the element on | length of the key 4 | page 8
//	leaf      elements: flags 4 | position 4 | length of the key 4 | length of the value 4
//	freelist  the free pages, 8 bytes each; with a count of 65,535 their number comes first
//
// Pages 0 and 1 are the meta pages; transactions write them in turn. A bucket is a value: root 8 | sequence 8, and behind that, when
// the root is 0, a leaf of its own.
const (
	pageHead    = 16 // bytes; an element has as many, and so has the head of a bucket
	metaSize    = 64 // bytes
	boltMagic   = 0xed0cdaed
	boltVersion = 2

	branchPage   = 1
	leafPage     = 2
	freelistPage = 16
	bucketFlag   = 1 // of an element in a leaf

	noFreelist  = math.MaxUint64
	minPageSize = 1 << 10
	maxPageSize = 16 << 20
	maxDepth    = 64      // of a tree, whose branches have two children at least
	maxKey      = 1 << 15 // bytes
)

var native = binary.NativeEndian // immutable

// boltMeta is the content of a meta page.
type boltMeta struct {
	pageSize                    int64
	root, freelist, pages, txid uint64
	raw                         [metaSize]byte
}

func readMeta(r io.ReaderAt, at int64) (m boltMeta, err error) {
	if _, err := r.ReadAt(m.raw[:], at+pageHead); err != nil {
		return m, err
	}
	b := m.raw[:]
	m.pageSize, m.root, m.freelist, m.pages, m.txid = int64(native.Uint32(b[8:])), native.Uint64(b[16:]), native.Uint64(b[32:]), native.Uint64(b[40:]), native.Uint64(b[48:])
	if native.Uint32(b) != boltMagic || native.Uint32(b[4:]) != boltVersion || !m.fits() {
		return m, errors.New("its checksum does not fit")
	}
	if m.pageSize < minPageSize || m.pageSize > maxPageSize || m.pageSize&(m.pageSize-1) != 0 {
		return m, fmt.Errorf("it names pages of %d bytes", m.pageSize)
	}
	return m, nil
}

func (m *boltMeta) fits() bool {
	h := fnv.New64a()
	h.Write(m.raw[:56])
	return h.Sum64() == native.Uint64(m.raw[56:])
}

// isBefore reports whether a damaged meta page is surely that of the transaction before whole, so that nothing is lost with it.
// What is damaged may be just the transaction's number.
func (m boltMeta) isBefore(whole boltMeta) bool {
	fitsAs := func(txid uint64) bool {
		other := m
		native.PutUint64(other.raw[48:], txid)
		return other.fits()
	}
	return fitsAs(whole.txid-1) || m.txid+1 == whole.txid && !fitsAs(whole.txid+1)
}

// newestMeta returns the meta page that counts. bbolt takes the older one when the newer one is damaged, and so forgets the last
// transaction, which may be a vote or an entry that was acknowledged: that is an error here. No crash leaves such a page, since
// what counts of it lies in one sector.
func newestMeta(r io.ReaderAt) (boltMeta, error) {
	first, firstErr := readMeta(r, 0)
	second, secondErr := boltMeta{}, errors.New("it is not found")
	if firstErr == nil {
		second, secondErr = readMeta(r, first.pageSize)
	}
	for size := int64(minPageSize); firstErr != nil && secondErr != nil && size <= maxPageSize; size *= 2 {
		if second, secondErr = readMeta(r, size); secondErr == nil && second.pageSize != size {
			secondErr = fmt.Errorf("it names pages of %d bytes", second.pageSize)
		}
	}
	switch {
	case firstErr == nil && (secondErr == nil && first.txid > second.txid || secondErr != nil && second.isBefore(first)):
		return first, nil
	case secondErr == nil && (firstErr == nil || first.isBefore(second)):
		return second, nil
	case firstErr != nil:
		return boltMeta{}, damaged("meta page 0: %w", firstErr)
	default:
		return boltMeta{}, damaged("meta page 1: %w", secondErr)
	}
}

func damaged(format string, args ...any) error {
	return &CorruptError{Detail: fmt.Errorf(format, args...).Error()}
}

// boltFile is a bolt file that is read without bbolt.
type boltFile struct {
	io.ReaderAt
	boltMeta
	used  []bool // by page
	spare []byte // of the last leaf that was read, for the next page
}

// page is one page with those that belong to it, or the leaf within a bucket's value.
type page struct {
	name         string // for errors
	flags, count int
	size         int64
	head         []byte      // what was read at once
	rest         io.ReaderAt // for what is behind head; nil: nothing is
	at           int64       // where the page begins in rest
}

// openBolt reads the meta pages.
func openBolt(r io.ReaderAt, size int64) (*boltFile, error) {
	m, err := newestMeta(r)
	if err != nil {
		return nil, err
	}
	if m.pages < 3 || m.pages > uint64(size/m.pageSize) {
		return nil, damaged("it has %d pages, and the file has room for %d", m.pages, size/m.pageSize)
	}
	f := &boltFile{ReaderAt: r, boltMeta: m, used: make([]bool, m.pages)}
	f.used[0], f.used[1] = true, true
	return f, nil
}

// page reads the page with that id, which nothing else may use.
func (f *boltFile) page(id uint64) (*page, error) {
	p := &page{name: fmt.Sprintf("page %d", id), head: f.spare, rest: f}
	if f.spare = nil; p.head == nil {
		p.head = make([]byte, f.pageSize)
	}
	if id >= f.pages {
		return nil, damaged("%s: there is none", p.name)
	}
	p.at = int64(id) * f.pageSize
	if _, err := f.ReadAt(p.head, p.at); err != nil {
		return nil, damaged("%s: %w", p.name, err)
	}
	p.flags, p.count = int(native.Uint16(p.head[8:])), int(native.Uint16(p.head[10:]))
	overflow := uint64(native.Uint32(p.head[12:]))
	switch {
	case native.Uint64(p.head) != id:
		return nil, damaged("%s: it says that it is page %d", p.name, native.Uint64(p.head))
	case overflow >= f.pages-id:
		return nil, damaged("%s: it is longer than the file", p.name)
	}
	for i := id; i <= id+overflow; i++ {
		if f.used[i] {
			return nil, damaged("%s: page %d is used twice", p.name, i)
		}
		f.used[i] = true
	}
	p.size = int64(overflow+1) * f.pageSize
	return p, nil
}

// bytes returns n bytes of a page.
func (p *page) bytes(at, n int64) ([]byte, error) {
	if at+n <= int64(len(p.head)) {
		return p.head[at : at+n : at+n], nil
	}
	return p.read(nil, at, n)
}

// read copies n bytes of a page, into the memory of b if they fit.
func (p *page) read(b []byte, at, n int64) ([]byte, error) {
	if at+n > p.size {
		return nil, damaged("%s: an element ends behind it", p.name)
	}
	if at+n <= int64(len(p.head)) {
		return append(b[:0], p.head[at:at+n]...), nil
	}
	b = slices.Grow(b[:0], int(n))[:n]
	if _, err := p.rest.ReadAt(b, p.at+at); err != nil {
		return nil, damaged("%s: %w", p.name, err)
	}
	return b, nil
}

// element is one item in a page. Its value is read on demand, because log entries are large.
type element struct {
	key   []byte
	child uint64 // of a branch
	flags uint32 // of a leaf
	in    *page
	at, n int64 // of the value in a leaf
}

func (e element) value() ([]byte, error) { return e.in.bytes(e.at, e.n) }

// elements calls do for each element of a branch or leaf, in order. bbolt writes keys and values without gaps, so a count or
// length that is not what was written shows. Keys are from low on and below high; nil: no bound.
func (p *page) elements(low, high []byte, do func(element) error) error {
	end := int64(pageHead) * int64(1+p.count)
	for i := range p.count {
		at := int64(pageHead) * int64(1+i)
		b, err := p.bytes(at, pageHead)
		if err != nil {
			return err
		}
		e, pos, length := element{in: p}, native.Uint32(b), native.Uint32(b[4:])
		if p.flags == branchPage {
			e.child = native.Uint64(b[8:])
		} else {
			e.flags, pos, length, e.n = pos, length, native.Uint32(b[8:]), int64(native.Uint32(b[12:]))
		}
		if at+int64(pos) != end || length == 0 || length > maxKey {
			return damaged("%s: element %d is not where it was written", p.name, i)
		}
		if e.key, err = p.bytes(end, int64(length)); err != nil {
			return err
		}
		if order := bytes.Compare(e.key, low); order < 0 || order == 0 && i > 0 || high != nil && bytes.Compare(e.key, high) >= 0 {
			return damaged("%s: the key of element %d is out of order", p.name, i)
		}
		e.at = end + int64(length)
		if end = e.at + e.n; end > p.size {
			return damaged("%s: element %d ends behind it", p.name, i)
		}
		if err := do(e); err != nil {
			return err
		}
		low = e.key
	}
	if p.rest == nil && end != p.size || p.rest != nil && (end-1)/int64(len(p.head)) != p.size/int64(len(p.head))-1 {
		return damaged("%s: its elements do not fill it", p.name)
	}
	return nil
}

// tree calls do for each element in the leaves under a page, in order. An element is good until do returns.
func (f *boltFile) tree(id uint64, low, high []byte, depth int, do func(element) error) error {
	p, err := f.page(id)
	switch {
	case err != nil:
		return err
	case p.count == 0 || depth > maxDepth || p.flags != branchPage && p.flags != leafPage:
		return damaged("%s: it is no page of a tree", p.name)
	case p.flags == leafPage:
		defer func() { f.spare = p.head }()
		return p.elements(low, high, do)
	}
	var children []element
	if err := p.elements(low, high, func(e element) error { children = append(children, e); return nil }); err != nil {
		return err
	}
	for i, e := range children {
		next := high
		if i+1 < len(children) {
			next = children[i+1].key
		}
		if err := f.tree(e.child, e.key, next, depth+1, do); err != nil {
			return err
		}
	}
	return nil
}

// bucket calls do for each element of the bucket that e is.
func (f *boltFile) bucket(e element, do func(element) error) error {
	if e.flags != bucketFlag || e.n < pageHead {
		return damaged("%s: %q is no bucket", e.in.name, e.key)
	}
	v, err := e.value()
	if err != nil {
		return err
	}
	if root := native.Uint64(v); root != 0 {
		return f.tree(root, nil, nil, 0, do)
	}
	if v = v[pageHead:]; len(v) < pageHead {
		return damaged("%s: bucket %q is cut off", e.in.name, e.key)
	}
	p := &page{name: fmt.Sprintf("bucket %q", e.key), head: v, size: int64(len(v)), flags: int(native.Uint16(v[8:])), count: int(native.Uint16(v[10:]))}
	if p.flags != leafPage {
		return damaged("%s: it is no leaf", p.name)
	}
	return p.elements(nil, nil, do)
}

// buckets calls do for each bucket of the file.
func (f *boltFile) buckets(do func(element) error) error {
	p, err := f.page(f.root)
	if err != nil {
		return err
	}
	// A file that has just been made has no bucket yet, and nothing in this page; all others have.
	if p.flags != leafPage || p.count == 0 && native.Uint64(p.head[pageHead:]) != 0 {
		return damaged("%s: it is not the list of buckets", p.name)
	}
	return p.elements(nil, nil, do)
}

// checkFreelist checks the list of free pages, if the file has one, once all that are used are known.
func (f *boltFile) checkFreelist() error {
	if f.freelist == noFreelist {
		return nil
	}
	p, err := f.page(f.freelist)
	if err != nil {
		return err
	}
	at, count := int64(pageHead), uint64(p.count)
	if count == math.MaxUint16 {
		b, err := p.bytes(at, 8)
		if err != nil {
			return err
		}
		at, count = at+8, native.Uint64(b)
	}
	if p.flags != freelistPage || count > f.pages {
		return damaged("%s: it is no list of free pages", p.name)
	}
	b, err := p.bytes(at, 8*int64(count))
	if err != nil {
		return err
	}
	for ; len(b) > 0; b = b[8:] {
		id := native.Uint64(b)
		if id >= f.pages || f.used[id] {
			return damaged("%s: page %d is not free", p.name, id)
		}
		f.used[id] = true
	}
	for id, known := range f.used {
		if !known {
			return damaged("%s: page %d is neither used nor free", p.name, id)
		}
	}
	return nil
}
