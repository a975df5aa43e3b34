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

// This is the layout of a bolt file, in the byte order of the machine. The number after each field is its size in
// bytes. The meta pages give the page size.
//
//	page      id 8 | flags 2 | count 2 | overflow 4: number of additional pages | elements | their keys and values
//	meta      magic 4 | version 4 | page size 4 | flags 4 | root 8 | sequence 8 | freelist 8 | pages 8 | transaction 8 | FNV-1a 8
//	branch    elements: position 4, relative to the element | length of the key 4 | page 8
//	leaf      elements: flags 4 | position 4 | length of the key 4 | length of the value 4
//	freelist  the free pages, 8 bytes each; if count is 65,535, the real count comes first
//
// Pages 0 and 1 are the meta pages, and transactions write them alternately. A bucket is stored as a value: root 8 |
// sequence 8. If root is 0, an inline leaf follows.
const (
	pageHeaderSize = 16 // size of a page header, and also of an element and of a bucket header
	metaSize       = 64 // bytes
	boltMagic      = 0xed0cdaed
	boltVersion    = 2

	branchPage   = 1
	leafPage     = 2
	freelistPage = 16
	bucketFlag   = 1 // flag of a leaf element

	noFreelist  = math.MaxUint64
	minPageSize = 1 << 10
	maxPageSize = 16 << 20
	maxDepth    = 64      // maximum depth of a tree, given that every branch has at least two children
	maxKeySize  = 1 << 15 // bytes
)

var nativeEndian = binary.NativeEndian // immutable

// boltMeta is the content of a meta page.
type boltMeta struct {
	pageSize                    int64
	root, freelist, pages, txid uint64
	raw                         [metaSize]byte
}

func readMeta(r io.ReaderAt, at int64) (m boltMeta, err error) {
	if _, err := r.ReadAt(m.raw[:], at+pageHeaderSize); err != nil {
		return m, err
	}
	b := m.raw[:]
	m.pageSize, m.root, m.freelist, m.pages, m.txid = int64(nativeEndian.Uint32(b[8:])), nativeEndian.Uint64(b[16:]),
		nativeEndian.Uint64(b[32:]), nativeEndian.Uint64(b[40:]), nativeEndian.Uint64(b[48:])
	if nativeEndian.Uint32(b) != boltMagic || nativeEndian.Uint32(b[4:]) != boltVersion || !m.checksumOK() {
		return m, errors.New("its checksum does not match")
	}
	if m.pageSize < minPageSize || m.pageSize > maxPageSize || m.pageSize&(m.pageSize-1) != 0 {
		return m, fmt.Errorf("it specifies an invalid page size of %d bytes", m.pageSize)
	}
	return m, nil
}

func (m *boltMeta) checksumOK() bool {
	h := fnv.New64a()
	h.Write(m.raw[:56])
	return h.Sum64() == nativeEndian.Uint64(m.raw[56:])
}

// isBefore reports whether the damaged meta page m is certainly one transaction older than the intact meta page. If so,
// ignoring m loses no data. The damage may be in m's transaction number, so isBefore also tests which number would make
// m's checksum match.
func (m boltMeta) isBefore(intact boltMeta) bool {
	fitsAs := func(txid uint64) bool {
		other := m
		nativeEndian.PutUint64(other.raw[48:], txid)
		return other.checksumOK()
	}
	return fitsAs(intact.txid-1) || m.txid+1 == intact.txid && !fitsAs(intact.txid+1)
}

// newestMeta returns the meta page of the latest transaction. If the newer page is damaged, bbolt falls back to the
// older page and so forgets the last transaction, which may be an acknowledged vote or entry. newestMeta returns an
// error instead. A crash cannot cause such damage, because the fields of a meta page lie in one disk sector, which is
// written atomically.
func newestMeta(r io.ReaderAt) (boltMeta, error) {
	first, firstErr := readMeta(r, 0)
	second, secondErr := boltMeta{}, errors.New("it is not found")
	if firstErr == nil {
		second, secondErr = readMeta(r, first.pageSize)
	}
	for size := int64(minPageSize); firstErr != nil && secondErr != nil && size <= maxPageSize; size *= 2 {
		if second, secondErr = readMeta(r, size); secondErr == nil && second.pageSize != size {
			secondErr = fmt.Errorf("it specifies an unexpected page size of %d bytes", second.pageSize)
		}
	}
	switch {
	case firstErr == nil && (secondErr == nil && first.txid > second.txid || secondErr != nil && second.isBefore(first)):
		return first, nil
	case secondErr == nil && (firstErr == nil || first.isBefore(second)):
		return second, nil
	case firstErr != nil:
		return boltMeta{}, corruptf("meta page 0: %w", firstErr)
	default:
		return boltMeta{}, corruptf("meta page 1: %w", secondErr)
	}
}

