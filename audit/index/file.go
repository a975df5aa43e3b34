package index

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/seekgzip"
	"github.com/lockstep-kms/lockstep/internal/platform"
)

// maxLine is the length in bytes of the longest line that is indexed. Lockstep's records are far shorter.
const maxLine = 1 << 20

// errMoved means that a path now refers to a different file.
var errMoved = errors.New("the audit file was moved")

// inode identifies a file independently of its name.
type inode struct{ dev, ino uint64 }

func inodeOf(info fs.FileInfo) inode {
	f, _ := platform.FileOf(info)
	return inode{f.Device, f.Number}
}

// logFile is one file of the trail and its index. Both are append-only, so a copy of the struct stays a valid view of
// their earlier contents.
type logFile struct {
	path           string // the file to read: the trail file itself, or a seekable copy of it (see makeCopies)
	inode          inode  // inode of the file at path
	sourceInode    inode  // inode of the trail file
	compressedSize int64  // size of the trail file if it is compressed; 0 if it is plain
	fullyRead      bool   // the file is compressed and fully read, so nothing more will be added

	modified time.Time // modification time of the trail file at the last check
	// checkedAt is when the file's first record was last compared with the field hash. File timestamps are coarse, so
	// the comparison is repeated until checkedAt is more than settleTime after the modification time.
	checkedAt time.Time

	indexPath string   // path of the index file
	hash      [32]byte // hash of the first record's line
	seq       uint64   // sequence number of the first record; 0 if it has none

	firstTime  int64    // time of the first row; noTime until there is a row
	end        int64    // offset up to which the file was read; at a line start unless inLongLine is set
	inLongLine bool     // the offset f.end is inside a line longer than maxLine
	chunks     []*chunk // chunks stored in the index file
	indexSize  int64    // size of the index file; 0 if it has to be created
	tail       *tail    // rows that follow the chunks; nil if there are none yet
	tailChunk  *chunk   // set only by snapshot: the rows that tail had then; nil if it had none
	skipped    int64    // lines that are not records, excluding those counted in tail
}

// id returns the number that identifies the file in a Position.
func (f *logFile) id() uint64 {
	var id uint64
	for _, b := range f.hash[:8] {
		id = id<<8 | uint64(b)
	}
	return id
}

// openLog identifies the trail file at path by its first record. It returns nil if the file has no record yet. It does
// not load the file's index.
func openLog(path, dir string, info fs.FileInfo) (*logFile, error) {
	file, err := seekgzip.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	if now, err := file.Stat(); err != nil || inodeOf(now) != inodeOf(info) {
		return nil, errMoved
	}
	line, err := firstRecord(file)
	if line == nil {
		return nil, err
	}
	f := &logFile{path: path, inode: inodeOf(info), sourceInode: inodeOf(info), hash: sha256.Sum256(line),
		firstTime: noTime}
	if zipped, ours := file.Compressed(); zipped {
		f.compressedSize = info.Size()
		if !ours {
			f.path = "" // The file has no random access. Index.list sets the path of a seekable copy.
		}
	}
	if link, err := chain.ReadLink(line); err == nil {
		f.seq = link.Seq
	}
	f.indexPath = filepath.Join(dir, fmt.Sprintf("%020d-%x%s", f.seq, f.hash[:8], indexSuffix))
	return f, nil
}

// firstRecord returns the line of the first record, without its newline. It returns nil if the file does not begin with
// '{' or has no record in its first maxLine bytes.
func firstRecord(file io.ReaderAt) ([]byte, error) {
	for size := 4096; ; size *= 4 {
		b := make([]byte, size)
		n, err := file.ReadAt(b, 0)
		if err != nil && err != io.EOF {
			return nil, err
		}
		if n == 0 || b[0] != '{' {
			return nil, nil
		}
		var rec chain.Record
		for line := range bytes.Lines(b[:n]) {
			if line, whole := bytes.CutSuffix(line, []byte{'\n'}); whole && rec.Read(line) == nil && rec.Timed {
				return line, nil
			}
		}
		if n < size || size >= maxLine {
			return nil, nil
		}
	}
}

// reset discards the file's index, so that it is rebuilt from the start.
func (f *logFile) reset() {
	f.firstTime, f.end, f.inLongLine, f.chunks, f.indexSize, f.tail, f.skipped, f.fullyRead = noTime, 0, false, nil, 0,
		nil, 0,
		false
}

// load reads the index file up to its last complete chunk. An error means that none of the index file is usable.
func (f *logFile) load() error {
	log, err := seekgzip.Open(f.path)
	if err != nil {
		return err
	}
	defer log.Close()
	logSize, err := log.Size()
	if err != nil {
		return err
	}
	file, err := os.Open(f.indexPath)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	head := make([]byte, fileHeaderSize)
	_, err = file.ReadAt(head, 0)
	if err != nil || string(head[:len(magic)]) != magic || !bytes.Equal(head[len(magic):], f.hash[:]) {
		return errDamaged
	}
	f.indexSize = int64(len(head))
	var last *chunk
	for b := make([]byte, chunkHeaderSize); ; {
		if _, err := file.ReadAt(b, f.indexSize); err != nil {
			break
		}
		c, err := readHeader(b, f.indexSize, last)
		if err != nil || f.indexSize+c.size() > info.Size() || c.end > logSize {
			break
		}
		f.add(c)
		last = c
	}
	if last == nil {
		return nil
	}
	f.firstTime, f.end = f.chunks[0].baseTime, last.end
	if !endsLine(log, last.end) {
		return errDamaged // The indexed range must end at a newline, so the index is of another file.
	}
	f.fullyRead = f.compressedSize > 0 && f.end == logSize
	return nil
}

