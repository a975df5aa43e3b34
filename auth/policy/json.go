package policy

import (
	"encoding/json/jsontext"
	"errors"
	"io"
	"strings"
	"unicode/utf8"
)

// These are the limits on a document.
const (
	maxText   = 64 << 10
	maxDepth  = 8
	maxValues = 1000

	// maxWildcards limits the cost of matching. The worst case is the number of wildcards times the length of the
	// matched text.
	maxWildcards = 1000
)

// node is a JSON value with its offset in the document.
type node struct {
	kind   byte // a jsontext.Kind: '{', '[', '"', '0' (number), 't' (true), 'f' (false) or 'n' (null)
	offset int
	end    int    // the offset after a string
	text   string // a string's value, or a number or boolean as written
	fields []jsonField
	items  []node
}

// jsonField is one name and value of a JSON object.
type jsonField struct {
	name   string
	offset int // offset of the name
	value  node
}

// list returns the items of an array. Any other node becomes a list of one item.
func (n *node) list() []node {
	if n.kind == '[' {
		return n.items
	}
	return []node{*n}
}

// position converts an offset to a line and a column, both counted from 1.
func position(text string, offset int) (line, column int) {
	offset = min(offset, len(text))
	before := text[:offset]
	return strings.Count(before, "\n") + 1, utf8.RuneCountInString(before[strings.LastIndexByte(before, '\n')+1:]) + 1
}

// parseError is an error at an offset in the document. Parse converts it to a SyntaxError.
type parseError struct {
	offset  int
	message string
}

// decoder parses a document into nodes and enforces the limits. It panics with a parseError, which Parse recovers.
type decoder struct {
	text      string
	json      *jsontext.Decoder
	numValues int
}

func decode(text string) node {
	if len(text) > maxText {
		panic(parseError{maxText, "A policy document can have at most 65536 bytes."})
	}
	for i, r := range text {
		if r == utf8.RuneError {
			if _, size := utf8.DecodeRuneInString(text[i:]); size == 1 {
				panic(parseError{i, "The document is not valid UTF-8."})
			}
		}
	}
	d := decoder{text: text, json: jsontext.NewDecoder(strings.NewReader(text), jsontext.AllowDuplicateNames(true))}
	root := d.value(1)
	if rest := strings.TrimLeft(text[d.json.InputOffset():], " \t\r\n"); rest != "" {
		panic(parseError{len(text) - len(rest), "There is text after the end of the document: remove it."})
	}
	return root
}

// nextOffset returns the offset of the next token.
func (d *decoder) nextOffset() int {
	at := int(d.json.InputOffset())
	for at < len(d.text) && strings.IndexByte(" \t\r\n,:", d.text[at]) >= 0 {
		at++
	}
	return at
}

// next reads a token and returns it with its offset.
func (d *decoder) next() (jsontext.Token, int) {
	start := d.nextOffset()
	token, err := d.json.ReadToken()
	if err == nil {
		return token, start
	}
	var syntax *jsontext.SyntacticError
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		panic(parseError{len(d.text), "The document ends too early: a value, a quote or a closing bracket is missing."})
	case errors.As(err, &syntax):
		panic(parseError{int(syntax.ByteOffset), "The document is not valid JSON: " + syntax.Err.Error() + "."})
	}
	panic(parseError{start, "The document is not valid JSON."})
}

func (d *decoder) value(depth int) node {
	token, start := d.next()
	if d.numValues++; d.numValues > maxValues {
		panic(parseError{start, "A policy document can have at most 1000 values."})
	}
	n := node{kind: byte(token.Kind()), offset: start}
	switch n.kind {
	case '{', '[':
		if depth > maxDepth {
			panic(parseError{start, "A policy document can be nested at most 8 levels deep."})
		}
		if n.kind == '{' {
			n.fields = d.fields(depth)
		} else {
			n.items = d.items(depth)
		}
	default:
		n.text = token.String()
		n.end = int(d.json.InputOffset())
	}
	return n
}

func (d *decoder) items(depth int) []node {
	items := []node{}
	for d.json.PeekKind() != ']' {
		items = append(items, d.value(depth+1))
	}
	d.next()
	return items
}

func (d *decoder) fields(depth int) []jsonField {
	members := []jsonField{}
	for d.json.PeekKind() != '}' {
		token, start := d.next()
		name := token.String()
		for i := range members {
			if members[i].name == name {
				panic(parseError{start, "The name " + quote(name) + " appears twice in this object: merge the " +
					"two entries."})
			}
		}
		members = append(members, jsonField{name: name, offset: start, value: d.value(depth + 1)})
	}
	d.next()
	return members
}
