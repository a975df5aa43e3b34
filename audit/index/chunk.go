package index

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// The numbers of a chunk's columns. If a query field can match several columns, those columns are adjacent.
const (
	colOffset = iota
	colTime
	colPrincipal // 2 columns: arn and the session issuer's arn
	_
	colPrincipalID // 2 columns: principalId and accessKeyId
	_
	colAccount // 3 columns: recipientAccountId and the accountId of both resources
	_
	_
	colResource // 2 columns: the ARN of both resources
	_
	colEvent // The lowest bit is readOnly.
	colSource
	colError
	colRequestID
	colEventID
	colOrigin // 2 columns: the origin's principalId and name
	_
	numColumns
)

// originColumns is the bit set of the columns that a chunk has only if they are not all zeros. Their bits are inverted
// in the header, so that an index without them need not be rebuilt.
const originColumns = 3 << colOrigin

const (
	maxRows    = 4096
	valueSize  = 4 // bytes per column value
	columnSize = maxRows * valueSize

	magic           = "LSAIDX02"
	fileHeaderSize  = len(magic) + 32
	chunkHeaderSize = 136
)

var crcTable = crc32.MakeTable(crc32.Castagnoli)

var errDamaged = errors.New("the index is damaged")

// hashText returns the column value for a text. It uses FNV-1a, which is stable across releases.
func hashText(b []byte) uint32 {
	if len(b) == 0 {
		return 0
	}
	h := uint32(2166136261)
	for _, c := range b {
		h = (h ^ uint32(c)) * 16777619
	}
	return max(h, 1)
}

// hashEvent hashes an event name and stores readOnly in the lowest bit. The other bits are all zero only if the name is
// empty.
func hashEvent(name []byte, readOnly bool) uint32 {
	h := hashText(name) &^ 1
	if h == 0 && len(name) > 0 {
		h = 2
	}
	if readOnly {
		h |= 1
	}
	return h
}

// chunk describes a group of index rows, one row for each audit record. The rows are in the index file, or still in
// memory (see tail). A chunk is immutable once it has been written.
type chunk struct {
	at               int64 // offset of the header in the index file
	number           int64 // how many chunks precede it in the index file
	rows             int
	skipped          uint32 // number of lines that are not records
	start, end       int64  // byte range of the lines in the audit file
	baseTime         int64  // the times in column colTime are relative to this time
	minTime, maxTime int64  // earliest and latest time of the rows
	maxTimeBefore    int64  // latest time in the file's earlier chunks; math.MinInt64 if there are none
	zeroColumns      uint32 // bit set of the columns that are all zeros and need not be read
	checksums        [numColumns]uint32

	coverage atomic.Pointer[chunkCoverage] // a cache; nil until a search needs it
}

// lastPositionTime returns the latest time in this chunk and in all earlier chunks of the file. This is the
// Position.Time of the chunk's last row, unless an older file has a later time.
func (c *chunk) lastPositionTime() int64 { return max(c.maxTimeBefore, c.maxTime) }

// size is the length of the chunk in the index file.
func (c *chunk) size() int64 { return chunkHeaderSize + int64(c.storedColumns()*valueSize*c.rows) }

func (c *chunk) storedColumns() int {
	if c.zeroColumns&originColumns == originColumns {
		return colOrigin
	}
	return numColumns
}

// appendHeader appends the header. The column checksums must already be set.
func (c *chunk) appendHeader(b []byte) []byte {
	start := len(b)
	le := binary.LittleEndian
	b = le.AppendUint32(b, uint32(c.rows))
	b = le.AppendUint32(b, c.skipped)
	for _, n := range []int64{c.start, c.end, c.baseTime, c.minTime, c.maxTime, c.maxTimeBefore} {
		b = le.AppendUint64(b, uint64(n))
	}
	b = le.AppendUint32(b, c.zeroColumns^originColumns)
	for i := range numColumns {
		b = le.AppendUint32(b, c.checksums[(colOrigin+i)%numColumns])
	}
	return le.AppendUint32(b, crc32.Checksum(b[start:], crcTable))
}

// readHeader parses a chunk's header. The parameter last is the previous chunk, or nil for the first chunk.
func readHeader(b []byte, at int64, last *chunk) (*chunk, error) {
	le := binary.LittleEndian
	sum := len(b) - 4
	if len(b) != chunkHeaderSize || le.Uint32(b[sum:]) != crc32.Checksum(b[:sum], crcTable) {
		return nil, errDamaged
	}
	n := func(i int) int64 { return int64(le.Uint64(b[8+8*i:])) }
	c := &chunk{at: at, rows: int(le.Uint32(b)), skipped: le.Uint32(b[4:]), start: n(0), end: n(1), baseTime: n(2),
		minTime: n(3), maxTime: n(4), maxTimeBefore: n(5), zeroColumns: le.Uint32(b[56:]) ^ originColumns}
	for i := range c.checksums {
		c.checksums[(colOrigin+i)%numColumns] = le.Uint32(b[60+4*i:])
	}
	start, before := int64(0), int64(math.MinInt64)
	if last != nil {
		start, before = last.end, last.lastPositionTime()
	}
	if c.rows < 1 || c.rows > maxRows || c.start < start || c.end <= c.start || c.maxTimeBefore != before {
		return nil, errDamaged
	}
	return c, nil
}

