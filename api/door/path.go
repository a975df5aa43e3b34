package door

import (
	"net/http"
	"strings"

	"github.com/gorilla/mux"
)

// Path returns a matcher that compares the escaped path of a request with template, segment by segment. It is faster
// than mux's own matcher, which runs a regular expression. A segment of template in braces is a variable and matches
// any non-empty segment. Use Variable to read the value of a variable.
func Path(template string) mux.MatcherFunc {
	want := strings.Split(template, "/")
	head, _, _ := strings.Cut(template, "{")
	tail := template[strings.LastIndexByte(template, '}')+1:]
	return func(q *http.Request, _ *mux.RouteMatch) bool {
		// Check the template's fixed start and end first. That rules out most routes without escaping the path.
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

// Variable returns a function that extracts the variable {name} from an escaped path that matches template. The value
// is not unescaped. Variable returns nil if the template has no such variable.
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
