package chain

import (
	"encoding/json"
	"errors"
	"unicode/utf8"
)

// The errors for a line that is not a valid record.
var (
	ErrNoObject = errors.New("the line is not one JSON object without spaces")
	ErrText     = errors.New("the line is not UTF-8")
	ErrNames    = errors.New("the line has a duplicate or escaped field name")
)

// Limits of the scanner. maxDepth limits the nesting, and maxNames limits the field names that are remembered to detect
// duplicates. Lockstep's own records need 5 and 30.
const (
	maxDepth = 64
	maxNames = 40
)

// scanner reads JSON (RFC 8259) that has no whitespace between tokens. After an error it is positioned at the end of
// the line, so all further reads fail.
type scanner struct {
	b        []byte
	i        int
	err      error
	names    [maxNames][]byte // field names seen so far in the enclosing objects
	numNames int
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

// fields yields the name of each field of the object at the current position. The scanner skips any value that the loop
// body does not read. A value that is not an object has no fields.
func (s *scanner) fields(yield func(name []byte) bool) {
	if s.peek() != '{' {
		s.skip(0)
		return
	}
	first := s.numNames
	for more := s.open('}'); more; more = s.next('}') {
		name := s.name()
		if len(name) == 0 || s.numNames == maxNames {
			s.fail(ErrNames)
			return
		}
		for _, n := range s.names[first:s.numNames] {
			// Compare the length and the first byte first: this is cheap, and tells most names apart.
			if len(n) == len(name) && n[0] == name[0] && string(n) == string(name) {
				s.fail(ErrNames)
				return
			}
		}
		s.names[s.numNames] = name
		s.numNames++
		value := s.i
		if !yield(name) {
			return
		}
		if s.i == value {
			s.skip(0)
		}
	}
	s.numNames = first
}

// text reads a value and returns its content if it is a string, or nil otherwise.
func (s *scanner) text() []byte {
	if s.peek() != '"' {
		s.skip(0)
		return nil
	}
	from := s.i
	if text, plain := s.readQuoted(); plain {
		return text
	}
	var text string
	_ = json.Unmarshal(s.b[from:s.i], &text) // If the string is invalid, s.readQuoted has already set s.err.
	return []byte(text)
}

// skip skips a value of any type.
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
		s.readQuoted()
	case 't':
		s.skipLiteral("true")
	case 'f':
		s.skipLiteral("false")
	case 'n':
		s.skipLiteral("null")
	default:
		s.skipNumber()
	}
}

// open enters an object or array and reports whether it has any content.
func (s *scanner) open(end byte) bool {
	s.i++
	if s.peek() != end {
		return true
	}
	s.i++
	return false
}

// next consumes the byte after a value, which must be a comma or the given closing delimiter. It reports whether
// another value follows.
func (s *scanner) next(end byte) bool {
	c := s.peek()
	if c != ',' && c != end {
		s.fail(ErrNoObject)
		return false
	}
	s.i++
	return c == ','
}

// name reads a field's name and the colon after it. It returns nil unless the name is ASCII without escapes.
func (s *scanner) name() []byte {
	if s.peek() != '"' {
		s.fail(ErrNoObject)
		return nil
	}
	name, _ := s.readQuoted()
	if s.peek() != ':' {
		s.fail(ErrNoObject)
		return nil
	}
	s.i++
	return name
}

// specialByte marks the bytes that end the fast path in a string: control characters, quotes, backslashes and non-ASCII
// bytes.
var specialByte = func() (t [256]bool) {
	for c := range t {
		t[c] = c < ' ' || c == '"' || c == '\\' || c >= utf8.RuneSelf
	}
	return t
}()

// readQuoted reads a string. It returns the content only if the string is plain, which means ASCII without escapes.
func (s *scanner) readQuoted() (text []byte, plain bool) {
	s.i++
	rest := s.b[s.i:]
	for n, c := range rest {
		if !specialByte[c] {
			continue
		}
		if c == '"' {
			s.i += n + 1
			return rest[:n], true
		}
		break
	}
	s.skipComplexString()
	return nil, false
}

// skipComplexString skips and validates a string that is not plain. s must be positioned after the opening quote.
func (s *scanner) skipComplexString() {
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

// skipLiteral consumes the JSON literal w, such as "true", and fails if the input differs.
func (s *scanner) skipLiteral(w string) {
	for i := range len(w) {
		if s.peek() != w[i] {
			s.fail(ErrNoObject)
			return
		}
		s.i++
	}
}

// skipNumber reads -? (0 | [1-9][0-9]*) (. [0-9]+)? ([eE] [+-]? [0-9]+)?
func (s *scanner) skipNumber() {
	if s.peek() == '-' {
		s.i++
	}
	if s.peek() == '0' {
		s.i++
	} else {
		s.skipDigits()
	}
	if s.peek() == '.' {
		s.i++
		s.skipDigits()
	}
	if s.peek()|0x20 == 'e' {
		s.i++
		if c := s.peek(); c == '+' || c == '-' {
			s.i++
		}
		s.skipDigits()
	}
}

func (s *scanner) skipDigits() {
	start := s.i
	for c := s.peek(); c >= '0' && c <= '9'; c = s.peek() {
		s.i++
	}
	if s.i == start {
		s.fail(ErrNoObject)
	}
}
