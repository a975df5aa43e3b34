// Package seekgzip compresses audit trail files with gzip so that they can be read at any offset without decompressing
// the data before it.
//
// Write produces an ordinary gzip file with multiple members (RFC 1952), so programs such as gunzip and zcat can read
// all of it. A Reader reads these files, plain files, and gzip files from other programs. It reads the last kind only
// sequentially.
//
// A read returns either the data that was written or an error, because each gzip member and the table have a checksum.
// The exception is a file that is truncated exactly after a gzip member: it reads as a valid, shorter file. Only the
// trail's hash chain can reveal such a truncation. A forged file can make the reader allocate up to 64 MiB for a block.
//
// # Format
//
//	member of block 0 | ... | member of block n-1 | table
//
// All blocks but the last hold the same number of uncompressed bytes: 128 KiB, or more if there would be over 16,000
// blocks. The table is an empty gzip member, so other programs see no data in it. Integers are little-endian, and the
// number after each field is its size in bytes:
//
//	1f 8b 08 04, 0 4, 00 ff | length of the rest 2 | "LS" | length of the rest 2 | uncompressed size 8 | block size 4 |
//	size of each member 4 x n | CRC-32C of the previous three 4 | length of the table 4 |
//	03 00, 0 8: empty compressed data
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
	maxBlocks = 16_000 // The table must fit in a gzip extra field, which is under 64 KiB.

	tableHead      = 12 + 4 // bytes before the uncompressed size
	tableTail      = 8 + 10 // bytes after the last member size
	tableFixedSize = tableHead + 12 + tableTail
)

var (
	le         = binary.LittleEndian               // immutable
	castagnoli = crc32.MakeTable(crc32.Castagnoli) // immutable
	gzipMagic  = []byte{0x1f, 0x8b}                // immutable
	// immutable; header of a gzip member with an extra field
	tableStart     = []byte{0x1f, 0x8b, 8, 4, 0, 0, 0, 0, 0, 0xff}
	emptyMemberEnd = []byte{3, 0, 0, 0, 0, 0, 0, 0, 0, 0} // immutable; end of an empty gzip member
)

// Write compresses size bytes from r into w. It calls pause after each block, and stops if pause returns an error.
func Write(w io.Writer, r io.Reader, size int64, pause func() error) error {
	block := int64(minBlock)
	for (size+block-1)/block > maxBlocks {
		block *= 2
	}
	if block > maxBlock {
		return fmt.Errorf("the file is too large to compress (%d bytes)", size)
	}
	numbers := le.AppendUint32(le.AppendUint64(nil, uint64(size)), uint32(block))
	var out bytes.Buffer
	// Higher levels barely improve the compression of a trail.
	zip, err := fastgzip.NewWriterLevel(&out, fastgzip.BestSpeed)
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
	_, err = w.Write(encodeTable(numbers))
	return err
}

// encodeTable returns the table that ends a file. numbers holds the encoded uncompressed size, block size and member
// sizes.
func encodeTable(numbers []byte) []byte {
	b := append(make([]byte, 0, tableHead+len(numbers)+tableTail), tableStart...)
	b = le.AppendUint16(b, uint16(4+len(numbers)+8))
	b = append(b, "LS"...)
	b = le.AppendUint16(b, uint16(len(numbers)+8))
	b = append(b, numbers...)
	b = le.AppendUint32(b, crc32.Checksum(numbers, castagnoli))
	b = le.AppendUint32(b, uint32(cap(b)))
	return append(b, emptyMemberEnd...)
}

// Reader reads the uncompressed contents of a file. It is not safe for concurrent use.
type Reader struct {
	file     io.ReaderAt
	diskSize int64 // size of the file on disk
	size     int64 // uncompressed size; -1 if not known yet

	zipped     bool
	blockSize  int64   // block size; 0 if the file was not produced by Write
	memberEnds []int64 // file offset at which each block's gzip member ends

	unzip       *gzip.Reader
	raw         []byte // buffer for one compressed member
	text        []byte // uncompressed contents of block loadedBlock, or nil
	loadedBlock int
	at          int64 // uncompressed offset that unzip has reached; only for sequential reading
}

