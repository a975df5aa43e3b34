package text

import (
	"regexp"
	"sync"
)

// Pattern returns a function that compiles a regular expression at its first call. An expression with counted
// repetitions takes long to compile, and a package's variables are set at the start of every command.
func Pattern(expression string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expression) })
}
