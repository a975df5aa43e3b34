package lean

import (
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"
)

const (
	maxGathered = 64 << 10        // a body that is declared to be longer is not copied, or each client that does not read would hold a copy
	maxKept     = 2 * maxGathered // the largest buffer that is kept for another answer
)

// output is an answer before it is sent. Those in outputs are wiped.
type output struct{ head, body buffer }

var outputs = sync.Pool{New: func() any { return new(output) }}

// answer is the http.ResponseWriter of a connection. It gathers an answer, which then leaves with one write.
type answer struct {
	*output // nil between requests
	conn    net.Conn
	header  http.Header
	status  int  // 0: not written yet
	last    bool // the connection ends after it
	sniff   bool // the handler did not say what the content is
	long    bool // the body is written as it comes
	owed    int  // bytes of a long body

	second int64
	date   []byte // of that second
}

func (a *answer) begin() { a.output, a.status, a.long = outputs.Get().(*output), 0, false }

func (a *answer) end() {
	a.head.wipe()
	a.body.wipe()
	if cap(a.head) <= maxKept && cap(a.body) <= maxKept {
		outputs.Put(a.output)
	}
	a.output = nil
	clear(a.header)
}

// Header implements http.ResponseWriter.
func (a *answer) Header() http.Header { return a.header }

// WriteHeader implements http.ResponseWriter. Interim answers are left out.
func (a *answer) WriteHeader(status int) {
	if a.status != 0 || status < http.StatusOK {
		return
	}
	_, typed := a.header["Content-Type"]
	connection := a.header["Connection"]
	a.status, a.last, a.sniff = status, len(connection) > 0 && connection[0] == "close", !typed && a.header["Content-Encoding"] == nil
	a.head = strconv.AppendInt(append(a.head, "HTTP/1.1 "...), int64(status), 10)
	a.head.add(" ", http.StatusText(status), "\r\n")
	for name, values := range a.header {
		a.field(name, values)
	}
	if length := a.header["Content-Length"]; len(length) == 1 && !a.sniff && a.hasBody() {
		a.owed, _ = strconv.Atoi(length[0])
		a.long = a.owed > maxGathered
	}
}

// field adds a field to the head, unless it is one that flush writes itself or not at all.
func (a *answer) field(name string, values []string) {
	switch {
	case name == "Content-Length", name == "Transfer-Encoding", name == "Connection", name == "Date":
	case name == "Content-Type" && a.status == http.StatusNotModified:
	case len(values) == 1 && word(name, "-") && word(values[0], "-./"):
		a.head.add(name, ": ", values[0], "\r\n")
	default: // net/http knows what to make of line ends and the like
		_ = http.Header{name: values}.Write(&a.head) // a buffer does not fail
	}
}

// Write implements http.ResponseWriter.
func (a *answer) Write(p []byte) (int, error) {
	switch a.WriteHeader(http.StatusOK); {
	case !a.hasBody():
		return 0, http.ErrBodyNotAllowed
	case !a.long:
		return a.body.Write(p)
	case len(p) > a.owed:
		return 0, http.ErrContentLength
	}
	a.flush(a.owed) // not before: doors account for the time in Write
	n, err := a.conn.Write(p)
	a.owed -= n
	return n, err
}

func (a *answer) hasBody() bool {
	return a.status != http.StatusNoContent && a.status != http.StatusNotModified
}

// SetReadDeadline is for http.ResponseController. The request has been read, so it meets any deadline.
func (a *answer) SetReadDeadline(time.Time) error { return nil }

// SetWriteDeadline is for http.ResponseController.
func (a *answer) SetWriteDeadline(t time.Time) error { return a.conn.SetWriteDeadline(t) }

// send writes the answer, and reports whether the connection may take another request.
func (a *answer) send(last bool) bool {
	a.WriteHeader(http.StatusOK)
	if a.last = a.last || last; a.long {
		a.flush(a.owed)
		return !a.last && a.owed == 0
	}
	a.flush(len(a.body))
	return !a.last
}

// flush ends the head and writes it, with what was gathered, unless that is done.
func (a *answer) flush(length int) {
	if len(a.head) == 0 {
		return
	}
	defer a.head.wipe()
	if now := time.Now(); now.Unix() != a.second {
		a.second, a.date = now.Unix(), now.UTC().AppendFormat(a.date[:0], "Date: "+http.TimeFormat+"\r\n")
	}
	a.head = append(a.head, a.date...)
	if a.hasBody() {
		a.head = strconv.AppendInt(append(a.head, "Content-Length: "...), int64(length), 10)
		a.head.add("\r\n")
	}
	if a.sniff && len(a.body) > 0 {
		a.head.add("Content-Type: ", http.DetectContentType(a.body), "\r\n")
	}
	if a.last {
		a.head.add("Connection: close\r\n")
	}
	a.head.add("\r\n")
	a.head.Write(a.body)
	if _, err := a.conn.Write(a.head); err != nil {
		a.last = true
	}
}

type buffer []byte

// Write implements io.Writer. It leaves nothing behind when the buffer grows.
func (b *buffer) Write(p []byte) (int, error) {
	old := *b
	if *b = append(old, p...); cap(*b) != cap(old) {
		clear(old)
	}
	return len(p), nil
}

// WriteString implements io.StringWriter.
func (b *buffer) WriteString(s string) (int, error) {
	*b = append(*b, s...)
	return len(s), nil
}

func (b *buffer) add(texts ...string) {
	for _, s := range texts {
		*b = append(*b, s...)
	}
}

func (b *buffer) wipe() {
	clear(*b)
	*b = (*b)[:0]
}
