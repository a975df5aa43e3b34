// Package archive is the file format of a cluster's backups. The content is ciphertext, which the key shares of the backup's own seal
// configuration open. In clear text it has what a data directory has, too: names and addresses of nodes, events, times.
//
//	magic "LOCKSTEP-BACKUP" 15 | version 1 | snapshot of package fsm | manifest | MAC 32 | CRC-32C of manifest and MAC 4 | length of the manifest 4
//
// Numbers are big-endian. The manifest is canonical CBOR and has the SHA-256 of the snapshot. The MAC is over the manifest, under a key
// that is derived from the root key. So anybody can check that a file is complete, and whoever has a threshold of the shares can check that
// a node of the cluster made it.
//
// The package promises that what Write has written can be read by every later release, and that Verify finds every flipped or
// missing bit. It decides nothing about restoring.
package archive

import (
	"bufio"
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/seal"
)

const (
	magic   = "LOCKSTEP-BACKUP\x01"
	tail    = sha256.Size + 4 + 4
	schema  = 1
	maxSize = 4096 // bytes of a manifest
)

// ErrFile is what every error of a file wraps that is not a whole backup.
var ErrFile = errors.New("this is not a whole backup")

// Manifest says what is in a backup.
type Manifest struct {
	Schema    uint8    `cbor:"0,keyasint"`
	ClusterID [16]byte `cbor:"1,keyasint"`
	Epoch     uint64   `cbor:"2,keyasint"`
	Index     uint64   `cbor:"3,keyasint"` // of the last change in it
	LogTime   int64    `cbor:"4,keyasint"` // when that was, ms
	Level     uint32   `cbor:"5,keyasint"`
	Records   uint64   `cbor:"6,keyasint"`
	Keys      uint64   `cbor:"7,keyasint"`
	Digest    [32]byte `cbor:"8,keyasint"` // of the state
	SetID     [8]byte  `cbor:"9,keyasint"` // of the shares that open it
	Threshold uint8    `cbor:"10,keyasint"`
	Shares    uint8    `cbor:"11,keyasint"`
	Made      int64    `cbor:"12,keyasint"` // by the clock of the node that made it, ms
	Node      string   `cbor:"13,keyasint"`
	Version   string   `cbor:"14,keyasint"`
	Size      uint64   `cbor:"15,keyasint"` // bytes of the snapshot
	Hash      [32]byte `cbor:"16,keyasint"` // SHA-256 of the snapshot
}

// Time returns when the last change was made that is in the backup. If wrong clocks have dated that after the
// backup itself, it returns when the backup was made.
func (m *Manifest) Time() time.Time {
	if m.Made > 0 && m.LogTime-m.Made > fsm.TimeAhead {
		return time.UnixMilli(m.Made).UTC()
	}
	return time.UnixMilli(m.LogTime).UTC()
}

// SharePrefix returns the text that the key shares begin with which open the backup.
func (m *Manifest) SharePrefix() string { return seal.SharePrefix(m.ClusterID, m.SetID) }

// Sign returns the MAC of an encoded manifest whose backup has that seal configuration; see seal.Barrier.BackupMAC.
type Sign func(c seal.Config, manifest []byte) ([32]byte, error)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var encoder = must(cbor.CanonicalEncOptions().EncMode())

var decoder = must(cbor.DecOptions{
	DupMapKey: cbor.DupMapKeyEnforcedAPF, MaxNestedLevels: 4, MaxArrayElements: 16, MaxMapPairs: 32,
	IndefLength: cbor.IndefLengthForbidden, TagsMd: cbor.TagsForbidden, ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
}.DecMode())

// must is for the codec options above, which are constants.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// SealConfig returns the seal configuration of a state.
func SealConfig(v *fsm.View) (seal.Config, error) {
	rec, ok := v.Get(fsm.KindSealConfig, seal.RecordID)
	if !ok {
		return seal.Config{}, errors.New("the state has no keys: its cluster was not initialized")
	}
	return seal.DecodeConfig(rec.Body)
}

// Write writes a backup of v, made by node of that version, while the cluster goes on. Another backup that is being restored is not in it.
func Write(w io.Writer, v *fsm.View, made time.Time, node, version string, sign Sign) (*Manifest, error) {
	v = v.WithoutStaged()
	c, err := SealConfig(v)
	if err != nil {
		return nil, err
	}
	m := manifestOf(v, c)
	m.Made, m.Node, m.Version = made.UnixMilli(), node, version
	if _, err := io.WriteString(w, magic); err != nil {
		return nil, err
	}
	hash := sha256.New()
	size := &counter{}
	if err := v.WriteSnapshot(io.MultiWriter(w, hash, size)); err != nil {
		return nil, err
	}
	m.Size, m.Hash = uint64(size.n), [32]byte(hash.Sum(nil))
	end, err := encoder.Marshal(m)
	if err != nil {
		return nil, err
	}
	mac, err := sign(c, end)
	if err != nil {
		return nil, err
	}
	length := uint32(len(end))
	end = append(end, mac[:]...)
	end = binary.BigEndian.AppendUint32(end, crc32.Checksum(end, castagnoli))
	_, err = w.Write(binary.BigEndian.AppendUint32(end, length))
	return m, err
}

// manifestOf says what a state has. Tombstones are records, and no keys.
func manifestOf(v *fsm.View, c seal.Config) *Manifest {
	m := &Manifest{Schema: schema, ClusterID: c.ClusterID, Epoch: v.Epoch(), Index: v.Index(), LogTime: v.LogTime(), Level: v.Level(), Digest: v.Digest(),
		SetID: c.SetID, Threshold: c.Threshold, Shares: c.Shares}
	for _, kind := range fsm.Kinds() {
		m.Records += uint64(v.Count(kind))
	}
	v.Ascend(fsm.KindKey, "", func(fsm.ID, fsm.Record) bool { m.Keys++; return true })
	return m
}

