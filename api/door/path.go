package door

import (
	"net/http"
	"strings"

	"github.com/gorilla/mux"
)

// Path returns a matcher for the escaped path of a request. It replaces mux's own matcher on the hot path, and compares
// segments instead of running a regular expression. A segment of template in braces is a variable and matches any
// non-empty segment. Variable reads its value.
func Path(template string) mux.MatcherFunc {
	want := strings.Split(template, "/")
	head, _, _ := strings.Cut(template, "{")
	tail := template[strings.LastIndexByte(template, '}')+1:]
	return func(q *http.Request, _ *mux.RouteMatch) bool {
		// This rejects most routes, and is cheaper than escaping the path.
		if !strings.HasSuffix(q.URL.Path, tail) || !strings.HasPrefix(q.URL.Path, head) {
			return false
		}
		path := q.URL.EscapedPath()
		if strings.Count(path, "/") != len(want)-1 {
			return false
		}
		rest := path
		for i := range want {
			var segment string
			segment, rest, _ = strings.Cut(rest, "/")
			if segment != want[i] && (segment == "" || !strings.HasPrefix(want[i], "{")) {
				return false
			}
		}
		return true
	}
}

// Variable returns a function that reads a variable, still escaped, from the escaped paths that match template. It returns nil if the
// template has no such variable.
func Variable(template, name string) func(path string) string {
	before, _, found := strings.Cut(template, "{"+name+"}")
	if !found {
		return nil
	}
	segments := strings.Count(before, "/") + 1
	return func(path string) (segment string) {
		for range segments {
			segment, path, _ = strings.Cut(path, "/")
		}
		return segment
	}
}
