package archive

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
)

// A wrapper is a backup of the first level whose records hold a real backup. Nodes of releases 4 to 9 wrote one for the
// commands of releases 2 and 3. DESIGN.md has its format.
const (
	wrappedSuffix = " (wrapped)" // ends the version in a wrapper's manifest
	partSize      = 128 << 10
)

func isWrapper(m *Manifest, proof []byte) bool {
	return strings.HasSuffix(m.Version, wrappedSuffix) && bytes.HasSuffix(proof, make([]byte, sha256.Size))
}

// unwrap opens the backup inside the wrapper f. The backup is read in place.
func (f *File) unwrap() (*File, error) {
	parts, err := fsm.LocateBodies(f.snapshot, fsm.KindMaterial)
	if err != nil {
		return nil, err
	}
	var size int64
	for i, part := range parts {
		if size != int64(i)*partSize {
			return nil, fmt.Errorf("%w: a part of it has the wrong size", ErrFile)
		}
		size += part.Size()
	}
	return openFrame(partReader(parts), size)
}

// partReader joins the parts of a backup. All but the last have partSize bytes.
type partReader []*io.SectionReader

func (parts partReader) ReadAt(p []byte, offset int64) (int, error) {
	done := 0
	for done < len(p) {
		at := offset + int64(done)
		if at/partSize >= int64(len(parts)) {
			return done, io.EOF
		}
		want := min(len(p)-done, int(partSize-at%partSize))
		n, err := parts[at/partSize].ReadAt(p[done:done+want], at%partSize)
		done += n
		if n < want {
			return done, err
		}
	}
	return done, nil
}
