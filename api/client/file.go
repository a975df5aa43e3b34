package client

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"unicode"
)

// readFile returns the ASCII text in a file or a pipe. Its errors omit the path, which may be a secret that was set by
// mistake.
func readFile(path string, limit int) (content []byte, err error) {
	file, err := os.Open(path)
	if err == nil {
		defer file.Close()
		content, err = io.ReadAll(io.LimitReader(file, int64(limit)+1))
	}

	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, e.Err
	}
	if len(content) > limit {
		return nil, fmt.Errorf("it is too large: the limit is %d bytes", limit)
	}
	return onlyASCII(content), err
}

// onlyASCII removes a byte order mark and the padding of UTF-16, which PowerShell writes. Tokens and PEM are ASCII, so
// that is enough, and programs that use this package need no module beside it.
func onlyASCII(content []byte) []byte {
	return slices.DeleteFunc(content, func(b byte) bool { return b == 0 || b > unicode.MaxASCII })
}
