package door

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/wire"
)

// Streaming routes must avoid the lean path, which would buffer a whole backup in memory.
func TestEveryRouteButStreamsIsLean(t *testing.T) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if _, streams := w.(http.Flusher); streams {
			w.WriteHeader(http.StatusPartialContent)
		}
	}))
	s.Listener = Lean(s.Listener, s.Config)
	s.Start()
	defer s.Close()
	for _, rt := range append(wire.Routes(), wire.Route{Method: "POST", Path: "/"}) {
		if rt.Text { // the metrics route
			continue
		}
		q, _ := http.NewRequest(rt.Method, s.URL+strings.NewReplacer("{", "", "}", "").Replace(rt.Path), nil)
		got, err := s.Client().Do(q)
		if err != nil {
			t.Fatal(err)
		}
		got.Body.Close()
		if streams := got.StatusCode == http.StatusPartialContent; streams != rt.Stream {
			t.Errorf("%s is served by net/http: %v", rt.Path, streams)
		}
		s.Client().CloseIdleConnections()
	}
}
