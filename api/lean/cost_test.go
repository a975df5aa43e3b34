//go:build !race

// The race detector makes sync.Pool drop buffers, which adds allocations.

package lean

import (
	"net"
	"net/http"
	"testing"
	"time"
)

// noDeadlines ignores deadlines, because those of net.Pipe allocate.
type noDeadlines struct{ net.Conn }

func (noDeadlines) SetDeadline(time.Time) error      { return nil }
func (noDeadlines) SetWriteDeadline(time.Time) error { return nil }

func TestPlainRequestAllocatesOnlyItsLinesAndContext(t *testing.T) {
	port := newMemListener()
	server := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	go server.Serve(Listen(port, server, notStream))
	defer server.Close()

	ours, theirs := net.Pipe()
	defer ours.Close()
	port.conns <- noDeadlines{theirs}

	request := []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n")
	response := make([]byte, 1<<10)
	got := testing.AllocsPerRun(100, func() {
		ours.Write(request)
		if _, err := ours.Read(response); err != nil {
			t.Fatal(err)
		}
	})

	const forLines, forContext = 2, 3
	if want := forLines + forContext; int(got) > want {
		t.Errorf("got %v allocations for a request, want at most %d", got, want)
	}
}