type counter struct{ n int64 }

func (c *counter) Write(p []byte) (int, error) { c.n += int64(len(p)); return len(p), nil }

// File is a backup that was opened.
type File struct {
	Manifest Manifest
	Proof    []byte // the manifest as it was written, and its MAC

	snapshot *io.SectionReader
}

// Open reads what a backup says of itself. Whether that is so, Verify tells.
func Open(r io.ReaderAt, size int64) (*File, error) {
	head, end := make([]byte, len(magic)), make([]byte, 8)
	if size < int64(len(magic)+tail) {
		return nil, fmt.Errorf("%w: it has %d bytes", ErrFile, size)
	}
	if _, err := r.ReadAt(head, 0); err != nil {
		return nil, err
	}
	if string(head) != magic {
		if bytes.HasPrefix(head, []byte(magic[:len(magic)-1])) {
			return nil, fmt.Errorf("%w of a format that this release knows: install a later one", ErrFile)
		}
		return nil, fmt.Errorf("%w: it does not begin as one", ErrFile)
	}
	if _, err := r.ReadAt(end, size-8); err != nil {
		return nil, err
	}
	length := int64(binary.BigEndian.Uint32(end[4:]))
	at := size - tail - length
	if length > maxSize || at < int64(len(magic)) {
		return nil, fmt.Errorf("%w: its end is missing", ErrFile)
	}
	f := &File{Proof: make([]byte, length+sha256.Size), snapshot: io.NewSectionReader(r, int64(len(magic)), at-int64(len(magic)))}
	if _, err := r.ReadAt(f.Proof, at); err != nil {
		return nil, err
	}
	if crc32.Checksum(f.Proof, castagnoli) != binary.BigEndian.Uint32(end) {
		return nil, fmt.Errorf("%w: its manifest is damaged", ErrFile)
	}
	m, err := decodeManifest(f.Proof)
	if err != nil {
		return nil, err
	}
	f.Manifest = *m
	if m.Size != uint64(f.snapshot.Size()) {
		return nil, fmt.Errorf("%w: %d of the %d bytes of its state are there", ErrFile, f.snapshot.Size(), m.Size)
	}
	return f, nil
}

// decodeManifest reads a manifest that its MAC follows.
func decodeManifest(proof []byte) (*Manifest, error) {
	if len(proof) < sha256.Size || len(proof) > maxSize+sha256.Size {
		return nil, fmt.Errorf("%w: its manifest has %d bytes", ErrFile, len(proof))
	}
	m := new(Manifest)
	if err := decoder.Unmarshal(proof[:len(proof)-sha256.Size], m); err != nil || m.Schema != schema {
		return nil, fmt.Errorf("%w: its manifest cannot be read", ErrFile)
	}
	return m, nil
}

// Snapshot reads the state, from its beginning.
func (f *File) Snapshot() io.Reader {
	return io.NewSectionReader(f.snapshot, 0, f.snapshot.Size())
}

// Verify reads all of the backup and checks it, down to every record and the digest. It holds no more of it in memory than the records' ids.
func (f *File) Verify() error {
	hash := sha256.New()
	v, err := fsm.VerifySnapshot(hashed(f.Snapshot(), hash))
	if err != nil {
		return err
	}
	return f.Manifest.isOf(v, hash)
}

// hashed reads r in large pieces, and hashes it.
func hashed(r io.Reader, h hash.Hash) io.Reader {
	return io.TeeReader(bufio.NewReaderSize(r, 1<<20), h)
}

// isOf refuses a state, with the hash of its snapshot, that is not what the manifest says.
func (m *Manifest) isOf(v *fsm.View, h hash.Hash) error {
	c, err := SealConfig(v)
	if err != nil {
		return err
	}
	is := manifestOf(v, c)
	is.Made, is.Node, is.Version, is.Size, is.Hash = m.Made, m.Node, m.Version, m.Size, [32]byte(h.Sum(nil))
	if *is != *m {
		return fmt.Errorf("%w: its state is not the one that its manifest names", ErrFile)
	}
	return nil
}

// Load reads the state of a backup, and refuses one that is not what the manifest in proof says.
func Load(snapshot io.Reader, proof []byte) (*fsm.FSM, *Manifest, error) {
	m, err := decodeManifest(proof)
	if err != nil {
		return nil, nil, err
	}
	hash := sha256.New()
	state := fsm.New(fsm.Options{Fatal: func(error) {}})
	if err := state.Restore(io.NopCloser(hashed(snapshot, hash))); err != nil {
		return nil, nil, err
	}
	return state, m, m.isOf(state.View(), hash)
}

// Prove opens the state of a backup with a threshold of its shares, and refuses one that no node of the cluster made. The caller owns the Barrier.
func Prove(v *fsm.View, proof []byte, shares []string, allowUnlocked bool) (*seal.Barrier, error) {
	c, err := SealConfig(v)
	if err != nil {
		return nil, err
	}
	b, err := c.Open(shares, allowUnlocked)
	if err != nil {
		return nil, err
	}
	manifest, mac := proof[:len(proof)-sha256.Size], proof[len(proof)-sha256.Size:]
	want, err := b.BackupMAC(c, manifest)
	if err == nil && !hmac.Equal(want[:], mac) {
		err = fmt.Errorf("%w: its manifest was not made by a node of its cluster", ErrFile)
	}
	if err != nil {
		b.Wipe()
		return nil, err
	}
	return b, nil
}
