package storage

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/lockstep-kms/lockstep/internal/platform"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// Note stores a value beside Raft's own, under a key that Raft does not use. Unlike Set it always returns.
func (l *LogStore) Note(key string, value []byte) error {
	return l.write("storing "+key, func() error {
		return l.store.Set([]byte(key), sealValue([]byte(key), value))
	})
}

// Noted returns what Note stored last under key; nil when it never did.
func (l *LogStore) Noted(key string) ([]byte, error) {
	value, err := l.Get([]byte(key))
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return nil, nil
	}
	return value, err
}

// bornKey is where a file that took the place of a larger one says when it was made itself, and when the first one was, in nanoseconds,
// 8 bytes each, big endian.
const bornKey = "lockstep.born"

// Born returns when the log's file was made, in nanoseconds: a copy of it was born later than the file itself. 0 where
// the file system does not say. A file that the store itself put in the place of a larger one is as old as that.
func (l *LogStore) Born() (int64, error) {
	born, err := bornAt(l.path)
	if err != nil || born == 0 {
		return 0, err
	}
	note, err := l.Noted(bornKey)
	if err == nil && len(note) == 16 && binary.BigEndian.Uint64(note) == uint64(born) {
		return int64(binary.BigEndian.Uint64(note[8:])), nil
	}
	return born, err
}

func bornAt(path string) (int64, error) {
	born, err := platform.Born(path)
	if err != nil {
		return 0, fmt.Errorf("looking at %s: %w", path, err)
	}
	return born, nil
}
