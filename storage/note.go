package storage

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/lockstep-kms/lockstep/internal/platform"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// SetNote stores a value in the stable store, under a key that Raft does not use. Unlike Set, it never blocks on a
// failure (see Arm), and returns the error. On a full disk that is ErrDiskLow, and the store stays usable.
func (l *LogStore) SetNote(key string, value []byte) error {
	return l.write("storing "+key, func() error {
		err := l.store.Set([]byte(key), checksumValue([]byte(key), value))
		if lacksSpace(err) {
			return fmt.Errorf("%w: %w", ErrDiskLow, err)
		}
		return err
	})
}

// GetNote returns the value that SetNote last stored under key, or nil if there is none.
func (l *LogStore) GetNote(key string) ([]byte, error) {
	value, err := l.Get([]byte(key))
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return nil, nil
	}
	return value, err
}

// birthTimeKey is the key of a note in a shrunken log file. The note holds that file's creation time, followed by the
// creation time of the original file. Both are in nanoseconds, as 8 bytes, big endian.
const birthTimeKey = "lockstep.born"

// BirthTime returns the creation time of the log's file in nanoseconds, or 0 if the file system does not record it. A
// copy of the file has a later time than the original. A file that the store created by shrinking keeps the time of the
// file that it replaced.
func (l *LogStore) BirthTime() (int64, error) {
	born, err := fileBirthTime(l.path)
	if err != nil || born == 0 {
		return 0, err
	}
	note, err := l.GetNote(birthTimeKey)
	if len(note) == 16 && binary.BigEndian.Uint64(note) == uint64(born) {
		return int64(binary.BigEndian.Uint64(note[8:])), nil
	}
	return born, err
}

func fileBirthTime(path string) (int64, error) {
	born, err := platform.CreationTime(path)
	if err != nil {
		return 0, fmt.Errorf("reading the creation time of %s: %w", path, err)
	}
	return born, nil
}
