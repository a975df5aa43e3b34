package client

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/lockstep-kms/lockstep/internal/text"
)

// readFile returns the text in a file or a pipe. Its errors omit the path, which may be a secret that was set by
// mistake.
func readFile(path string, limit int) (content []byte, err error) {
	file, err := os.Open(path)
	if err == nil {
		defer file.Close()
		content, err = io.ReadAll(io.LimitReader(file, int64(limit)+1))
	}
	defer clear(content)

	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, e.Err
	}
	if len(content) > limit {
		return nil, fmt.Errorf("it is too large: the limit is %d bytes", limit)
	}
	if err != nil {
		return nil, err
	}
	decoded, err := text.Decode(content)
	if err != nil {
		return nil, fmt.Errorf("it %w", err)
	}
	return decoded, nil
}
