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

// maxLine is the longest line, in bytes, that is looked at; records of ours are far shorter.
const maxLine = 1 << 20

// errMoved says that a path names another file than it did.
var errMoved = errors.New("the audit file was moved")

// inode is which file it is, whatever its name.
type inode struct{ dev, ino uint64 }

func inodeOf(info fs.FileInfo) inode {
	f, _ := platform.FileOf(info)
	return inode{f.Device, f.Number}
}

// logFile is one file of the trail and its index. A copy of the struct is a stable snapshot, because the files are append-only.
type logFile struct {
	path   string // of what is read: the file of the trail, or a copy, see copies
	inode  inode  // of what is read
	source inode  // of the file of the trail
	zipped int64  // bytes of the file of the trail, if that is compressed; 0: it is plain
	whole  bool   // it is compressed, and all of it was read: nothing will be added

	modified time.Time // of the file of the trail, when it was looked at
	checked  time.Time // when that was; the same modification time says something only if this is later by settle

	index string   // path of the index file
	hash  [32]byte // of the first record's line
	seq   uint64   // of the first record; 0: it has none

	first   int64    // time of the first row; noTime before there is one
	end     int64    // what was read; the start of a line unless skipping
	long    bool     // end is within a line that is too long
	chunks  []*chunk // in the index file
	size    int64    // of the index file; 0: it is to be made
	tail    *tail    // rows after the chunks; nil: none yet
	partial *chunk   // of a copy: what tail had; nil: no rows
	skipped int64    // lines that are no records, those of tail aside
}

// id stands for the file in a Position.
func (f *logFile) id() uint64 {
	var id uint64
	for _, b := range f.hash[:8] {
		id = id<<8 | uint64(b)
	}
	return id
}

// openLog finds out which file of a trail stands at path; nil while it has no record. Its index is not loaded yet.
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
	f := &logFile{path: path, inode: inodeOf(info), source: inodeOf(info), hash: sha256.Sum256(line), first: noTime}
	if zipped, ours := file.Compressed(); zipped {
		f.zipped = info.Size()
		if !ours {
			f.path = "" // it cannot be read at any place
		}
	}
	if link, err := chain.ReadLink(line); err == nil {
		f.seq = link.Seq
	}
	f.index = filepath.Join(dir, fmt.Sprintf("%020d-%x%s", f.seq, f.hash[:8], suffix))
	return f, nil
}

// firstRecord returns the line of the first record, without its newline; nil when the file does not begin with '{' or has none in
// its first maxLine bytes.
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

// forget begins the index anew.
func (f *logFile) forget() {
	f.first, f.end, f.long, f.chunks, f.size, f.tail, f.skipped, f.whole = noTime, 0, false, nil, 0, nil, 0, false
}

// load takes what the index file has, as far as it is whole. An error means that there is nothing to be taken.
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
	file, err := os.Open(f.index)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	head := make([]byte, fileHeader)
	if _, err := file.ReadAt(head, 0); err != nil || string(head[:len(magic)]) != magic || !bytes.Equal(head[len(magic):], f.hash[:]) {
		return errDamaged
	}
	f.size = int64(len(head))
	var last *chunk
	for b := make([]byte, headerSize); ; {
		if _, err := file.ReadAt(b, f.size); err != nil {
			break
		}
		c, err := readHeader(b, f.size, last)
		if err != nil || f.size+c.size() > info.Size() || c.end > logSize {
			break
		}
		f.add(c)
		last = c
	}
	if last == nil {
		return nil
	}
	f.first, f.end = f.chunks[0].base, last.end
	if !endsLine(log, last.end) {
		return errDamaged // this is not the file that was indexed
	}
	f.whole = f.zipped > 0 && f.end == logSize
	return nil
}

func (f *logFile) add(c *chunk) {
	f.chunks = append(f.chunks, c)
	f.size = c.at + c.size()
	f.skipped += int64(c.skipped)
}

var buffers = sync.Pool{New: func() any { return new([maxLine]byte) }}

