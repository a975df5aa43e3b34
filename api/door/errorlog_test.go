package door

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func brokenHandler(http.ResponseWriter, *http.Request) { panic("secret\nplaintext") }

// logLines passes each line of a logger to the test.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func TestPanicOutsideTheDoorIsAnErrorWithoutItsValue(t *testing.T) {
	for _, way := range []string{"lean", "http1", "http2"} {
		t.Run(way, func(t *testing.T) {
			log := make(logLines, 16)
			s := httptest.NewUnstartedServer(nil)
			logger := slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
			s.Config = New(Config{Logger: logger}).Server(http.HandlerFunc(brokenHandler))
			if s.EnableHTTP2 = way == "http2"; way == "lean" {
				s.Listener = Lean(s.Listener, s.Config)
				s.Start()
			} else {
				s.StartTLS()
			}
			defer s.Close()
			if got, err := s.Client().Post(s.URL+"/v1/keys", "application/json", strings.NewReader("{}")); err == nil {
				got.Body.Close()
				t.Fatal(got.Status)
			}
			line := <-log
			if !strings.Contains(line, "level=ERROR") || !strings.Contains(line, "brokenHandler") || strings.Contains(line, "plaintext") {
				t.Error(line)
			}
		})
	}
}

func TestWhatAClientCausesIsNoError(t *testing.T) {
	var log strings.Builder
	io.WriteString(errorLog{slog.New(slog.NewTextHandler(&log, nil))}, `http: TLS handshake error: unsupported protocols ["panic serving "]`)
	if log.Len() > 0 {
		t.Error(&log)
	}
}
