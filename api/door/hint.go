package door

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/gorilla/mux"

	"github.com/lockstep-kms/lockstep/internal/phrase"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	maxHintSegments = 16 // joinNameSegments looks for no correction if a path has more segments
	nameSegment     = 3  // index of an object's name in a path, after "", "v1" and the collection
)

// notFoundError returns the error for an unknown path, with a hint at the path that was probably meant. It first tries
// the path without a trailing slash. It then tries the path with the slashes in an object's name written as %2F,
// because a proxy may have decoded them.
func notFoundError(r *mux.Router, q *http.Request) error {
	path := q.URL.EscapedPath()
	const general = phrase.NoSimilarRoute + " /v1/openapi.json lists all paths."
	var hint string
	there := strings.TrimRight(path, "/")
	segments := strings.Split(there, "/")
	if strings.Contains(there, "//") {
		hint = " The path contains an empty name."
	} else if there != path && isRouted(r, q, there) {
		hint = " Remove the trailing slash: " + there
	} else if continuesAfterKey(segments) {
		operation := kms.Printable(strings.Join(segments[nameSegment+1:], "/"))
		return kms.Errorf(kms.CodeNotFound, "Keys have no operation %q. There is %s.%s",
			operation, phrase.NoRoute, general).Because(kms.ReasonUnknownRoute)
	} else if there = joinNameSegments(r, q, segments); there != "" {
		hint = " A slash in a name must be encoded as %2F: " + there
		if strings.Count(there, "/") == nameSegment { // Any ending fits into a name, also a mistyped operation.
			hint = fmt.Sprintf(" If %.60q is meant as an operation, it is unknown.%s", segments[len(segments)-1], hint)
		}
	} else {
		return kms.Errorf(kms.CodeNotFound, "There is %s.%s", phrase.NoRoute, general).Because(kms.ReasonUnknownRoute)
	}
	return kms.Errorf(kms.CodeNotFound, "There is %s.%s", phrase.NoRoute, kms.Printable(hint))
}

// continuesAfterKey reports whether a path names a whole key, and has further segments.
func continuesAfterKey(segments []string) bool {
	if len(segments) <= nameSegment+1 || strings.Join(segments[:nameSegment], "/") != "/v1/keys" {
		return false
	}
	name, _ := url.PathUnescape(segments[nameSegment])
	endsAtSlash := name == "alias" || strings.HasSuffix(name, ":alias") || strings.HasSuffix(name, ":key")
	return !endsAtSlash
}

// joinNameSegments assumes that an object's name was split at its slashes, as in /v1/keys/alias/orders. It joins the
// segments of the name with %2F, trying each possible length, and returns the first path that has a route. It returns
// "" if there is none.
func joinNameSegments(r *mux.Router, q *http.Request, segments []string) string {
	const name = nameSegment
	if len(segments) > maxHintSegments {
		return ""
	}
	for end := name + 2; end <= len(segments); end++ {
		there := strings.Join(append(append(segments[:name:name], strings.Join(segments[name:end], "%2F")), segments[end:]...), "/")
		if isRouted(r, q, there) {
			return there
		}
	}
	return ""
}

// isRouted reports whether a route matches the escaped path.
func isRouted(r *mux.Router, q *http.Request, path string) bool {
	u, err := url.ParseRequestURI(path)
	if err != nil {
		return false
	}
	there := *q
	there.URL = u
	var match mux.RouteMatch
	return r.Match(&there, &match) && match.Route != nil
}
