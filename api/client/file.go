package client

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// readFile returns the bytes of a file or a pipe. Its errors omit the path, which may be a secret that was set by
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
	return content, err
}
