package audit

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/seekgzip"
)

const (
	initialScanBytes = 64 << 10 // bytes scanned first at one end of a file; doubled on each retry
	maxScanBytes     = 64 << 20 // most bytes scanned at one end of a file for a chained record
	maxFilesSearched = 8        // number of rotated files searched for the end of the chain
)

// stoppedMark identifies the line of an AuditStopped record. A caller cannot forge it inside another record, because
// quotes inside strings are escaped.
var stoppedMark = []byte(`,"eventSource":"` + serviceEventSource + `","eventName":"` + eventStopped + `",`)

// missedMark is like stoppedMark, for AuditRecordsMissed.
var missedMark = []byte(`,"eventSource":"` + serviceEventSource + `","eventName":"` + eventMissed + `",`)

// findChainEnd returns the last record of the hash chain. It looks in the current file and, if that file has no chained
// record yet, in the rotated files. If node is not empty, only its records count.
func (s *FileSink) findChainEnd(node string) (Found, error) {
	found, size, err := s.findInFile(node)
	if err != nil || found.Seq != 0 || size < 0 {
		return found, err
	}
	older, err := s.rotatedFiles()
	if err != nil {
		return Found{}, err
	}
	plain := map[string]bool{}
	for _, f := range older {
		plain[f.path] = true
	}
	// Ignore a compressed file if its uncompressed original still exists, because the copy may be incomplete.
	older = slices.DeleteFunc(older, func(f rotatedFile) bool {
		return f.zipped && plain[strings.TrimSuffix(f.path, chain.Compressed)]
	})
	older = older[max(0, len(older)-maxFilesSearched):]
	begins, damaged := uint64(0), map[string]error{}
	// Read every file instead of only the newest. The order may rest on modification times, which copying changes.
	for _, f := range older {
		first, last, err := rangeOf(f.path, node)
		if err != nil {
			damaged[f.path] = err
			continue
		}
		begins = max(begins, first.Seq)
		if last.Seq > found.Seq {
			found = last
		}
	}
	for _, f := range older {
		err := damaged[f.path]
		if err == nil {
			continue
		}
		// A damaged file can be ignored only if a readable file is known to start later in the chain.
		if first := firstReadableSeq(f.path); first == 0 || first >= begins {
			return Found{}, fmt.Errorf("the last audit records may be in %s, which cannot be read: replace the file "+
				"with an intact copy, or move it away (records that exist only in that file then count as "+
				"missing): %w", f.path, err)
		}
		s.options.Logger.Warn("a rotated audit file cannot be read; the audit log continues from a later file",
			"file", f.path, "error", err)
	}
	found.Clean = found.Clean && size == 0 // If the current file has content, something was written after AuditStopped.
	return found, nil
}

// findInFile looks for the end of the chain in the current file only. The file need not be open for writing, or even
// exist. If it is not a regular file, it is not searched and size is -1.
func (s *FileSink) findInFile(node string) (found Found, size int64, err error) {
	f := s.out
	if f == nil {
		if f, err = s.options.files.read(s.path); errors.Is(err, os.ErrNotExist) {
			return Found{}, 0, nil
		} else if err != nil {
			return Found{}, 0, err
		}
		defer f.Close()
	}
	info, err := f.Stat()
	if err != nil {
		return Found{}, 0, err
	}
	if !info.Mode().IsRegular() {
		return Found{}, -1, nil
	}
	size = info.Size()
	torn, err := endsTorn(f, size)
	if err != nil {
		return Found{}, 0, err
	}
	if torn { // A record that lacks only its newline counts as complete, because the next write adds the newline.
		found, err = lastRecord(newlineTerminated{f, size}, size+1, node)
	} else {
		found, err = lastRecord(f, size, node)
	}
	return found, size, err
}

// hasOtherRecord reports whether the beginning of the current file has a record of this number with another hash.
func (s *FileSink) hasOtherRecord(seq uint64, hash chain.Hash) bool {
	f, err := s.options.files.read(s.path)
	if err != nil {
		return false
	}
	defer f.Close()
	for lines := bufio.NewScanner(io.NewSectionReader(f, 0, maxScanBytes)); lines.Scan(); {
		if link, err := chain.ReadLink(lines.Bytes()); err == nil && link.Seq >= seq {
			return link.Seq == seq && link.Hash != hash
		}
	}
	return false
}

// newlineTerminated reads a file of the given size as if it were followed by a newline.
type newlineTerminated struct {
	io.ReaderAt
	size int64
}

