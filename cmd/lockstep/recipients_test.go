package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// watchedInput remembers what was printed before it was first read.
type watchedInput struct {
	io.Reader
	stderr strings.Builder
	before *string
}

func (w *watchedInput) Read(p []byte) (int, error) {
	if w.before == nil {
		w.before = new(w.stderr.String())
	}
	return w.Reader.Read(p)
}

func TestRecipientsArePrintedBeforeSharesAreRead(t *testing.T) {
	const listed = `{"node":"a","recipients":[{"name":"b","addrs":["b.test:8201","copy.test:8201"]}]}`
	for want, status := range map[string]int{
		"b at b.test:8201 or copy.test:8201": http.StatusOK,
		"could not be listed":                http.StatusMethodNotAllowed,
	} {
		n := &node{sealed: true, need: 2}
		rest := handler(n, n)
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			switch {
			case q.Method != http.MethodGet || q.URL.Path != "/v1/sys/unseal":
				rest.ServeHTTP(w, q)
			case status == http.StatusOK:
				w.Header().Set("Content-Type", "application/json")
				_, _ = io.WriteString(w, listed)
			default:
				q.Method = http.MethodPut
				rest.ServeHTTP(w, q)
			}
		}))
		defer s.Close()
		in, stdout := &watchedInput{Reader: strings.NewReader("one\ntwo\n")}, new(strings.Builder)
		code := run(t.Context(), []string{"operator", "unseal", "--cluster", "--addr", s.URL},
			cli.Streams{In: in, Out: stdout, Err: &in.stderr, Env: func(string) string { return "" }})
		if code != 0 || n.sealed || !strings.Contains(*in.before, want) || strings.Contains(stdout.String(), want) {
			t.Errorf("want %q first: %d %q %q", want, code, stdout, &in.stderr)
		}
	}
}
