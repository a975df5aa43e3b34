package text

import (
	"bytes"
	"fmt"
	"io"
	"os"
)

// MaxFileBytes is the limit for files that have no lower one. It is many times a system's bundle of CAs.
const MaxFileBytes = 16 << 20

// ReadFile returns the bytes of a file or a pipe, or an error if there are more than limit.
func ReadFile(file string, limit int64) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	var content bytes.Buffer
	if info, err := f.Stat(); err == nil { // A buffer that grows would leave copies of a key behind.
		content.Grow(int(min(info.Size(), limit)) + bytes.MinRead)
	}

	n, err := content.ReadFrom(io.LimitReader(f, limit+1))
	if err != nil {
		return nil, err
	}
	if n > limit {
		return nil, fmt.Errorf("%s is larger than %d bytes", file, limit)
	}
	return content.Bytes(), nil
}

// ReadText is like ReadFile, and decodes the file as Decode does.
func ReadText(file string, limit int64) ([]byte, error) {
	raw, err := ReadFile(file, limit)
	if err != nil {
		return nil, err
	}
	defer clear(raw)
	decoded, err := Decode(raw)
	if err != nil {
		return nil, fmt.Errorf("%s %w", file, err)
	}
	return decoded, nil
}
