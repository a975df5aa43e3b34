package auditcmd

import (
	"bytes"
	"fmt"
	"io"
	"os"
)

// withoutCopies leaves out the files whose contents another file has. A file exists twice while it is compressed or
// archived, and a backup can hold the beginning of the current file. A truncated copy of a rotated file is damaged, so
// it stays and fails verification.
func withoutCopies(all []*inputFile) (rest []*inputFile, remarks []string) {
	byStart := map[[256]byte][]int{} // indexes in rest
next:
	for _, in := range all {
		var start [256]byte
		if r, err := in.open(); err == nil { // Verification reports any error.
			_, _ = io.ReadFull(r, start[:])
			r.Close()
		}
		for _, i := range byStart[start] {
			shorter, longer, agree := compareFiles(in, rest[i])
			if !agree || shorter != nil && shorter.isRotated() {
				continue
			}
			if shorter != nil {
				rest[i] = longer
				remarks = append(remarks, fmt.Sprintf("%s contains only the beginning of %s", shorter.path,
					longer.path))
			}
			continue next
		}
		byStart[start] = append(byStart[start], len(rest))
		rest = append(rest, in)
	}
	return rest, remarks
}

// compareFiles reports whether the uncompressed contents of two files agree as far as both go. The files are nil if
// they also have the same length. An unreadable file agrees with no other.
func compareFiles(a, b *inputFile) (shorter, longer *inputFile, agree bool) {
	if os.SameFile(a.info, b.info) {
		return nil, nil, true
	}
	var readers [2]io.Reader
	for i, in := range []*inputFile{a, b} {
		r, err := in.open()
		if err != nil {
			return nil, nil, false
		}
		defer r.Close()
		readers[i] = r
	}
	const chunk = 64 << 10
	var got [2]bytes.Buffer
	for {
		for i, r := range readers {
			got[i].Reset()
			if _, err := io.CopyN(&got[i], r, chunk); err != nil && err != io.EOF {
				return nil, nil, false
			}
		}
		switch x, y := got[0].Bytes(), got[1].Bytes(); {
		case len(x) < len(y):
			return a, b, bytes.HasPrefix(y, x)
		case len(x) > len(y):
			return b, a, bytes.HasPrefix(x, y)
		case len(x) < chunk || !bytes.Equal(x, y):
			return nil, nil, bytes.Equal(x, y)
		}
	}
}