func (f *logFile) add(c *chunk) {
	c.number = int64(len(f.chunks))
	f.chunks = append(f.chunks, c)
	f.indexSize = c.at + c.size()
	f.skipped += int64(c.skipped)
}

var lineBufferPool = sync.Pool{New: func() any { return new([maxLine]byte) }}

// indexNewLines indexes the lines that were appended to the file, until it reaches the end or ctx ends. An incomplete
// last line is left until its newline arrives.
func (f *logFile) indexNewLines(ctx context.Context) error {
	if f.fullyRead {
		return nil
	}
	file, err := seekgzip.Open(f.path)
	if err != nil {
		return err
	}
	defer file.Close()
	if info, err := file.Stat(); err != nil || inodeOf(info) != f.inode {
		return errMoved
	}
	if f.end > 0 && !f.inLongLine && !endsLine(file, f.end) {
		f.inode, f.sourceInode = inode{}, inode{} // The file was rewritten under the same name.
		return errMoved
	}
	buf := lineBufferPool.Get().(*[maxLine]byte)
	defer lineBufferPool.Put(buf)
	for ctx.Err() == nil {
		n, err := file.ReadAt(buf[:], f.end)
		if n == 0 || err != nil && err != io.EOF {
			if err == io.EOF {
				f.fullyRead, err = f.compressedSize > 0, nil
			}
			return err
		}
		read, failed := f.indexLines(buf[:n])
		if failed != nil {
			return failed
		}
		switch {
		case read > 0:
		case n < len(buf):
			f.fullyRead = f.compressedSize > 0
			return nil
		default: // A single line fills the whole buffer.
			f.inLongLine = true
			f.end += int64(n)
		}
	}
	return nil
}

// endsLine reports whether the byte before the given offset is a newline.
func endsLine(file io.ReaderAt, at int64) bool {
	var b [1]byte
	_, err := file.ReadAt(b[:], at-1)
	return err == nil && b[0] == '\n'
}

// indexLines indexes the complete lines of b, which was read at offset f.end. It returns the number of bytes consumed.
func (f *logFile) indexLines(b []byte) (read int, err error) {
	var rec eventReader
	for {
		n := bytes.IndexByte(b[read:], '\n')
		if n < 0 {
			return read, nil
		}
		line := b[read : read+n]
		if f.tail == nil {
			f.startTail()
		}
		known := !f.inLongLine && rec.read(line) != nil && rec.Timed
		if f.tail.rows == maxRows || known && !f.tail.fits(f.end, rec.At) {
			if err := f.flush(); err != nil {
				return read, err
			}
			f.startTail()
		}
		if known {
			if f.firstTime == noTime {
				f.firstTime = rec.At
			}
			f.tail.add(&rec.Record, f.end)
		} else {
			f.tail.skipped++
		}
		f.inLongLine = false
		read += n + 1
		f.end += int64(n) + 1
		f.tail.end = f.end
	}
}

// startTail replaces f.tail with an empty tail that begins at the current read offset. An old tail is still there only
// if it had no rows to write. The new tail then takes over the old tail's count of skipped lines.
func (f *logFile) startTail() {
	skipped := uint32(0)
	if f.tail != nil {
		skipped = f.tail.skipped
	}
	before := int64(noTime)
	if n := len(f.chunks); n > 0 {
		before = f.chunks[n-1].lastPositionTime()
	}
	f.tail = newTail(f.end, before)
	f.tail.skipped = skipped
}

// flush writes the rows of the tail, if there are any, into the index file.
func (f *logFile) flush() error {
	t := f.tail
	if t == nil || t.rows == 0 {
		return nil
	}
	var b []byte
	at, flags := f.indexSize, os.O_WRONLY
	if at == 0 {
		b = append(append(make([]byte, 0, int64(fileHeaderSize)+t.size()), magic...), f.hash[:]...)
		at, flags = int64(fileHeaderSize), flags|os.O_CREATE
		if err := os.MkdirAll(filepath.Dir(f.indexPath), 0o700); err != nil {
			return err
		}
	}
	file, err := os.OpenFile(f.indexPath, flags, 0o600)
	if errors.Is(err, fs.ErrNotExist) && f.indexSize > 0 { // The index file was deleted, so rebuild it.
		f.reset()
		return errMoved
	}
	if err != nil {
		return err
	}
	defer file.Close()
	if err := file.Truncate(f.indexSize); err != nil { // Anything beyond f.indexSize is left from an incomplete write.
		return err
	}
	if _, err := file.WriteAt(t.appendChunk(b), f.indexSize); err != nil {
		return err
	}
	c := t.asChunk(at)
	f.add(c)
	if folders, err := f.openFolders(); err == nil {
		t.folders.store(folders, c)
		folders.Close()
	}
	f.tail = nil
	return nil
}

// snapshot returns a copy of f in its current state. The copy shares f.tail, which keeps growing. A reader of the copy
// may therefore use only the tail rows that existed when the copy was made.
func (f *logFile) snapshot() *logFile {
	now := *f
	if f.tail != nil && f.tail.rows > 0 {
		now.tailChunk = f.tail.asChunk(-1)
	} else {
		now.tail = nil
	}
	return &now
}

// maxTime returns the latest time of any row.
func (f *logFile) maxTime() int64 {
	if f.tailChunk != nil {
		return f.tailChunk.lastPositionTime()
	}
	if f.tail != nil && f.tail.rows > 0 {
		return f.tail.lastPositionTime()
	}
	if n := len(f.chunks); n > 0 {
		return f.chunks[n-1].lastPositionTime()
	}
	return noTime
}