// New returns a Reader for a file of size bytes, which may be plain or compressed.
func New(file io.ReaderAt, size int64) (*Reader, error) {
	t := &Reader{file: file, diskSize: size, size: size}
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

// readTable reads the block table. A file without a valid table was either not produced by Write or is truncated, and
// is read sequentially.
func (t *Reader) readTable() error {
	if t.diskSize < tableFixedSize {
		return nil
	}
	tail := make([]byte, tableTail)
	if _, err := t.file.ReadAt(tail, t.diskSize-tableTail); err != nil {
		return err
	}
	length := int64(le.Uint32(tail[4:]))
	if !bytes.Equal(tail[8:], emptyMemberEnd) || length < tableFixedSize ||
		length > min(t.diskSize, math.MaxUint16+32) ||
		length%4 != tableFixedSize%4 {
		return nil
	}
	b := make([]byte, length)
	if _, err := t.file.ReadAt(b, t.diskSize-length); err != nil {
		return err
	}
	numbers := b[tableHead : length-tableTail]
	if !bytes.Equal(b, encodeTable(numbers)) {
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
	if end == t.diskSize-length {
		t.size, t.blockSize, t.memberEnds = size, block, ends
	}
	return nil
}

// Compressed reports whether the file is compressed. The result ours is true for a complete file from Write. Such a
// file supports random access.
func (t *Reader) Compressed() (compressed, ours bool) { return t.zipped, t.blockSize > 0 }

// Size returns the uncompressed size. For a compressed file that Write did not produce, it has to decompress the whole
// file.
func (t *Reader) Size() (int64, error) {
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
func (t *Reader) ReadAt(b []byte, at int64) (n int, err error) {
	switch {
	case !t.zipped:
		return t.file.ReadAt(b, at)
	case t.blockSize == 0:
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
		i := int(at / t.blockSize)
		if at >= t.size {
			return n, io.EOF
		}
		if err := t.load(i); err != nil {
			return n, err
		}
		more := copy(b[n:], t.text[at-int64(i)*t.blockSize:])
		n, at = n+more, at+int64(more)
	}
	return n, nil
}

// load decompresses block i into t.text.
func (t *Reader) load(i int) error {
	if t.text != nil && t.loadedBlock == i {
		return nil
	}
	from := int64(0)
	if i > 0 {
		from = t.memberEnds[i-1]
	}
	if n := t.memberEnds[i] - from; int64(cap(t.raw)) < n {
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
		text = make([]byte, min(t.blockSize, t.size))
	}
	text = text[:min(t.blockSize, t.size-int64(i)*t.blockSize)]
	if err := t.resetGzip(bytes.NewReader(t.raw)); err != nil {
		return err
	}
	if _, err := io.ReadFull(t.unzip, text); err != nil {
		return noEOF(err)
	}
	// Reading to the end also verifies the checksum.
	if n, err := t.unzip.Read(make([]byte, 1)); n != 0 || err != io.EOF {
		return errors.Join(errors.New("the length of a block in the compressed file does not match the "+
			"block table"), err)
	}
	t.text, t.loadedBlock = text, i
	return nil
}

func (t *Reader) resetGzip(r io.Reader) (err error) {
	if t.unzip == nil {
		t.unzip, err = gzip.NewReader(r)
	} else {
		err = t.unzip.Reset(r)
	}
	return noEOF(err)
}

// skipTo advances to the given offset in a file that can only be read sequentially. It returns io.EOF if the offset is
// past the end.
func (t *Reader) skipTo(at int64) error {
	if t.unzip == nil || at < t.at {
		t.at = 0
		if err := t.resetGzip(io.NewSectionReader(t.file, 0, t.diskSize)); err != nil {
			return err
		}
	}
	n, err := io.CopyN(io.Discard, t.unzip, at-t.at)
	t.at += n
	return err
}

// noEOF converts io.EOF to io.ErrUnexpectedEOF.
func noEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

// File is a Reader together with its open file.
type File struct {
	*Reader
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
		var t *Reader
		if t, err = New(f, info.Size()); err == nil {
			return &File{t, f}, nil
		}
	}
	f.Close()
	return nil, fmt.Errorf("%s: %w", path, err)
}

// Stat returns the FileInfo of the underlying file.
func (f *File) Stat() (os.FileInfo, error) { return f.file.Stat() }

// Close closes the file.
func (f *File) Close() error { return f.file.Close() }
