package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"sync"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

// The log's file has the format of hashicorp/raft-boltdb, with which release 1 reads it:
//
//	bucket "logs"  index 8, big endian -> raft.Log in MessagePack
//	bucket "conf"  the keys and values of the stable store
//
// That library leaves every page half empty and sets up a codec for every entry, and has no option for either.
var (
	logsBucket = []byte("logs") // immutable
	confBucket = []byte("conf") // immutable

	entryCodec = &codec.MsgpackHandle{BasicHandle: codec.BasicHandle{TimeNotBuiltin: true}} // immutable
	decoders   = sync.Pool{New: func() any { return codec.NewDecoderBytes(nil, entryCodec) }}
)

const (
	growthStep    = 1 << 20 // bytes; bbolt would double the file, up to 16 MiB at a time
	entryOverhead = 96      // bytes that MessagePack adds to an entry, at most
)

// pageSize is that of a new file; an older one keeps its own. bbolt splits a page so that the last three entries go to the next one, which with
// pages of 4 KiB leaves two creations of keys in each.
var pageSize = max(8<<10, os.Getpagesize())

// errNoValue is for a key of the stable store that was never set. Raft knows it by its text.
var errNoValue = errors.New("not found")

// boltStore is a Store in a bolt file. Each call is one transaction.
type boltStore struct{ *bbolt.DB }

// openBoltStore opens the file, and creates it unless it is only to be read.
func openBoltStore(path string, o *bbolt.Options) (*boltStore, error) {
	db, err := bbolt.Open(path, 0o600, o)
	if err != nil {
		return nil, err
	}
	db.AllocSize = growthStep
	if o.ReadOnly {
		return &boltStore{db}, nil
	}
	s := &boltStore{db}
	err = s.update(func(tx *bbolt.Tx) error {
		_, err := tx.CreateBucketIfNotExists(logsBucket)
		if err == nil {
			_, err = tx.CreateBucketIfNotExists(confBucket)
		}
		return err
	})
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return s, nil
}

// update commits what change does. DB.Update would answer a panic over a damaged page by walking the whole file, in a goroutine whose own
// panic nobody can recover.
func (s *boltStore) update(change func(*bbolt.Tx) error) error {
	tx, err := s.Begin(true)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := change(tx); err != nil {
		return err
	}
	return tx.Commit()
}

func indexKey(index uint64) []byte { return binary.BigEndian.AppendUint64(nil, index) }

// FirstIndex implements raft.LogStore.
func (s *boltStore) FirstIndex() (uint64, error) { return s.end((*bbolt.Cursor).First) }

// LastIndex implements raft.LogStore.
func (s *boltStore) LastIndex() (uint64, error) { return s.end((*bbolt.Cursor).Last) }

func (s *boltStore) end(move func(*bbolt.Cursor) (key, value []byte)) (index uint64, err error) {
	err = s.View(func(tx *bbolt.Tx) error {
		if key, _ := move(tx.Bucket(logsBucket).Cursor()); key != nil {
			index = binary.BigEndian.Uint64(key)
		}
		return nil
	})
	return index, err
}

// GetLog implements raft.LogStore.
func (s *boltStore) GetLog(index uint64, log *raft.Log) error {
	return s.View(func(tx *bbolt.Tx) error {
		value := tx.Bucket(logsBucket).Get(indexKey(index))
		if value == nil {
			return raft.ErrLogNotFound
		}
		*log = raft.Log{} // its bytes may be shared with Raft's cache
		return decodeEntry(value, log)
	})
}

// decodeEntry copies a stored entry into log, and into the slices that log has if they are large enough.
func decodeEntry(value []byte, log *raft.Log) error {
	d := decoders.Get().(*codec.Decoder)
	d.ResetBytes(value)
	if err := d.Decode(log); err != nil {
		return err
	}
	decoders.Put(d)
	return nil
}

// verify checks every entry against its checksum.
func (s *boltStore) verify() error {
	return s.View(func(tx *bbolt.Tx) error {
		var log raft.Log
		return tx.Bucket(logsBucket).ForEach(func(key, value []byte) error {
			index := binary.BigEndian.Uint64(key)
			log = raft.Log{Data: log.Data[:0]}
			if err := decodeEntry(value, &log); err != nil {
				return &CorruptError{Index: index, Detail: err.Error()}
			}
			return openEntry(index, &log)
		})
	})
}

// beyond returns the newest entry that does not fit when so many bytes are kept before the entry at index; 0: all fit.
func (s *boltStore) beyond(index uint64, keep int64) (found uint64, err error) {
	err = s.View(func(tx *bbolt.Tx) error {
		c := tx.Bucket(logsBucket).Cursor()
		if key, _ := c.Seek(indexKey(index)); key == nil {
			return nil
		}
		for key, value := c.Prev(); key != nil; key, value = c.Prev() {
			if keep -= int64(len(value)); keep < 0 {
				found = binary.BigEndian.Uint64(key)
				break
			}
		}
		return nil
	})
	return found, err
}

// StoreLog implements raft.LogStore.
func (s *boltStore) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore.
func (s *boltStore) StoreLogs(logs []*raft.Log) error {
	return s.update(func(tx *bbolt.Tx) error {
		entries := tx.Bucket(logsBucket)
		entries.FillPercent = 1 // nothing is ever put between two entries
		for _, log := range logs {
			value := make([]byte, 0, len(log.Data)+len(log.Extensions)+entryOverhead)
			if err := codec.NewEncoderBytes(&value, entryCodec).Encode(log); err != nil {
				return err
			}
			if err := entries.Put(indexKey(log.Index), value); err != nil {
				return err
			}
		}
		return nil
	})
}

// DeleteRange implements raft.LogStore.
func (s *boltStore) DeleteRange(from, to uint64) error {
	return s.update(func(tx *bbolt.Tx) error {
		entries := tx.Bucket(logsBucket)
		var keys [][]byte // a cursor may lose its place when the bucket changes
		c := entries.Cursor()
		for key, _ := c.Seek(indexKey(from)); key != nil && binary.BigEndian.Uint64(key) <= to; key, _ = c.Next() {
			keys = append(keys, key)
		}
		for _, key := range keys {
			if err := entries.Delete(key); err != nil {
				return err
			}
		}
		return nil
	})
}

// Set implements Store.
func (s *boltStore) Set(key, value []byte) error {
	return s.update(func(tx *bbolt.Tx) error { return tx.Bucket(confBucket).Put(key, value) })
}

// Get implements Store.
func (s *boltStore) Get(key []byte) (value []byte, err error) {
	err = s.View(func(tx *bbolt.Tx) error {
		if value = bytes.Clone(tx.Bucket(confBucket).Get(key)); value == nil {
			return errNoValue
		}
		return nil
	})
	return value, err
}
