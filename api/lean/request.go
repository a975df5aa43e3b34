package lean

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Limits of a plain request.
const (
	maxHead    = 16 << 10    // bytes up to the body
	maxFields  = 64          // header lines
	maxRequest = 64 << 10    // bytes with the body
	patience   = time.Second // from its first byte to its last
)

// large has wiped buffers for requests that do not fit into that of their connection.
var large = sync.Pool{New: func() any { return new([maxRequest]byte) }}

// input is what was read from a connection and not answered yet.
type input struct {
	conn    net.Conn
	bytes   []byte // from the first byte of the current request on; in small, or in one of large
	at      int    // how far it is parsed
	waiting bool   // patience is running
	method  string // of the request before
	small   [4 << 10]byte

	// The current request and its parts. Each request of the connection has the same memory.
	request http.Request
	url     url.URL
	header  http.Header
	values  [16]string // of header, as long as they fit
	body    body
}

// begin waits for the start of a request. Like net/http, it lets a later request begin with its fourth byte, and skips line ends among those
// after a POST. If net/http gets this request, it takes it for the first and does neither.
func (in *input) begin() error {
	in.at, in.waiting = 0, false
	start := 4
	if in.method == "" {
		start, in.bytes = 1, in.small[:0]
	}
	n, err := io.ReadAtLeast(in.conn, in.bytes[len(in.bytes):cap(in.bytes)], start-len(in.bytes))
	if in.bytes = in.bytes[:len(in.bytes)+n]; err != nil {
		return err
	}
	if ends := start - len(bytes.TrimLeft(in.bytes[:start], "\r\n")); ends > 0 && in.method == http.MethodPost {
		in.drop(ends)
	}
	return nil
}

// more reads on, and reports whether anything came.
func (in *input) more() bool {
	if !in.waiting {
		in.waiting = true
		in.conn.SetReadDeadline(time.Now().Add(patience))
	}
	if len(in.bytes) == cap(in.bytes) && cap(in.bytes) < maxRequest {
		in.bytes = append(large.Get().(*[maxRequest]byte)[:0], in.bytes...)
		clear(in.small[:])
	}
	n, _ := in.conn.Read(in.bytes[len(in.bytes):cap(in.bytes)]) // net/http will meet an error that lasts
	in.bytes = in.bytes[:len(in.bytes)+n]
	return n > 0
}

// end forgets the request that was answered.
func (in *input) end() {
	in.drop(in.at)
	clear(in.header)
	clear(in.values[:])
	in.request, in.url, in.body = http.Request{}, url.URL{}, body{}
}

// drop wipes the first n bytes and moves the others up.
func (in *input) drop(n int) {
	left := copy(in.bytes, in.bytes[n:])
	clear(in.bytes[left:])
	if in.bytes = in.bytes[:left]; left == 0 && cap(in.bytes) == maxRequest {
		large.Put((*[maxRequest]byte)(in.bytes[:maxRequest]))
		in.bytes = in.small[:0]
	}
}

// line returns the next line of the head, if it is printable ASCII and ends with CRLF. Each line is a string of its own, so that whoever
// keeps a name from the path does not keep the credentials in memory with it.
func (in *input) line() (string, bool) {
	for end := in.at; ; {
		b := in.bytes
		for end < len(b) && b[end] >= ' ' && b[end] <= '~' {
			end++
		}
		switch {
		case end+2 > maxHead, end < len(b) && b[end] != '\r':
			return "", false
		case end+2 <= len(b):
			line := string(b[in.at:end])
			in.at = end + 2
			return line, b[end+1] == '\n'
		case !in.more():
			return "", false
		}
	}
}

// read reads a whole request and reports whether it is plain. It drops nothing.
func (in *input) read() bool {
	q := &in.request
	if !in.target(q) || !in.fields(q) {
		return false
	}
	end := in.at + int(q.ContentLength)
	for end > len(in.bytes) {
		if end > maxRequest || !in.more() {
			return false
		}
	}
	if q.Body = http.NoBody; q.ContentLength > 0 {
		in.body.Reset(in.bytes[in.at:end])
		q.Body = &in.body
	}
	in.at, in.method = end, q.Method
	return true
}

type body struct{ bytes.Reader }

// Close implements io.Closer.
func (*body) Close() error { return nil }

func (in *input) target(q *http.Request) bool {
	line, ok := in.line()
	q.Method, line, _ = strings.Cut(line, " ")
	q.RequestURI, q.Proto, _ = strings.Cut(line, " ")
	q.ProtoMajor, q.ProtoMinor = 1, 1
	switch q.Method {
	case http.MethodPost, http.MethodGet, http.MethodPut, http.MethodDelete:
	default:
		return false
	}
	if !ok || !strings.HasPrefix(q.RequestURI, "/") || q.Proto != "HTTP/1.1" {
		return false
	}
	var err error
	if word(q.RequestURI, "/-") { // nothing is escaped, and there is no query
		in.url.Path, q.URL = q.RequestURI, &in.url
	} else {
		q.URL, err = url.ParseRequestURI(q.RequestURI)
	}
	return err == nil
}

func (in *input) fields(q *http.Request) bool {
	q.Header = in.header
	values := in.values[:0]
	for range maxFields {
		line, ok := in.line()
		if !ok || line == "" {
			return ok && q.Host != ""
		}
		name, value, ok := strings.Cut(line, ":")
		if !ok || !word(name, "-_") {
			return false
		}
		name, value = http.CanonicalHeaderKey(name), strings.Trim(value, " ")
		switch name {
		case "Host":
			if q.Host != "" || !word(value, "-_.:[]") {
				return false
			}
			q.Host = value
			continue
		case "Content-Length":
			n, err := strconv.ParseUint(value, 10, 16)
			q.ContentLength, ok = int64(n), err == nil
		case "Connection":
			ok = strings.EqualFold(value, "keep-alive")
		case "Transfer-Encoding", "Trailer", "Expect", "Upgrade", "Pragma":
			ok = false
		}
		n := len(values)
		values = append(values, value)
		q.Header[name] = values[n : n+1 : n+1]
		if repeated := len(q.Header) != len(values); repeated || !ok {
			return false
		}
	}
	return false
}

// word reports whether s is not empty and has only letters, digits and the given marks.
func word(s, marks string) bool {
	for _, c := range []byte(s) {
		if !alphanumeric[c] && strings.IndexByte(marks, c) < 0 {
			return false
		}
	}
	return s != ""
}

// alphanumeric is a table because a processor cannot predict comparisons on random ids.
var alphanumeric = func() (is [256]bool) {
	for c := range is {
		is[c] = 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9'
	}
	return is
}()
