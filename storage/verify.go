package storage

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

// verifyEntries checks every entry in a closed log file against its checksum. It goes past raft-boltdb, which sets up a transaction and a
// codec for each entry: for the many small ones of an old cluster that would be most of a start.
func verifyEntries(path string) error {
	var db *bbolt.DB
	if err := guarded(func() (err error) {
		db, err = bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
		return err
	}); err != nil {
		return err
	}
	defer db.Close()
	err := guarded(func() error { return db.View(verifyBucket) })
	if err != nil && !errors.As(err, new(*CorruptError)) {
		return damaged("%w", err)
	}
	return err
}

func verifyBucket(tx *bbolt.Tx) error {
	var log raft.Log
	decoder := codec.NewDecoderBytes(nil, &codec.MsgpackHandle{})
	return tx.Bucket([]byte("logs")).ForEach(func(key, value []byte) error {
		index := binary.BigEndian.Uint64(key)
		log = raft.Log{Data: log.Data[:0]}
		decoder.ResetBytes(value)
		if err := decoder.Decode(&log); err != nil {
			return &CorruptError{Index: index, Detail: err.Error()}
		}
		return openEntry(index, &log)
	})
}
