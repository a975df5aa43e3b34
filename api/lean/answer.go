package lean

import (
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"
)

const (
	// maxBufferedBody is the largest Content-Length for which a response body is buffered. A larger body is written
	// directly, because a client that does not read would otherwise keep a large copy in memory.
	maxBufferedBody = 64 << 10
	maxPooledBuffer = 2 * maxBufferedBody // largest buffer that is reused for another response
)

// output holds a response before it is sent. An output is wiped before it returns to outputPool.
type output struct{ head, body buffer }

var outputPool = sync.Pool{New: func() any { return new(output) }}

// responseWriter is the http.ResponseWriter of a connection. It buffers a response and sends it in a single write.
type responseWriter struct {
	*output          // nil between requests
	conn             net.Conn
	header           http.Header
	status           int  // 0 until the header is written
	closeAfter       bool // the connection closes after this response
	sniffContentType bool // the handler set no Content-Type, so flush detects it from the body
	streaming        bool // the body is written through instead of buffered
	remaining        int  // bytes of a streamed body that are still to be written

	dateSecond int64
	date       []byte // cached Date header for dateSecond
}

func (a *responseWriter) begin() {
	a.output, a.status, a.streaming = outputPool.Get().(*output), 0, false
}

func (a *responseWriter) end() {
	a.head.wipe()
	a.body.wipe()
	if cap(a.head) <= maxPooledBuffer && cap(a.body) <= maxPooledBuffer {
		outputPool.Put(a.output)
	}
	a.output = nil
	clear(a.header)
}

// Header implements http.ResponseWriter.
func (a *responseWriter) Header() http.Header { return a.header }

// WriteHeader implements http.ResponseWriter. It ignores informational (1xx) statuses.
func (a *responseWriter) WriteHeader(status int) {
	if a.status != 0 || status < http.StatusOK {
		return
	}
	_, typed := a.header["Content-Type"]
	connection := a.header["Connection"]
	a.status, a.closeAfter, a.sniffContentType = status, len(connection) > 0 && connection[0] == "close", !typed &&
		a.header["Content-Encoding"] == nil
	a.head = strconv.AppendInt(append(a.head, "HTTP/1.1 "...), int64(status), 10)
	a.head.add(" ", http.StatusText(status), "\r\n")
	for name, values := range a.header {
		a.addHeader(name, values)
	}
	if length := a.header["Content-Length"]; len(length) == 1 && !a.sniffContentType && a.hasBody() {
		a.remaining, _ = strconv.Atoi(length[0])
		a.streaming = a.remaining > maxBufferedBody
	}
}

// addHeader adds a header field to the buffered response header. It skips the fields that flush writes itself, and the
// fields that must not be sent.
func (a *responseWriter) addHeader(name string, values []string) {
	switch {
	case name == "Content-Length", name == "Transfer-Encoding", name == "Connection", name == "Date":
	case name == "Content-Type" && a.status == http.StatusNotModified:
	case len(values) == 1 && isWord(name, "-") && isWord(values[0], "-./"):
		a.head.add(name, ": ", values[0], "\r\n")
	default: // Let net/http sanitize line breaks and other special characters.
		_ = http.Header{name: values}.Write(&a.head) // Writing to a buffer cannot fail.
	}
}

// Write implements http.ResponseWriter.
func (a *responseWriter) Write(p []byte) (int, error) {
	switch a.WriteHeader(http.StatusOK); {
	case !a.hasBody():
		return 0, http.ErrBodyNotAllowed
	case !a.streaming:
		return a.body.Write(p)
	case len(p) > a.remaining:
		return 0, http.ErrContentLength
	}
	// Send the header here and not in WriteHeader. Sending can block, and door.Send can interrupt a slow client only
	// during Write.
	a.flush(a.remaining)
	n, err := a.conn.Write(p)
	a.remaining -= n
	return n, err
}

func (a *responseWriter) hasBody() bool {
	return a.status != http.StatusNoContent && a.status != http.StatusNotModified
}

// SetReadDeadline supports http.ResponseController. It does nothing, because the request has already been read.
func (a *responseWriter) SetReadDeadline(time.Time) error { return nil }

// SetWriteDeadline supports http.ResponseController.
func (a *responseWriter) SetWriteDeadline(t time.Time) error { return a.conn.SetWriteDeadline(t) }

// send writes the response, and reports whether the connection can serve another request.
func (a *responseWriter) send(last bool) bool {
	a.WriteHeader(http.StatusOK)
	if a.closeAfter = a.closeAfter || last; a.streaming {
		a.flush(a.remaining)
		return !a.closeAfter && a.remaining == 0
	}
	a.flush(len(a.body))
	return !a.closeAfter
}

// flush completes the response header and writes it together with the buffered body. length is the value for
// Content-Length. flush does nothing if the header was already sent.
func (a *responseWriter) flush(length int) {
	if len(a.head) == 0 {
		return
	}
	defer a.head.wipe()
	if now := time.Now(); now.Unix() != a.dateSecond {
		a.dateSecond, a.date = now.Unix(), now.UTC().AppendFormat(a.date[:0], "Date: "+http.TimeFormat+"\r\n")
	}
	a.head = append(a.head, a.date...)
	if a.hasBody() {
		a.head = strconv.AppendInt(append(a.head, "Content-Length: "...), int64(length), 10)
		a.head.add("\r\n")
	}
	if a.sniffContentType && len(a.body) > 0 {
		a.head.add("Content-Type: ", http.DetectContentType(a.body), "\r\n")
	}
	if a.closeAfter {
		a.head.add("Connection: close\r\n")
	}
	a.head.add("\r\n")
	a.head.Write(a.body)
	if _, err := a.conn.Write(a.head); err != nil {
		a.closeAfter = true
	}
}

type buffer []byte

// Write implements io.Writer. When the buffer grows, Write wipes the old memory.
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
