package auditcmd

import (
	"bytes"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

// withoutCopies keeps only one of several files with the same name and contents. An audit file exists twice if the node
// died while compressing it. It also exists twice after it is copied to an archive, until the original is removed.
func withoutCopies(all []*inputFile) (rest []*inputFile, err error) {
	named := map[string][]*inputFile{} // keyed by the name of the uncompressed file
next:
	for _, in := range all {
		name := strings.TrimSuffix(filepath.Base(in.path), chain.Compressed)
		for _, other := range named[name] {
			same, err := sameContents(in, other)
			if err != nil {
				return nil, err
			}
			if same {
				continue next
			}
		}
		named[name] = append(named[name], in)
		rest = append(rest, in)
	}
	return rest, nil
}

// sameContents reports whether two files have the same uncompressed contents. A file that cannot be read to its end
// counts as different.
func sameContents(a, b *inputFile) (bool, error) {
	var readers [2]io.Reader
	for i, in := range []*inputFile{a, b} {
		r, err := in.open()
		if err != nil {
			return false, fmt.Errorf("%s: %w", in.path, err)
		}
		defer r.Close()
		readers[i] = r
	}
	for bufs := [2][]byte{make([]byte, 64<<10), make([]byte, 64<<10)}; ; {
		var got [2][]byte
		for i, r := range readers {
			n, err := 0, error(nil)
			for n < len(bufs[i]) && err == nil {
				var more int
				more, err = r.Read(bufs[i][n:])
				n += more
			}
			if err != nil && err != io.EOF {
				return false, nil
			}
			got[i] = bufs[i][:n]
		}
		if !bytes.Equal(got[0], got[1]) {
			return false, nil
		}
		if len(got[0]) < len(bufs[0]) {
			return true, nil
		}
	}
}
