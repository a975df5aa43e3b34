package lean

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// scriptedConn is a connection that delivers a text in pieces and then ends.
type scriptedConn struct {
	net.Conn
	text   string
	piece  int
	out    bytes.Buffer
	closed chan struct{}
}

func (s *scriptedConn) Read(p []byte) (int, error) {
	if s.text == "" {
		return 0, io.EOF
	}
	n := copy(p[:min(len(p), s.piece)], s.text)
	s.text = s.text[n:]
	return n, nil
}

func (s *scriptedConn) Write(p []byte) (int, error)      { return s.out.Write(p) }
func (s *scriptedConn) Close() error                     { s.closed <- struct{}{}; return nil }
func (s *scriptedConn) CloseWrite() error                { return s.Close() }
func (s *scriptedConn) LocalAddr() net.Addr              { return &net.TCPAddr{Port: 1} }
func (s *scriptedConn) RemoteAddr() net.Addr             { return &net.TCPAddr{Port: 2} }
func (s *scriptedConn) SetDeadline(time.Time) error      { return nil }
func (s *scriptedConn) SetReadDeadline(time.Time) error  { return nil }
func (s *scriptedConn) SetWriteDeadline(time.Time) error { return nil }

// play sends a text to a server. It returns everything that the handler and the client observed, and the number of
// requests that took the lean path.
func play(text string, piece int, lean bool) (seen []string, plain int) {
	var methods []string
	s := &http.Server{DisableGeneralOptionsHandler: true, MaxHeaderBytes: 32 << 10, Handler: http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if _, ok := w.(*responseWriter); ok {
			plain++
		}
		if q.Header["Ask"] != nil {
			q.Context().Done()
		}
		body, err := io.ReadAll(q.Body)
		methods = append(methods, q.Method)
		seen = append(seen, fmt.Sprintf("%q %q %q %v", []string{q.Method, q.RequestURI, q.Proto, q.Host, q.RemoteAddr, q.URL.String(), q.URL.Path, q.URL.RawPath}, q.Header, body,
			[]any{err != nil, q.ProtoMajor, q.ProtoMinor, q.ContentLength, q.TransferEncoding, q.Close, q.Trailer, q.TLS}))
		seen = append(seen, fmt.Sprint(q.Context().Value(http.LocalAddrContextKey)))
		query := q.URL.Query()
		if v := query["echo"]; v != nil {
			w.Header()["Echo"] = v
		}
		if query.Has("close") {
			w.Header().Set("Connection", "close")
		}
		if query.Has("length") {
			w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		}
		if off, err := strconv.ParseInt(query.Get("long"), 10, 8); err == nil {
			body = make([]byte, 2*maxBufferedBody)
			w.Header().Set("Content-Type", "a/b")
			w.Header().Set("Content-Length", strconv.Itoa(len(body)+int(off)))
		}
		if status, _ := strconv.Atoi(query.Get("status")); status >= 200 && status < 600 {
			w.WriteHeader(status)
			w.Header().Set("Too-Late", "yes")
		}
		w.Write(body)
	})}
	port := newMemListener()
	var l net.Listener = port
	if lean {
		l = Listen(port, s, notStream)
	}
	go s.Serve(l)
	defer s.Close()
	c := &scriptedConn{text: text, piece: piece, closed: make(chan struct{}, 8)}
	port.conns <- c
	<-c.closed
	for answers := bufio.NewReader(&c.out); ; {
		got, err := http.ReadResponse(answers, &http.Request{Method: append(methods, "GET")[0]})
		if err != nil {
			return seen, plain
		}
		if got.StatusCode >= 200 && len(methods) > 0 {
			methods = methods[1:]
		}
		body, err := io.ReadAll(got.Body)
		_, undated := http.ParseTime(got.Header.Get("Date"))
		got.Header.Del("Date")
		got.Header.Del("Content-Length") // net/http sends long responses in chunks, without this header.
		seen = append(seen, fmt.Sprintf("%d %q %q %v %v %v", got.StatusCode, got.Header, body, err, got.Close, undated != nil))
	}
}

func same(t *testing.T, text string, piece int) (plain int) {
	t.Helper()
	want, _ := play(text, piece, false)
	got, plain := play(text, piece, true)
	if !slices.Equal(got, want) {
		t.Errorf("%.300q in pieces of %d:\n got %.400s\nwant %.400s", text, piece, got, want)
	}
	return plain
}

