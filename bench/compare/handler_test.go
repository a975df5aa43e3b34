package main

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"
)

// discard is a response writer that keeps nothing but the status.
type discard struct {
	h      http.Header
	status int
}

func (d *discard) Header() http.Header         { return d.h }
func (d *discard) Write(b []byte) (int, error) { return len(b), nil }
func (d *discard) WriteHeader(status int)      { d.status = status }

// BenchmarkHandler measures the rows' requests from the handler down, without an HTTP server and Raft. It is meant for
// profiling and for counting allocations.
func BenchmarkHandler(b *testing.B) {
	f := newTestFollower(b)
	for _, r := range restRows() {
		b.Run(r.name, func(b *testing.B) {
			target, err := newTarget(b.Context(), r, f.server)
			if err != nil {
				b.Fatal(err)
			}
			load, err := target.load()
			if err != nil {
				b.Fatal(err)
			}
			q, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(load.Request)))
			if err != nil {
				b.Fatal(err)
			}
			w, body := &discard{h: http.Header{}}, strings.NewReader("")
			q.Body, q.RemoteAddr = io.NopCloser(body), "127.0.0.1:49152"
			b.ReportAllocs()
			for b.Loop() {
				body.Reset(target.request.body)
				clear(w.h)
				if f.handler.ServeHTTP(w, q); w.status != http.StatusOK {
					b.Fatal(w.status)
				}
			}
		})
	}
}