func corruptf(format string, args ...any) error {
	return &CorruptError{Detail: fmt.Errorf(format, args...).Error()}
}

// boltFile reads a bolt file directly, without bbolt.
type boltFile struct {
	io.ReaderAt
	boltMeta
	used     []bool // indexed by page id
	spareBuf []byte // buffer of the last leaf that was read, reused for the next page
}

// page is one page with its overflow pages, or the inline leaf in a bucket's value.
type page struct {
	name         string // name for error messages
	flags, count int
	size         int64
	head         []byte      // the part of the page that was read up front
	rest         io.ReaderAt // source of the bytes after head; nil if there are none
	at           int64       // offset of the page in rest
}

// openBolt reads the meta pages and returns a boltFile for r.
func openBolt(r io.ReaderAt, size int64) (*boltFile, error) {
	m, err := newestMeta(r)
	if err != nil {
		return nil, err
	}
	if m.pages < 3 || m.pages > uint64(size/m.pageSize) {
		return nil, corruptf("its page count of %d is invalid (the file has room for %d)", m.pages, size/m.pageSize)
	}
	f := &boltFile{ReaderAt: r, boltMeta: m, used: make([]bool, m.pages)}
	f.used[0], f.used[1] = true, true
	return f, nil
}

// page reads the page with the given id and marks it as used. It is an error if the page is already in use.
func (f *boltFile) page(id uint64) (*page, error) {
	p := &page{name: fmt.Sprintf("page %d", id), head: f.spareBuf, rest: f}
	if f.spareBuf = nil; p.head == nil {
		p.head = make([]byte, f.pageSize)
	}
	if id >= f.pages {
		return nil, corruptf("%s: the page does not exist", p.name)
	}
	p.at = int64(id) * f.pageSize
	if _, err := f.ReadAt(p.head, p.at); err != nil {
		return nil, corruptf("%s: %w", p.name, err)
	}
	p.flags, p.count = int(nativeEndian.Uint16(p.head[8:])), int(nativeEndian.Uint16(p.head[10:]))
	overflow := uint64(nativeEndian.Uint32(p.head[12:]))
	switch {
	case nativeEndian.Uint64(p.head) != id:
		return nil, corruptf("%s: its header has the wrong page number, %d", p.name, nativeEndian.Uint64(p.head))
	case overflow >= f.pages-id:
		return nil, corruptf("%s: it is longer than the file", p.name)
	}
	for i := id; i <= id+overflow; i++ {
		if f.used[i] {
			return nil, corruptf("%s: page %d is used twice", p.name, i)
		}
		f.used[i] = true
	}
	p.size = int64(overflow+1) * f.pageSize
	return p, nil
}

// bytes returns n bytes of the page, starting at the given offset.
func (p *page) bytes(at, n int64) ([]byte, error) {
	if at+n <= int64(len(p.head)) {
		return p.head[at : at+n : at+n], nil
	}
	return p.read(nil, at, n)
}

// read copies n bytes of the page, reusing b if it is large enough.
func (p *page) read(b []byte, at, n int64) ([]byte, error) {
	if at+n > p.size {
		return nil, corruptf("%s: an element extends past the end of the page", p.name)
	}
	if at+n <= int64(len(p.head)) {
		return append(b[:0], p.head[at:at+n]...), nil
	}
	b = slices.Grow(b[:0], int(n))[:n]
	if _, err := p.rest.ReadAt(b, p.at+at); err != nil {
		return nil, corruptf("%s: %w", p.name, err)
	}
	return b, nil
}

// element is one item in a page. Its value is read on demand, because log entries are large.
type element struct {
	key   []byte
	child uint64 // child page, in a branch
	flags uint32 // flags, in a leaf
	page  *page
	at, n int64 // offset and length of the value, in a leaf
}

func (e element) value() ([]byte, error) { return e.page.bytes(e.at, e.n) }