func post(target, fields, body string) string {
	return fmt.Sprintf("POST %s HTTP/1.1\r\nHost: node:8000\r\n%sContent-Length: %d\r\n\r\n%s", target, fields, len(body), body)
}

var usual = post("/v1/encrypt", "Authorization: Basic YTpi\r\n", `{"plaintext":"AQ=="}`)

func with(field string) string      { return post("/", field+"\r\n", "0\r\n\r\n") }
func changed(old, to string) string { return strings.Replace(usual, old, to, 1) }

// requestOfSize returns a request that is n bytes long.
func requestOfSize(n int) string {
	body := strings.Repeat("x", n)
	for len(post("/", "", body)) > n {
		body = body[1:]
	}
	return post("/", "", body)
}

var plainRequests = []string{usual, "\r\n\r\n" + usual, "GET /a%2Fb?c=d HTTP/1.1\r\nhost:[::1]:1\r\n\r\n", changed("POST", "PUT"), changed("POST", "DELETE"),
	with("x-amz_DATE:  a: b  "), with("Empty:"), with("Connection: Keep-Alive"), with("Ask: 1"), changed(": 20", ": 020"), post("//a/../b#c", "", ""), post("/", "", usual),
	post("/?status=204", "", "a"), post("/?status=304", "", "a"), post("/?status=499&length", "", "a"), post("/?echo=a%0d%0aB:+c&echo=d", "", ""),
	post("/?long=0", "", ""), requestOfSize(4095), requestOfSize(4096), requestOfSize(4097),
	requestOfSize(1023), requestOfSize(1024), requestOfSize(1025), requestOfSize(maxRequestBytes),
	with("Token: " + strings.Repeat("t", 9000))}

var otherRequests = []string{changed("POST", "HEAD"), changed("POST", "post"), changed("1.1", "1.0"), changed("1.1", "1.1 "), changed(" /", "  /"), "\r\n\r\n\r\n" + usual,
	changed(" /", " http://other/"), post("*", "", ""), post("/%zz", "", ""), post("/é", "", ""), post("/stream", "", "a"), "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
	changed("Host", "Guest"), changed("node:8000", ""), changed("node", "a b"), with("Host: other"),
	with("Content-Length: 5"), with("content-length: 0"), changed(": 20", ": +20"), changed(": 20", ": -1"), changed(": 20", ": 20, 20"), changed(": 20", ":"), changed(": 20", ": 65556"),
	with("Transfer-Encoding: chunked"), with("transfer-encoding: identity"), with("Transfer-Encoding : chunked"), with("A: b\nTransfer-Encoding: chunked"),
	with("Trailer: A"), with("Expect: 100-continue"), with("Upgrade: h2c"), with("Pragma: no-cache"), with("Connection: close"), with("Connection: keep-alive, close"),
	with("A: b\r\n c: d"), with("A: b\rxC: d"), with("A:\tb"), with("A: \x00"), with("A: \x7f"), with("A"), with(": b"), with("A: b\r\na: c"), strings.ReplaceAll(usual, "\r", ""),
	requestOfSize(maxRequestBytes + 1), with("A: " + strings.Repeat("a", maxHeaderBytes)),
	with("A: " + strings.Repeat("a", 50<<10))}

func TestWhatIsPlain(t *testing.T) {
	for want, requests := range map[int][]string{3: plainRequests, 2: {post("/?close", "", "a"), post("/?long=1", "", ""), post("/?long=-1", "", "")}, 1: otherRequests} {
		for _, request := range requests {
			for _, piece := range []int{1, 7, 1 << 20} {
				if got := same(t, usual+request+usual, piece); got != want {
					t.Errorf("%.300q between plain ones, in pieces of %d: %d were plain, want %d", request, piece, got, want)
				}
			}
		}
	}
}

func TestRequestsThatBreakOff(t *testing.T) {
	for n := range len(usual) {
		if same(t, usual[:n], 5) != 0 || same(t, usual+usual[:n], 5) != 1 {
			t.Errorf("%q was plain", usual[:n])
		}
	}
}

func FuzzSameAsNetHTTP(f *testing.F) {
	for _, request := range slices.Concat(plainRequests, otherRequests) {
		if len(request) < 5000 {
			f.Add(request, uint16(0))
			f.Add(usual+request, uint16(5000))
		}
	}
	f.Add(post("/?status=304&long=0", "", ""), uint16(0))
	f.Fuzz(func(t *testing.T, text string, piece uint16) {
		if len(text) < 30<<10 { // net/http's header size limit depends on how much it has buffered.
			same(t, text+usual, int(piece)+1)
		}
	})
}
