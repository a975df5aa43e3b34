package storage

import (
	"errors"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

// entryVerifier returns a callback for scan that verifies the checksum of each log entry. The callback decodes the
// entries itself, because raft-boltdb sets up a transaction and a decoder for each entry. With many small entries, that
// would take most of the node's startup time.
func entryVerifier() func(index uint64, e element) error {
	var log raft.Log
	var value []byte
	decoder := codec.NewDecoderBytes(nil, &codec.MsgpackHandle{})
	return func(index uint64, e element) (err error) {
		if value, err = e.page.read(value, e.at, e.n); err != nil {
			return err
		}
		log = raft.Log{Data: log.Data[:0]}
		decoder.ResetBytes(value)
		if err := decoder.Decode(&log); err != nil {
			return &CorruptError{Index: index, Detail: err.Error()}
		}
		return verifyEntry(index, &log)
	}
}

// OpenLogToRecover is like OpenLog, but accepts damaged entries that the newest intact snapshot covers. They read as
// empty entries, so the log must not be replicated.
func OpenLogToRecover(dir string, s *SnapshotStore) (*LogStore, error) {
	l, err := OpenLog(dir, LogOptions{})
	if !errors.As(err, new(*CorruptError)) {
		return l, err
	}

	metas, _ := s.List() // Without a snapshot, the damage is the error.
	for _, meta := range metas {
		if _, state, damaged := s.Open(meta.ID); damaged == nil {
			state.Close()
			return OpenLog(dir, LogOptions{covered: *meta})
		}
	}
	return nil, err
}
