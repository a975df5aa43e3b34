package storage

import (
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
