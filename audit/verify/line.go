package verify

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// These errors, in addition to those of chain.Record.Read, say why a line is not a record.
var (
	errTruncatedLine = errors.New("the line ends in the middle of a record")
	errNoNodeName    = errors.New("the last member of the line names no node")
	errUnchained     = errors.New("the line does not end with its place in the chain")
	errLineTooLong   = errors.New("the line is longer than 1 MiB")
)

// line holds the parsed parts of a record.
type line struct {
	link           chain.Link
	altered        bool // the line does not match its hash
	node           string
	id             string // eventID
	name           string // eventName
	time           time.Time
	isServiceEvent bool   // an event about the trail itself, with eventSource lockstep and eventType AwsServiceEvent
	details        []byte // a private copy of serviceEventDetails, if isServiceEvent is set
}

// parse parses a line, given without its newline. If the error is errUnchained, l.node is still valid.
func parse(b []byte) (l line, err error) {
	var r chain.Record
	if err := r.Read(b); err != nil {
		if isTruncated(b) {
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
	l.altered = !l.link.Fits(b)
	if string(r.Source) == "lockstep" && string(r.Type) == "AwsServiceEvent" {
		l.isServiceEvent, l.details = true, bytes.Clone(b[r.Details.From:r.Details.To])
	}
	return l, nil
}

// isTruncated reports whether an unparsable line is the beginning of a record.
func isTruncated(b []byte) bool {
	var object json.RawMessage
	return bytes.HasPrefix(b, []byte{'{'}) && !chain.Ended(b) && json.NewDecoder(bytes.NewReader(b)).Decode(&object) == io.ErrUnexpectedEOF
}

// runID identifies the run that wrote the line. A run lasts from a node's start to its next stop. The ID is valid only
// if l.isServiceEvent is set. The eventID of such a line begins with a random number that the node chooses at each
// start.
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
