package policy

import (
	"strconv"
	"strings"
)

// NumberSegments returns the value of vault:NumberedPath for a path: "kv/a" becomes "1:kv/2:a/3". A star also matches
// slashes, but between two consecutive numbers it can only match one segment.
func NumberSegments(path string) string {
	numbered, n := []byte("1"), int64(1)
	for segment := range strings.SplitSeq(path, "/") {
		n++
		numbered = append(append(numbered, ':'), segment...)
		numbered = strconv.AppendInt(append(numbered, '/'), n, 10)
	}
	return string(numbered)
}
