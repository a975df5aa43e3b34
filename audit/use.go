package audit

import (
	"errors"
	"io/fs"
	"os"

	"time"
)

// compressionRatio is the expected size of a compressed audit file relative to the original. It is slightly
// pessimistic.
const compressionRatio = 0.1

// Use is the disk usage of a trail.
type Use struct {
	Files   int64     // bytes in the trail's files
	Index   int64     // bytes in the search index, the directory next to the files
	Settled int64     // bytes in the files once all of them are compressed
	Oldest  time.Time // rotation time of the oldest rotated file; zero if there is none
}

// UseOf returns the disk usage of the file sink at path. compress says whether its rotated files get compressed. UseOf
// can be slow if there are many files.
func UseOf(path string, compress bool) (u Use, err error) {
	s := FileSink{path: path, options: FileOptions{files: osFiles{}}}
	all, err := s.rotatedFiles()
	if err != nil {
		return u, err
	}
	if len(all) > 0 {
		u.Oldest = all[0].rotatedAt
	}
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
		all = append(all, rotatedFile{rotatedByUs: true, size: info.Size()})
	}
	for _, f := range all {
		u.Files += f.size
		if compress && f.rotatedByUs && !f.zipped {
			f.size = int64(float64(f.size) * compressionRatio)
		}
		u.Settled += f.size
	}
	entries, err := os.ReadDir(path + ".index")
	if errors.Is(err, fs.ErrNotExist) {
		return u, nil
	}
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			u.Index += info.Size()
		}
	}
	return u, err
}