func (e newlineTerminated) ReadAt(b []byte, off int64) (int, error) {
	n, err := e.ReaderAt.ReadAt(b, off)
	if n < len(b) && off+int64(n) == e.size {
		b[n] = '\n'
		return n + 1, io.EOF
	}
	return n, err
}

// rangeOf returns the first and last chain positions in a file, or zero values if the file has no chained record.
// If node is not empty, last is the last record of that node.
func rangeOf(path, node string) (first chain.Link, last Found, err error) {
	f, err := seekgzip.Open(path)
	if err != nil {
		return first, last, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return first, last, err
	}
	if last, err = lastRecord(f, size, node); err != nil || last.Seq == 0 {
		return first, last, err
	}
	first, err = firstRecord(f, size)
	return first, last, err
}

// firstReadableSeq returns the first sequence number that can be read from a damaged file, or 0.
func firstReadableSeq(path string) uint64 {
	f, err := seekgzip.Open(path)
	if err != nil {
		return 0
	}
	defer f.Close()
	text := make([]byte, initialScanBytes)
	n, _ := f.ReadAt(text, 0) // Use the bytes that precede the damage.
	for line := range bytes.Lines(text[:n]) {
		line, whole := bytes.CutSuffix(line, []byte("\n"))
		if link, err := chain.ReadLink(line); whole && err == nil && link.Fits(line) {
			return link.Seq
		}
	}
	return 0
}

// lastRecord searches a file of the given size for the last complete line that is linked into the hash chain. It skips
// incomplete lines, and lines from older releases that have no link. The result is Clean if the line is AuditStopped
// and ends the file. If node is not empty, it also skips the lines of other nodes.
func lastRecord(f io.ReaderAt, size int64, node string) (Found, error) {
	mark := []byte(`"additionalEventData":{"node":"` + node + `"`)
	for look := int64(initialScanBytes); ; look *= 2 {
		look = min(look, size, maxScanBytes)
		text, err := readAt(f, size-look, look)
		if err != nil {
			return Found{}, err
		}
		whole := bytes.LastIndexByte(text, '\n') // Anything after the last newline is an incomplete line.
		for whole >= 0 {
			line := text[:whole]
			whole = bytes.LastIndexByte(line, '\n')
			if whole < 0 && look < size {
				break // The line may start before the scanned range.
			}
			if node != "" && !bytes.Contains(line[whole+1:], mark) {
				text = text[:whole+1]
				continue
			}
			if link, err := chain.ReadLink(line[whole+1:]); err == nil {
				end := len(line) + len("\n")
				line = line[whole+1:]
				var r chain.Record
				if !link.Fits(line) || r.Read(line) != nil { // A damaged name must not lock a node out of its file.
					r.Node = nil
				}
				if node != "" && string(r.Node) != node {
					continue
				}
				return Found{Seq: link.Seq, Hash: link.Hash, node: string(r.Node),
					beforeNotices: beforeNotices(text[:end]),
					Clean:         end == len(text) && bytes.Contains(line, stoppedMark)}, nil
			}
		}
		if look >= min(size, maxScanBytes) {
			return Found{}, nil
		}
	}
}

// beforeNotices returns Found.beforeNotices for the last lines of a file.
func beforeNotices(text []byte) (before *chainPos) {
	var other chainPos
	for line := range bytes.SplitSeq(text, []byte("\n")) {
		switch link, err := chain.ReadLink(line); {
		case err != nil:
		case bytes.Contains(line, missedMark):
			before = &other
		default:
			other, before = chainPos{link.Seq, link.Hash}, nil
		}
	}
	return before
}

// firstRecord returns the link of the first chained line, or the zero Link if the file has no such line.
func firstRecord(f io.ReaderAt, size int64) (chain.Link, error) {
	for look := int64(initialScanBytes); ; look *= 2 {
		look = min(look, size, maxScanBytes)
		text, err := readAt(f, 0, look)
		if err != nil {
			return chain.Link{}, err
		}
		for line := range bytes.Lines(text) {
			if line, whole := bytes.CutSuffix(line, []byte("\n")); whole {
				if link, err := chain.ReadLink(line); err == nil {
					return link, nil
				}
			}
		}
		if look >= min(size, maxScanBytes) {
			return chain.Link{}, nil
		}
	}
}

func readAt(f io.ReaderAt, from, n int64) ([]byte, error) {
	b := make([]byte, n)
	if got, err := f.ReadAt(b, from); got < len(b) && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("reading its end: %w", err)
	} else {
		return b[:got], nil
	}
}