// tail is a chunk that is still being filled. Rows are added only while Index.lock is held. Existing rows never change.
type tail struct {
	chunk
	folders folderSlot
	data    [numColumns][columnSize]byte
}

func newTail(start, before int64) *tail {
	return &tail{chunk: chunk{at: -1, start: start, end: start, maxTimeBefore: before, minTime: math.MaxInt64,
		maxTime: math.MinInt64, zeroColumns: 1<<numColumns - 1}}
}

// fits reports whether another row can be added. The row's relative offset and time must each fit in 4 bytes.
func (t *tail) fits(offset, at int64) bool {
	delta := at - t.baseTime
	return t.rows < maxRows && offset-t.start <= math.MaxUint32 && (t.rows == 0 || delta >= math.MinInt32 && delta <= math.MaxInt32)
}

// add adds a row for rec, whose line starts at offset.
func (t *tail) add(rec *chain.Record, offset int64) {
	if t.rows == 0 {
		t.baseTime = rec.At
	}
	account, first, second := hashText(rec.Account), hashText(rec.Resources[0].Account), hashText(rec.Resources[1].Account)
	if first == account {
		first = 0 // A search checks all three account columns, and all-zero columns are not read.
	}
	if second == account || second == first {
		second = 0
	}
	row := [numColumns]uint32{
		uint32(offset - t.start), uint32(int32(rec.At - t.baseTime)),
		cmp.Or(hashText(rec.ARN), hashText(rec.Claim)), hashText(rec.Issuer),
		hashText(rec.PrincipalID), hashText(rec.AccessKeyID),
		account, first, second,
		hashText(rec.Resources[0].ARN), hashText(rec.Resources[1].ARN),
		hashEvent(rec.Name, rec.ReadOnly), hashText(rec.Address), hashText(rec.ErrorCode), hashText(rec.RequestID), hashText(rec.EventID),
		hashText(rec.OriginID), hashText(rec.OriginName),
	}
	for c, v := range row {
		if v != 0 {
			t.zeroColumns &^= 1 << c
		}
		binary.LittleEndian.PutUint32(t.data[c][valueSize*t.rows:], v)
	}
	t.folders.put(t.rows, foldersOf(rec))
	t.minTime, t.maxTime = min(t.minTime, rec.At), max(t.maxTime, rec.At)
	t.rows++
}

// appendChunk appends the chunk in the format of the index file.
func (t *tail) appendChunk(b []byte) []byte {
	for c := range t.storedColumns() {
		t.checksums[c] = crc32.Checksum(t.data[c][:valueSize*t.rows], crcTable)
	}
	b = t.appendHeader(b)
	for c := range t.storedColumns() {
		b = append(b, t.data[c][:valueSize*t.rows]...)
	}
	return b
}

// asChunk returns a chunk that describes the tail's current rows. The parameter at is the chunk's offset in the index
// file, or -1 if the rows are only in memory.
func (t *tail) asChunk(at int64) *chunk {
	return &chunk{at: at, rows: t.rows, skipped: t.skipped, start: t.start, end: t.end, baseTime: t.baseTime,
		minTime: t.minTime, maxTime: t.maxTime, maxTimeBefore: t.maxTimeBefore, zeroColumns: t.zeroColumns,
		checksums: t.checksums}
}

// columnReader reads the columns of one chunk at a time into its own buffers.
type columnReader struct {
	file   *os.File // the index file
	tail   *tail
	c      *chunk
	loaded uint32 // bit set of the columns loaded into data
	data   [numColumns][columnSize]byte
}

// open makes later calls read chunk c. Its rows are read from t if t is not nil, and otherwise from the index file.
func (w *columnReader) open(file *os.File, t *tail, c *chunk) {
	w.file, w.tail, w.c, w.loaded = file, t, c, 0
}

// column returns column i. The bytes after its last row are undefined.
func (w *columnReader) column(i int) (*[columnSize]byte, error) {
	data := &w.data[i]
	if w.loaded&(1<<i) != 0 {
		return data, nil
	}
	n := valueSize * w.c.rows
	if w.tail != nil {
		copy(data[:n], w.tail.data[i][:n])
	} else if err := w.read(data[:n], i); err != nil {
		return nil, err
	}
	w.loaded |= 1 << i
	return data, nil
}

// read reads a column from the index file and verifies its checksum.
func (w *columnReader) read(data []byte, i int) error {
	c := w.c
	if _, err := w.file.ReadAt(data, c.at+chunkHeaderSize+int64(i*len(data))); err != nil {
		if errors.Is(err, io.EOF) {
			err = errDamaged
		}
		return fmt.Errorf("audit index: %w", err)
	}
	if crc32.Checksum(data, crcTable) != c.checksums[i] {
		return errDamaged
	}
	return nil
}
