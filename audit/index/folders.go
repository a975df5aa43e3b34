package index

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"strings"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// folderSet is a Bloom filter of the folders above the resources of one record. A folder is any start of an ARN that
// ends with a slash. The set may seem to have a folder that was never added, but it never lacks one that was.
type folderSet uint64

// anyFolder is the set of a row whose line was not read. No search rules it out.
const anyFolder = ^folderSet(0)

// foldersAbove returns the folders that contain an ARN. A folder contains itself.
func foldersAbove(arn []byte) (set folderSet) {
	var h uint32
	for part := range bytes.SplitAfterSeq(arn, []byte("/")) {
		if bytes.HasSuffix(part, []byte("/")) {
			h = crc32.Update(h, crcTable, part)
			set |= 1<<(h&63) | 1<<(h>>8&63) | 1<<(h>>16&63) | 1<<(h>>24&63)
		}
	}
	return set
}

func foldersOf(rec *chain.Record) folderSet {
	return foldersAbove(rec.Resources[0].ARN) | foldersAbove(rec.Resources[1].ARN)
}

const (
	folderSetSize  = 8
	folderSlotSize = crc32.Size + maxRows*folderSetSize
)

// folderSlot holds the folder sets of one chunk, after their checksum.
type folderSlot [folderSlotSize]byte

func (b *folderSlot) get(row int) folderSet {
	return folderSet(binary.LittleEndian.Uint64(b[crc32.Size+row*folderSetSize:]))
}

func (b *folderSlot) put(row int, set folderSet) {
	binary.LittleEndian.PutUint64(b[crc32.Size+row*folderSetSize:], uint64(set))
}

// used returns the part of the slot that is stored.
func (b *folderSlot) used(c *chunk) []byte { return b[:crc32.Size+c.rows*folderSetSize] }

// checksum also covers the chunk's header, so a slot that was written for other records is invalid. It leaves out the
// header's own checksum, with which every header would have the same CRC.
func (b *folderSlot) checksum(c *chunk) uint32 {
	header := c.appendHeader(nil)[:chunkHeaderSize-crc32.Size]
	return crc32.Update(crc32.Checksum(header, crcTable), crcTable, b.used(c)[crc32.Size:])
}

// load reads the chunk's slot, and reports whether it is valid.
func (b *folderSlot) load(file *os.File, c *chunk) bool {
	_, err := file.ReadAt(b.used(c), c.number*folderSlotSize)
	return err == nil && binary.LittleEndian.Uint32(b[:]) == b.checksum(c)
}

// store writes the chunk's slot. It needs no lock and ignores failures, because a search rebuilds an invalid slot.
func (b *folderSlot) store(file *os.File, c *chunk) {
	binary.LittleEndian.PutUint32(b[:], b.checksum(c))
	_, _ = file.WriteAt(b.used(c), c.number*folderSlotSize)
}

// foldersPath ends with indexSuffix so that the file is removed with its index.
func (f *logFile) foldersPath() string {
	return strings.TrimSuffix(f.indexPath, indexSuffix) + ".folders1" + indexSuffix
}

func (f *logFile) openFolders() (*os.File, error) {
	return os.OpenFile(f.foldersPath(), os.O_RDWR|os.O_CREATE, 0o600)
}

// filterByFolder drops the candidate rows whose folder sets rule out the query's subtree.
func (s *search) filterByFolder(c *chunk) error {
	if s.q.Subtree == nil {
		return nil
	}
	sets, err := s.folderSets(c)
	if sets == nil {
		return err
	}
	want := foldersAbove([]byte(s.q.Subtree.Prefix))
	for i := range c.rows {
		if sets.get(i)&want != want {
			s.candidates.drop(i)
		}
	}
	return nil
}

// folderSets returns the sets of the open chunk, or nil if the search has to do without them.
func (s *search) folderSets(c *chunk) (*folderSlot, error) {
	if c == s.log.tailChunk {
		return &s.log.tail.folders, nil
	}
	file, err := s.log.openFolders()
	if err != nil {
		return nil, nil
	}
	defer file.Close()
	if !s.folders.load(file, c) {
		if err := s.rebuildFolders(c); errors.Is(err, errUnreadable) {
			return nil, nil // The search reports the lines that it needs and cannot read.
		} else if err != nil {
			return nil, err
		}
		s.folders.store(file, c)
	}
	return &s.folders, nil
}

// rebuildFolders fills s.folders from the lines of the open chunk. Later searches use the result too, so it goes beyond
// the candidates of this one.
func (s *search) rebuildFolders(c *chunk) error {
	var rows bitmap
	rows.fill(c.rows)
	if err := s.filterBySubtree(c, &rows); err != nil {
		return err
	}
	offsets, err := s.columnReader.column(colOffset)
	if err != nil {
		return err
	}
	for i := range c.rows {
		s.folders.put(i, anyFolder)
	}
	for i := rows.last(c.rows); i >= 0; i = rows.last(i) {
		line, err := s.readLine(c, i, c.start+int64(columnValue(offsets, i)))
		if err != nil {
			return err
		}
		if s.rec.read(line) != nil {
			s.folders.put(i, foldersOf(&s.rec.Record))
		}
	}
	return nil
}