// forEachElement calls the function do for each element of a branch or leaf, in order. It checks that the keys and
// values follow each other without gaps, as bbolt writes them, which detects a corrupt count or length. Keys must lie
// in the range [low, high). A nil bound is ignored.
func (p *page) forEachElement(low, high []byte, do func(element) error) error {
	end := int64(pageHeaderSize) * int64(1+p.count)
	for i := range p.count {
		at := int64(pageHeaderSize) * int64(1+i)
		b, err := p.bytes(at, pageHeaderSize)
		if err != nil {
			return err
		}
		e, pos, length := element{page: p}, nativeEndian.Uint32(b), nativeEndian.Uint32(b[4:])
		if p.flags == branchPage {
			e.child = nativeEndian.Uint64(b[8:])
		} else {
			e.flags, pos, length, e.n = pos, length, nativeEndian.Uint32(b[8:]), int64(nativeEndian.Uint32(b[12:]))
		}
		if at+int64(pos) != end || length == 0 || length > maxKeySize {
			return corruptf("%s: element %d is not where it was written", p.name, i)
		}
		if e.key, err = p.bytes(end, int64(length)); err != nil {
			return err
		}
		if order := bytes.Compare(e.key, low); order < 0 || order == 0 && i > 0 || high != nil && bytes.Compare(e.key, high) >= 0 {
			return corruptf("%s: the key of element %d is out of order", p.name, i)
		}
		e.at = end + int64(length)
		if end = e.at + e.n; end > p.size {
			return corruptf("%s: element %d extends past the end of the page", p.name, i)
		}
		if err := do(e); err != nil {
			return err
		}
		low = e.key
	}
	if p.rest == nil && end != p.size || p.rest != nil && (end-1)/int64(len(p.head)) != p.size/int64(len(p.head))-1 {
		return corruptf("%s: its elements do not fill it", p.name)
	}
	return nil
}

// walkTree calls the function do for each element in the leaves under a page, in order. An element is valid only during
// that call.
func (f *boltFile) walkTree(id uint64, low, high []byte, depth int, do func(element) error) error {
	p, err := f.page(id)
	switch {
	case err != nil:
		return err
	case p.count == 0 || depth > maxDepth || p.flags != branchPage && p.flags != leafPage:
		return corruptf("%s: it is not a tree page", p.name)
	case p.flags == leafPage:
		defer func() { f.spareBuf = p.head }()
		return p.forEachElement(low, high, do)
	}
	var children []element
	if err := p.forEachElement(low, high, func(e element) error {
		children = append(children, e)
		return nil
	}); err != nil {
		return err
	}
	for i, e := range children {
		next := high
		if i+1 < len(children) {
			next = children[i+1].key
		}
		if err := f.walkTree(e.child, e.key, next, depth+1, do); err != nil {
			return err
		}
	}
	return nil
}

// walkBucket calls the function do for each element in the bucket e.
func (f *boltFile) walkBucket(e element, do func(element) error) error {
	if e.flags != bucketFlag || e.n < pageHeaderSize {
		return corruptf("%s: %q is not a bucket", e.page.name, e.key)
	}
	v, err := e.value()
	if err != nil {
		return err
	}
	if root := nativeEndian.Uint64(v); root != 0 {
		return f.walkTree(root, nil, nil, 0, do)
	}
	if v = v[pageHeaderSize:]; len(v) < pageHeaderSize {
		return corruptf("%s: bucket %q is truncated", e.page.name, e.key)
	}
	p := &page{name: fmt.Sprintf("bucket %q", e.key), head: v, size: int64(len(v)),
		flags: int(nativeEndian.Uint16(v[8:])), count: int(nativeEndian.Uint16(v[10:]))}
	if p.flags != leafPage {
		return corruptf("%s: it is not a leaf", p.name)
	}
	return p.forEachElement(nil, nil, do)
}

// forEachBucket calls the function do for each bucket of the file.
func (f *boltFile) forEachBucket(do func(element) error) error {
	p, err := f.page(f.root)
	if err != nil {
		return err
	}
	// Only a newly created file has no buckets, and then the rest of this page is zero.
	if p.flags != leafPage || p.count == 0 && nativeEndian.Uint64(p.head[pageHeaderSize:]) != 0 {
		return corruptf("%s: it is not the list of buckets", p.name)
	}
	return p.forEachElement(nil, nil, do)
}

// checkFreelist checks the list of free pages, if the file has one. It must be called after all used pages have been
// visited.
func (f *boltFile) checkFreelist() error {
	if f.freelist == noFreelist {
		return nil
	}
	p, err := f.page(f.freelist)
	if err != nil {
		return err
	}
	at, count := int64(pageHeaderSize), uint64(p.count)
	if count == math.MaxUint16 {
		b, err := p.bytes(at, 8)
		if err != nil {
			return err
		}
		at, count = at+8, nativeEndian.Uint64(b)
	}
	if p.flags != freelistPage || count > f.pages {
		return corruptf("%s: it is not a list of free pages", p.name)
	}
	b, err := p.bytes(at, 8*int64(count))
	if err != nil {
		return err
	}
	for ; len(b) > 0; b = b[8:] {
		id := nativeEndian.Uint64(b)
		if id >= f.pages || f.used[id] {
			return corruptf("%s: page %d is not free", p.name, id)
		}
		f.used[id] = true
	}
	for id, known := range f.used {
		if !known {
			return corruptf("%s: page %d is neither used nor free", p.name, id)
		}
	}
	return nil
}
