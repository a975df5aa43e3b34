// Package seekgzip compresses files of an audit trail with gzip so that any place in them can be read without what stands before it.
//
// What Write makes is a gzip file like any other: gunzip, zcat and every program that takes several members (RFC 1952) read it
// whole. New reads plain files and gzip files of others too, the latter from their beginning only.
//
// It promises that what is read is what was written, or an error: each member has its checksum, and so has the table. A file that
// is cut exactly after a member is a shorter gzip file, just as a plain one can be cut after a line; the trail's chain shows that. It does not
// promise that memory is small for a file that somebody forged: 64 MiB for a block.
//
// # Format
//
//	member of block 0 | ... | member of block n-1 | table
//
// Each block is as many bytes of the text, but for the last one: 128 KiB, or more when there would be above 16,000 blocks. The table
// is an empty member, so that others find nothing in it. Integers are little-endian:
//
//	1f 8b 08 04, 0 4, 00 ff | length of what follows 2 | "LS" | length of what follows 2 | bytes of the text 8 | of a block 4 |
//	of each member 4 x n | CRC-32C of the three before 4 | length of the table 4 | 03 00, 0 8: nothing, compressed
package seekgzip

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"

	fastgzip "github.com/klauspost/compress/gzip"
)

const (
	minBlock  = 128 << 10
	maxBlock  = 64 << 20
	maxBlocks = 16_000 // the extra field of a member has less than 64 KiB

	tableHead  = 12 + 4 // bytes before the first number
	tableTail  = 8 + 10 // bytes behind the last size
	tableFixed = tableHead + 12 + tableTail
)

var (
	le         = binary.LittleEndian                           // immutable
	castagnoli = crc32.MakeTable(crc32.Castagnoli)             // immutable
	gzipMagic  = []byte{0x1f, 0x8b}                            // immutable
	tableStart = []byte{0x1f, 0x8b, 8, 4, 0, 0, 0, 0, 0, 0xff} // immutable: a member with an extra field
	nothing    = []byte{3, 0, 0, 0, 0, 0, 0, 0, 0, 0}          // immutable: what ends an empty member
)

// Write compresses size bytes of r into w. After each block it calls pause, whose error ends it.
func Write(w io.Writer, r io.Reader, size int64, pause func() error) error {
	block := int64(minBlock)
	for (size+block-1)/block > maxBlocks {
		block *= 2
	}
	if block > maxBlock {
		return fmt.Errorf("%d bytes are too many to be compressed into one file", size)
	}
	numbers := le.AppendUint32(le.AppendUint64(nil, uint64(size)), uint32(block))
	var out bytes.Buffer
	zip, err := fastgzip.NewWriterLevel(&out, fastgzip.BestSpeed) // higher levels save little more of a trail
	if err != nil {
		return err
	}
	for left := size; left > 0; left -= block {
		out.Reset()
		zip.Reset(&out)
		if _, err := io.CopyN(zip, r, min(left, block)); err != nil {
			return noEOF(err)
		}
		if err := zip.Close(); err != nil {
			return err
		}
		numbers = le.AppendUint32(numbers, uint32(out.Len()))
		if _, err := w.Write(out.Bytes()); err != nil {
			return err
		}
		if err := pause(); err != nil {
			return err
		}
	}
	_, err = w.Write(table(numbers))
	return err
}

func table(numbers []byte) []byte {
	b := append(make([]byte, 0, tableHead+len(numbers)+tableTail), tableStart...)
	b = le.AppendUint16(b, uint16(4+len(numbers)+8))
	b = append(b, "LS"...)
	b = le.AppendUint16(b, uint16(len(numbers)+8))
	b = append(b, numbers...)
	b = le.AppendUint32(b, crc32.Checksum(numbers, castagnoli))
	b = le.AppendUint32(b, uint32(cap(b)))
	return append(b, nothing...)
}

// Text is what a file holds, plain. It is used by one goroutine at a time.
type Text struct {
	file io.ReaderAt
	disk int64 // bytes of the file
	size int64 // of the text; -1: not known yet

	zipped bool
	block  int64   // 0: the file is not of Write
	ends   []int64 // where the member of each block ends in the file

	unzip *gzip.Reader
	raw   []byte // a member
	text  []byte // block number have, or nil
	have  int
	at    int64 // of a file that is not of Write: how far unzip came
}

// New reads a file of size bytes, which may be plain or compressed.
func New(file io.ReaderAt, size int64) (*Text, error) {
	t := &Text{file: file, disk: size, size: size}
	head := make([]byte, len(gzipMagic))
	if _, err := file.ReadAt(head, 0); err != nil && err != io.EOF {
		return nil, err
	}
	if !bytes.Equal(head, gzipMagic) {
		return t, nil
	}
	t.zipped, t.size = true, -1
	return t, t.readTable()
}

