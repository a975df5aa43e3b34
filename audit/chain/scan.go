package chain

import (
	"encoding/json"
	"errors"
	"unicode/utf8"
)

// What a line that is no record is.
var (
	ErrNoObject = errors.New("the line is not one JSON object without blanks")
	ErrText     = errors.New("the line is not UTF-8")
	ErrNames    = errors.New("the line names a member twice, or with an escape")
)

// Bounds of what is read. In records of ours 5 objects and lists stand in each other, and 30 names are kept at once.
const (
	maxDepth = 64
	maxNames = 40
)

// scanner reads JSON (RFC 8259) without blanks. After an error it stands at the end of the line, where nothing can be read.
type scanner struct {
	b     []byte
	i     int
	err   error
	names [maxNames][]byte // of the objects around i whose members are read
	named int
}

func (s *scanner) peek() byte {
	if s.i < len(s.b) {
		return s.b[s.i]
	}
	return 0
}

func (s *scanner) fail(err error) {
	if s.err == nil {
		s.err = err
	}
	s.i = len(s.b)
}

// members yields the name of each member of the object at which s stands. The loop reads the value, or it is skipped. What is no
// object has no members.
func (s *scanner) members(yield func(name []byte) bool) {
	if s.peek() != '{' {
		s.skip(0)
		return
	}
	first := s.named
	for more := s.open('}'); more; more = s.next('}') {
		name := s.name()
		if len(name) == 0 || s.named == maxNames {
			s.fail(ErrNames)
			return
		}
		for _, n := range s.names[first:s.named] {
			if len(n) == len(name) && n[0] == name[0] && string(n) == string(name) { // the first two are cheap, and mostly enough
				s.fail(ErrNames)
				return
			}
		}
		s.names[s.named] = name
		s.named++
		value := s.i
		if !yield(name) {
			return
		}
		if s.i == value {
			s.skip(0)
		}
	}
	s.named = first
}

// text reads a value and returns what it says, if it is a string.
func (s *scanner) text() []byte {
	if s.peek() != '"' {
		s.skip(0)
		return nil
	}
	from := s.i
	if text, plain := s.quoted(); plain {
		return text
	}
	var text string
	_ = json.Unmarshal(s.b[from:s.i], &text) // what is wrong with it is noted
	return []byte(text)
}

// skip reads any value.
func (s *scanner) skip(depth int) {
	if depth == maxDepth {
		s.fail(ErrNoObject)
	}
	switch s.peek() {
	case '{':
		for more := s.open('}'); more; more = s.next('}') {
			s.name()
			s.skip(depth + 1)
		}
	case '[':
		for more := s.open(']'); more; more = s.next(']') {
			s.skip(depth + 1)
		}
	case '"':
		s.quoted()
	case 't':
		s.word("true")
	case 'f':
		s.word("false")
	case 'n':
		s.word("null")
	default:
		s.number()
	}
}

// open goes into an object or a list, and reports whether there is something in it.
func (s *scanner) open(end byte) bool {
	s.i++
	if s.peek() != end {
		return true
	}
	s.i++
	return false
}

// next advances after a value, to the next value or past the closing delimiter.
func (s *scanner) next(end byte) bool {
	c := s.peek()
	if c != ',' && c != end {
		s.fail(ErrNoObject)
		return false
	}
	s.i++
	return c == ','
}

// name reads a member up to its value. It returns nil for a name that is not plain.
func (s *scanner) name() []byte {
	if s.peek() != '"' {
		s.fail(ErrNoObject)
		return nil
	}
	name, _ := s.quoted()
	if s.peek() != ':' {
		s.fail(ErrNoObject)
		return nil
	}
	s.i++
	return name
}

// special marks the bytes that do not stand for themselves in a string, or not alone.
var special = func() (t [256]bool) {
	for c := range t {
		t[c] = c < ' ' || c == '"' || c == '\\' || c >= utf8.RuneSelf
	}
	return t
}()

// quoted reads a string and returns what is between its quotes, if that is plain: ASCII without escapes.
func (s *scanner) quoted() (text []byte, plain bool) {
	s.i++
	rest := s.b[s.i:]
	for n, c := range rest {
		if !special[c] {
			continue
		}
		if c == '"' {
			s.i += n + 1
			return rest[:n], true
		}
		break
	}
	s.odd()
	return nil, false
}

// odd reads a string that is not plain; s stands behind its first quote.
func (s *scanner) odd() {
	from := s.i - 1
	for s.i < len(s.b) && s.b[s.i] != '"' {
		if s.b[s.i] == '\\' {
			s.i++
		}
		s.i++
	}
	s.i = min(s.i+1, len(s.b))
	switch text := s.b[from:s.i]; {
	case !json.Valid(text):
		s.fail(ErrNoObject)
	case !utf8.Valid(text):
		s.fail(ErrText)
	}
}

func (s *scanner) word(w string) {
	for i := range len(w) {
		if s.peek() != w[i] {
			s.fail(ErrNoObject)
			return
		}
		s.i++
	}
}

// number reads -? (0 | [1-9][0-9]*) (. [0-9]+)? ([eE] [+-]? [0-9]+)?
func (s *scanner) number() {
	if s.peek() == '-' {
		s.i++
	}
	if s.peek() == '0' {
		s.i++
	} else {
		s.digits()
	}
	if s.peek() == '.' {
		s.i++
		s.digits()
	}
	if s.peek()|0x20 == 'e' {
		s.i++
		if c := s.peek(); c == '+' || c == '-' {
			s.i++
		}
		s.digits()
	}
}

func (s *scanner) digits() {
	start := s.i
	for c := s.peek(); c >= '0' && c <= '9'; c = s.peek() {
		s.i++
	}
	if s.i == start {
		s.fail(ErrNoObject)
	}
}
