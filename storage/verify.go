package storage

import (
	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

// entryVerifier returns what checks entries against their checksums while scan passes them. It goes past raft-boltdb, which sets up a
// transaction and a codec for each entry: for the many small ones of an old cluster that would be most of a start.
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