// follow reads what was added to the file, until ctx ends. A torn line at the end waits for its newline.
func (f *logFile) follow(ctx context.Context) error {
	if f.whole {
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
	if f.end > 0 && !f.long && !endsLine(file, f.end) {
		f.inode, f.source = inode{}, inode{} // it was written anew under its name
		return errMoved
	}
	buf := buffers.Get().(*[maxLine]byte)
	defer buffers.Put(buf)
	for ctx.Err() == nil {
		n, err := file.ReadAt(buf[:], f.end)
		if n == 0 || err != nil && err != io.EOF {
			if err == io.EOF {
				f.whole, err = f.zipped > 0, nil
			}
			return err
		}
		read, failed := f.lines(buf[:n])
		if failed != nil {
			return failed
		}
		switch {
		case read > 0:
		case n < len(buf):
			f.whole = f.zipped > 0
			return nil
		default: // one line fills the buffer
			f.long = true
			f.end += int64(n)
		}
	}
	return nil
}

// endsLine reports whether a line ends before a place of the file.
func endsLine(file io.ReaderAt, at int64) bool {
	var b [1]byte
	_, err := file.ReadAt(b[:], at-1)
	return err == nil && b[0] == '\n'
}

// lines takes the whole lines of b, which stands in the file at end, and returns how many bytes they are.
func (f *logFile) lines(b []byte) (read int, err error) {
	var rec chain.Record
	for {
		n := bytes.IndexByte(b[read:], '\n')
		if n < 0 {
			return read, nil
		}
		line := b[read : read+n]
		if f.tail == nil {
			f.renew()
		}
		known := !f.long && rec.Read(line) == nil && rec.Timed
		if f.tail.rows == maxRows || known && !f.tail.fits(f.end, rec.At) {
			if err := f.flush(); err != nil {
				return read, err
			}
			f.renew()
		}
		if known {
			if f.first == noTime {
				f.first = rec.At
			}
			f.tail.add(&rec, f.end)
		} else {
			f.tail.skipped++
		}
		f.long = false
		read += n + 1
		f.end += int64(n) + 1
		f.tail.end = f.end
	}
}

// renew begins a tail at the end of what was read. It counts the skipped lines of one without rows, which is not written.
func (f *logFile) renew() {
	skipped := uint32(0)
	if f.tail != nil {
		skipped = f.tail.skipped
	}
	before := int64(noTime)
	if n := len(f.chunks); n > 0 {
		before = f.chunks[n-1].high()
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
	at, flags := f.size, os.O_WRONLY
	if at == 0 {
		b = append(append(make([]byte, 0, int64(fileHeader)+t.size()), magic...), f.hash[:]...)
		at, flags = int64(fileHeader), flags|os.O_CREATE
		if err := os.MkdirAll(filepath.Dir(f.index), 0o700); err != nil {
			return err
		}
	}
	file, err := os.OpenFile(f.index, flags, 0o600)
	if errors.Is(err, fs.ErrNotExist) && f.size > 0 { // somebody deleted it: it is made again
		f.forget()
		return errMoved
	}
	if err != nil {
		return err
	}
	defer file.Close()
	if err := file.Truncate(f.size); err != nil { // what is behind is torn
		return err
	}
	if _, err := file.WriteAt(t.appendChunk(b), f.size); err != nil {
		return err
	}
	f.add(t.written(at))
	f.tail = nil
	return nil
}

// copy returns the file as it is now. Its tail goes on to grow: only the rows that partial tells of may be read.
func (f *logFile) copy() *logFile {
	now := *f
	if f.tail != nil && f.tail.rows > 0 {
		now.partial = f.tail.written(-1)
	} else {
		now.tail = nil
	}
	return &now
}

// high is the greatest time of the rows.
func (f *logFile) high() int64 {
	if f.partial != nil {
		return f.partial.high()
	}
	if f.tail != nil && f.tail.rows > 0 {
		return f.tail.high()
	}
	if n := len(f.chunks); n > 0 {
		return f.chunks[n-1].high()
	}
	return noTime
}
