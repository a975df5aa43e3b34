package audit

import (
	"errors"
	"os"
	"testing"

	"github.com/lockstep-kms/lockstep/audit/chain"
)

func TestCompressionKeepsBothFilesInAConflict(t *testing.T) {
	for name, tc := range map[string]struct {
		listed bool
		want   error
	}{
		"another program creates the file meanwhile": {false, nil},
		"the copy is not in our format":              {true, errContentDiffers},
	} {
		t.Run(name, func(t *testing.T) {
			s, path := openSink(t, nil, FileOptions{})
			defer s.Close()
			paths, texts := writeRotatedFiles(t, path, 1)
			text := texts[paths[0]]
			to := paths[0] + chain.Compressed
			must(t, os.WriteFile(to, []byte(text), 0o600))
			err := s.compressFile(rotatedFile{path: paths[0], size: int64(len(text))}, to, tc.listed)
			if !errors.Is(err, tc.want) {
				t.Errorf("got %v, want %v", err, tc.want)
			}
			if content(t, paths[0]) != text || content(t, to) != text {
				t.Error("a file has changed")
			}
		})
	}
}