// readTable reads the table. A file without a whole one is not of Write, or not all of it.
func (t *Text) readTable() error {
	if t.disk < tableFixed {
		return nil
	}
	tail := make([]byte, tableTail)
	if _, err := t.file.ReadAt(tail, t.disk-tableTail); err != nil {
		return err
	}
	length := int64(le.Uint32(tail[4:]))
	if !bytes.Equal(tail[8:], nothing) || length < tableFixed || length > min(t.disk, math.MaxUint16+32) || length%4 != tableFixed%4 {
		return nil
	}
	b := make([]byte, length)
	if _, err := t.file.ReadAt(b, t.disk-length); err != nil {
		return err
	}
	numbers := b[tableHead : length-tableTail]
	if !bytes.Equal(b, table(numbers)) {
		return nil
	}
	size, block := int64(le.Uint64(numbers)), int64(le.Uint32(numbers[8:]))
	sizes := numbers[12:]
	if size < 0 || block < minBlock || block > maxBlock || (size+block-1)/block != int64(len(sizes)/4) {
		return nil
	}
	ends, end := make([]int64, 0, len(sizes)/4), int64(0)
	for ; len(sizes) > 0; sizes = sizes[4:] {
		n := int64(le.Uint32(sizes))
		if n > block+block/8 {
			return nil
		}
		end += n
		ends = append(ends, end)
	}
	if end == t.disk-length {
		t.size, t.block, t.ends = size, block, ends
	}
	return nil
}

// Compressed reports whether the file is compressed, and ours whether it is a whole one of Write, which can be read at any place
// at once.
func (t *Text) Compressed() (compressed, ours bool) { return t.zipped, t.block > 0 }

// Size returns how many bytes the text has. Of a compressed file that is not of Write it reads all.
func (t *Text) Size() (int64, error) {
	if t.size >= 0 {
		return t.size, nil
	}
	if err := t.skipTo(math.MaxInt64); err != io.EOF {
		return 0, err
	}
	t.size = t.at
	return t.size, nil
}

// ReadAt implements io.ReaderAt.
func (t *Text) ReadAt(b []byte, at int64) (n int, err error) {
	switch {
	case !t.zipped:
		return t.file.ReadAt(b, at)
	case t.block == 0:
		if err := t.skipTo(at); err != nil {
			return 0, err
		}
		for n < len(b) && err == nil {
			var more int
			more, err = t.unzip.Read(b[n:])
			n += more
		}
		t.at += int64(n)
		if n == len(b) {
			err = nil
		}
		return n, err
	}
	for n < len(b) {
		i := int(at / t.block)
		if at >= t.size {
			return n, io.EOF
		}
		if err := t.load(i); err != nil {
			return n, err
		}
		more := copy(b[n:], t.text[at-int64(i)*t.block:])
		n, at = n+more, at+int64(more)
	}
	return n, nil
}

// load reads a block.
func (t *Text) load(i int) error {
	if t.text != nil && t.have == i {
		return nil
	}
	from := int64(0)
	if i > 0 {
		from = t.ends[i-1]
	}
	if n := t.ends[i] - from; int64(cap(t.raw)) < n {
		t.raw = make([]byte, n)
	} else {
		t.raw = t.raw[:n]
	}
	if _, err := t.file.ReadAt(t.raw, from); err != nil {
		return noEOF(err)
	}
	text := t.text
	t.text = nil
	if text == nil {
		text = make([]byte, min(t.block, t.size))
	}
	text = text[:min(t.block, t.size-int64(i)*t.block)]
	if err := t.begin(bytes.NewReader(t.raw)); err != nil {
		return err
	}
	if _, err := io.ReadFull(t.unzip, text); err != nil {
		return noEOF(err)
	}
	if n, err := t.unzip.Read(make([]byte, 1)); n != 0 || err != io.EOF { // which compares the checksum
		return errors.Join(errors.New("a block of the compressed file has another length than its table says"), err)
	}
	t.text, t.have = text, i
	return nil
}

func (t *Text) begin(r io.Reader) (err error) {
	if t.unzip == nil {
		t.unzip, err = gzip.NewReader(r)
	} else {
		err = t.unzip.Reset(r)
	}
	return noEOF(err)
}

// skipTo goes to a place of a file that is read from its beginning only; io.EOF when that is behind it.
func (t *Text) skipTo(at int64) error {
	if t.unzip == nil || at < t.at {
		t.at = 0
		if err := t.begin(io.NewSectionReader(t.file, 0, t.disk)); err != nil {
			return err
		}
	}
	n, err := io.CopyN(io.Discard, t.unzip, at-t.at)
	t.at += n
	return err
}

func noEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

// File is a Text and the file that has it.
type File struct {
	*Text
	file *os.File
}

// Open opens a file, plain or compressed.
func Open(path string) (*File, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil {
		var t *Text
		if t, err = New(f, info.Size()); err == nil {
			return &File{t, f}, nil
		}
	}
	f.Close()
	return nil, fmt.Errorf("%s: %w", path, err)
}

// Stat returns what the file system says of the file.
func (f *File) Stat() (os.FileInfo, error) { return f.file.Stat() }

// Close closes the file.
func (f *File) Close() error { return f.file.Close() }
