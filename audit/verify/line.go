package verify

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// These errors, in addition to those of chain.Record.Read, say why a line is not a record.
var (
	errTruncatedLine = errors.New("the line ends in the middle of a record")
	errNoNodeName    = errors.New("the line is not an audit record: it names no node")
	errUnchained     = errors.New("the line is not part of the hash chain")
	errAltered       = errors.New("the record was altered: it does not match its hash")
	errEmptyLine     = errors.New("the line is empty")
	errConverted     = errors.New("the line has a carriage return or a byte order mark: verify a byte-for-byte copy")
	errLineTooLong   = errors.New("the line is longer than 1 MiB")
)

// line holds the parsed parts of a record.
type line struct {
	link           chain.Link
	node           string
	id             string // eventID
	name           string // eventName
	time           time.Time
	isServiceEvent bool   // an event about the trail itself, with eventSource lockstep and eventType AwsServiceEvent
	details        []byte // serviceEventDetails, if isServiceEvent is set; valid until the next line is read
}

// parse parses a line, given without its newline. If the error is errUnchained or errAltered, l.node is still valid.
func parse(b []byte) (l line, err error) {
	var r chain.Record
	if err := r.Read(b); err != nil {
		switch {
		case len(b) == 0:
			err = errEmptyLine
		case isConverted(b):
			err = errConverted
		case isTruncated(b):
			err = errTruncatedLine
		}
		return l, err
	}
	if l.node = string(r.Node); !isPrintable(l.node, maxNodeName) {
		return l, errNoNodeName
	}
	if l.id = string(r.EventID); !isPrintable(l.id, maxID) {
		l.id = ""
	}
	l.name = string(r.Name)
	if r.Timed {
		l.time = time.UnixMilli(r.At).UTC()
	}
	if l.link, err = chain.ReadLink(b); err != nil {
		return l, errUnchained
	}
	if !l.link.Fits(b) {
		return l, errAltered
	}
	if string(r.Source) == "lockstep" && string(r.Type) == "AwsServiceEvent" {
		l.isServiceEvent, l.details = true, b[r.Details.From:r.Details.To]
	}
	return l, nil
}

// isTruncated reports whether an unparsable line is the beginning of a record. After a power loss, zeros can
// take the place of the rest.
func isTruncated(b []byte) bool {
	if b = bytes.TrimRight(b, "\x00"); len(b) == 0 {
		return true
	}
	var object json.RawMessage
	return bytes.HasPrefix(b, []byte{'{'}) && !chain.Ended(b) && json.NewDecoder(bytes.NewReader(b)).Decode(&object) == io.ErrUnexpectedEOF
}

// cutJoined splits a line that a collector left unfinished when it was killed, and to which it appended the next record
// after its restart. That record is the first on a new connection, and so is a gap notice or a start.
func cutJoined(b []byte) (unfinished, next []byte, found bool) {
	i := bytes.LastIndex(b, []byte(`{"eventVersion":"`))
	if i <= 0 {
		return nil, nil, false
	}
	l, err := parse(b[i:])
	if err != nil || !l.isServiceEvent || l.name != "AuditRecordsMissed" && l.name != "AuditStarted" {
		return nil, nil, false
	}
	_, err = parse(b[:i])
	return b[:i], b[i:], err == nil || isTorn(err)
}

// separated is like all, but yields each part of a joined line on its own, with the same number.
func separated(all iter.Seq[rawLine]) iter.Seq[rawLine] {
	return func(yield func(rawLine) bool) {
		for l := range all {
			if unfinished, next, found := cutJoined(l.text); found && !l.long {
				if !yield(rawLine{number: l.number, text: unfinished}) {
					return
				}
				l.text = next
			}
			if !yield(l) {
				return
			}
		}
	}
}

// isConverted reports whether an editor or a transfer in text mode has changed the line.
func isConverted(b []byte) bool {
	return bytes.HasSuffix(b, []byte("\r")) || bytes.HasPrefix(b, []byte("\uFEFF")) ||
		bytes.HasPrefix(b, []byte("\xff\xfe")) || bytes.HasPrefix(b, []byte("\xfe\xff"))
}

// runID identifies the run that wrote the line. A run lasts from a node's start to its next stop. An eventID begins
// with a random number that the node chooses at each start.
func (l *line) runID() string { return l.id[:max(0, strings.LastIndexByte(l.id, '-'))] }

// isPrintable reports whether s is non-empty, printable ASCII without spaces, and within the given length. Text from a
// trail is checked before it is displayed, because the files may come from an untrusted source.
func isPrintable(s string, most int) bool {
	for _, c := range []byte(s) {
		if c <= ' ' || c > '~' {
			return false
		}
	}
	return s != "" && len(s) <= most
}

// rawLine is a line without its newline, truncated to maxLine bytes.
type rawLine struct {
	number    int
	text      []byte // valid until the next line is read
	long      bool   // whether the line had more than maxLine bytes
	noNewline bool   // whether the file ends without a newline after this line
}

// lines iterates over the lines of in. A read error is stored in *failed.
func lines(in io.Reader, failed *error) iter.Seq[rawLine] {
	return func(yield func(rawLine) bool) {
		r := bufio.NewReaderSize(in, 16<<10)
		var buf []byte
		for number := 1; ; number++ {
			l := rawLine{number: number}
			buf = buf[:0]
			for {
				part, err := r.ReadSlice('\n')
				if len(buf) <= maxLine {
					buf = append(buf, part...)
				}
				if err == nil {
					break
				}
				if err == io.EOF {
					l.noNewline = true
					break
				}
				if err != bufio.ErrBufferFull {
					*failed = fmt.Errorf("the rest of the file cannot be read: %w", err)
					return
				}
			}
			if l.noNewline && len(buf) == 0 {
				return
			}
			l.text = bytes.TrimSuffix(buf, []byte{'\n'})
			if l.long = len(l.text) > maxLine; l.long {
				l.text = l.text[:maxLine]
			}
			if !yield(l) || l.noNewline {
				return
			}
		}
	}
}
