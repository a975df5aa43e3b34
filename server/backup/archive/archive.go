// Package archive implements the file format of a cluster's backups. The content is encrypted. Decrypting it takes the
// key shares of the backup's own seal configuration. A backup reveals the same clear text as a data directory: node
// names and addresses, events, and times.
//
//	magic "LOCKSTEP-BACKUP" 15 | version 1 | snapshot of package fsm | manifest | MAC 32 | CRC-32C of manifest and MAC 4 | length of the manifest 4
//
// Numbers are big-endian. The manifest is canonical CBOR and contains the SHA-256 of the snapshot. The MAC covers the
// manifest, under a key derived from the root key. Anyone can therefore check that a file is complete, and anyone with
// a threshold of the shares can check that a node of the cluster made it.
//
// Every later release can read the backups that Write produces, and Verify detects every flipped or missing bit. This
// package does not decide whether a backup may be restored. DESIGN.md says what later levels must keep, so that older
// commands can still save their backups.
package archive

import (
	"bufio"
	"bytes"
	"cmp"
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
	magic           = "LOCKSTEP-BACKUP\x01"
	trailerSize     = sha256.Size + 4 + 4
	schema          = 1
	maxManifestSize = 4096 // maximum size of a manifest, in bytes
)

// ErrFile is wrapped by every error that means that a file is not a complete backup.
var ErrFile = errors.New("this is not a complete backup")

// ErrLater is wrapped by every error that means that only a later release can read a backup. Such a file may be whole.
var ErrLater = errors.New("this backup needs a later release")

var errNoKeys = errors.New("the state has no keys: its cluster was not initialized")

var errOtherState = fmt.Errorf("%w: its state does not match its manifest", ErrFile)

// Manifest describes the contents of a backup.
type Manifest struct {
	Schema    uint8    `cbor:"0,keyasint"`
	ClusterID [16]byte `cbor:"1,keyasint"`
	Epoch     uint64   `cbor:"2,keyasint"`
	Index     uint64   `cbor:"3,keyasint"` // index of the last change in the backup
	LogTime   int64    `cbor:"4,keyasint"` // timestamp of that change, in Unix ms
	Level     uint32   `cbor:"5,keyasint"`
	Records   uint64   `cbor:"6,keyasint"`
	Keys      uint64   `cbor:"7,keyasint"`
	Digest    [32]byte `cbor:"8,keyasint"` // digest of the state
	SetID     [8]byte  `cbor:"9,keyasint"` // id of the share set that decrypts the backup
	Threshold uint8    `cbor:"10,keyasint"`
	Shares    uint8    `cbor:"11,keyasint"`
	Made      int64    `cbor:"12,keyasint"` // creation time in ms, by the clock of the node that made the backup
	Node      string   `cbor:"13,keyasint"`
	Version   string   `cbor:"14,keyasint"`
	Size      uint64   `cbor:"15,keyasint"` // bytes of the snapshot
	Hash      [32]byte `cbor:"16,keyasint"` // SHA-256 of the snapshot
}

// Time returns the time of the last change in the backup. Wrong clocks can make that time later than the backup's
// creation time. Time then returns the creation time instead.
func (m *Manifest) Time() time.Time {
	if m.Made > 0 && m.LogTime-m.Made > fsm.TimeAhead {
		return time.UnixMilli(m.Made).UTC()
	}
	return time.UnixMilli(m.LogTime).UTC()
}

// IsLater reports whether the backup has a level that this release does not know.
func (m *Manifest) IsLater() bool { return m.Level > fsm.NewestLevel }

// CheckLevel returns ErrLater unless this release can read the backup's records.
func (m *Manifest) CheckLevel() error {
	if !m.IsLater() {
		return nil
	}
	return fmt.Errorf("%w: it has level %d, and this release supports levels up to %d; install release %d or later",
		ErrLater, m.Level, fsm.NewestLevel, m.Level)
}

// SharePrefix returns the common prefix of the key shares that decrypt the backup.
func (m *Manifest) SharePrefix() string { return seal.SharePrefix(m.ClusterID, m.SetID) }

// Sign returns the MAC of an encoded manifest, for a backup with the seal configuration c. See seal.Barrier.BackupMAC.
type Sign func(c seal.Config, manifest []byte) ([32]byte, error)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var encoder = must(cbor.CanonicalEncOptions().EncMode())

var decoder = must(cbor.DecOptions{
	DupMapKey: cbor.DupMapKeyEnforcedAPF, MaxNestedLevels: 4, MaxArrayElements: 16, MaxMapPairs: 32,
	IndefLength: cbor.IndefLengthForbidden, TagsMd: cbor.TagsForbidden, ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
}.DecMode())

// laterDecoder skips unknown fields, which the manifest of a later level may have.
var laterDecoder = func() cbor.DecMode {
	options := decoder.DecOptions()
	options.ExtraReturnErrors = cbor.ExtraDecErrorNone
	return must(options.DecMode())
}()

// must panics on an error. It is used only for the constant codec options above.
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
		return seal.Config{}, errNoKeys
	}
	return seal.DecodeConfig(rec.Body)
}

// ReadSealConfig returns the seal configuration in a backup's state. It reads only as far as that record, which is the
// first, so it does not show that the backup is whole.
func ReadSealConfig(snapshot io.Reader) (seal.Config, error) {
	var body []byte
	found := errors.New("found")
	_, err := fsm.ScanSnapshot(snapshot, func(ref fsm.Ref, r fsm.Record) error {
		if !isSealConfig(ref, r) {
			return nil
		}
		body = bytes.Clone(r.Body)
		return found
	})
	if !errors.Is(err, found) {
		return seal.Config{}, cmp.Or(err, errNoKeys)
	}
	return seal.DecodeConfig(body)
}

func isSealConfig(ref fsm.Ref, r fsm.Record) bool {
	return ref.Kind == fsm.KindSealConfig && ref.ID == seal.RecordID && !r.Deleted
}

// Write writes a backup of v while the cluster keeps running. node and version identify the node that makes the backup.
// The staged parts of a restore in progress are left out.
func Write(w io.Writer, v *fsm.View, made time.Time, node, version string, sign Sign) (*Manifest, error) {
	v = v.WithoutStaged()
	c, err := SealConfig(v)
	if err != nil {
		return nil, err
	}
	m := manifestOf(v.Summary(), c)
	m.Made, m.Node, m.Version = made.UnixMilli(), node, version
	return m, writeFile(w, m, c, v.WriteSnapshot, sign)
}

// writeFile frames the snapshot that the callback writes. It completes m with the snapshot's size and hash.
func writeFile(w io.Writer, m *Manifest, c seal.Config, snapshot func(io.Writer) error, sign Sign) error {
	if _, err := io.WriteString(w, magic); err != nil {
		return err
	}
	hash := sha256.New()
	size := &byteCounter{}
	if err := snapshot(io.MultiWriter(w, hash, size)); err != nil {
		return err
	}
	m.Size, m.Hash = uint64(size.n), [32]byte(hash.Sum(nil))
	end, err := encoder.Marshal(m)
	if err != nil {
		return err
	}
	mac, err := sign(c, end)
	if err != nil {
		return err
	}
	length := uint32(len(end))
	end = append(end, mac[:]...)
	end = binary.BigEndian.AppendUint32(end, crc32.Checksum(end, castagnoli))
	_, err = w.Write(binary.BigEndian.AppendUint32(end, length))
	return err
}

// manifestOf builds the manifest of a state.
func manifestOf(s fsm.Summary, c seal.Config) *Manifest {
	return &Manifest{
		Schema: schema, ClusterID: c.ClusterID, SetID: c.SetID, Threshold: c.Threshold, Shares: c.Shares,
		Epoch: s.Epoch, Index: s.Index, LogTime: s.LogTime, Level: s.Level, Records: s.Records, Keys: s.Keys,
		Digest: s.Digest,
	}
}

type byteCounter struct{ n int64 }

func (c *byteCounter) Write(p []byte) (int, error) { c.n += int64(len(p)); return len(p), nil }

// File is an open backup.
type File struct {
	Manifest Manifest
	Proof    []byte // the encoded manifest, followed by its MAC

	snapshot *io.SectionReader
}

// Open reads the manifest of a backup. Use Verify to check the contents against it. For a wrapper, Open reads the
// whole file and returns the backup inside.
func Open(r io.ReaderAt, size int64) (*File, error) {
	f, err := openFrame(r, size)
	if err != nil || !isWrapper(&f.Manifest, f.Proof) {
		return f, err
	}
	return f.unwrap()
}

func openFrame(r io.ReaderAt, size int64) (*File, error) {
	head, end := make([]byte, len(magic)), make([]byte, 8)
	if size < int64(len(magic)+trailerSize) {
		return nil, fmt.Errorf("%w: the file is too short (%d bytes)", ErrFile, size)
	}
	if _, err := r.ReadAt(head, 0); err != nil {
		return nil, err
	}
	if string(head) != magic {
		if bytes.HasPrefix(head, []byte(magic[:len(magic)-1])) {
			return nil, fmt.Errorf("%w in a format that this release supports: install a later release", ErrFile)
		}
		return nil, fmt.Errorf("%w: it has no backup header", ErrFile)
	}
	if _, err := r.ReadAt(end, size-8); err != nil {
		return nil, err
	}
	length := int64(binary.BigEndian.Uint32(end[4:]))
	at := size - trailerSize - length
	if length > maxManifestSize || at < int64(len(magic)) {
		return nil, fmt.Errorf("%w: the end of the file is missing", ErrFile)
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
		return nil, fmt.Errorf("%w: %d of the %d bytes of its state are present", ErrFile, f.snapshot.Size(), m.Size)
	}
	return f, nil
}

// decodeManifest decodes the manifest in proof, which is a manifest followed by its MAC.
func decodeManifest(proof []byte) (*Manifest, error) {
	if len(proof) < sha256.Size || len(proof) > maxManifestSize+sha256.Size {
		return nil, fmt.Errorf("%w: its manifest has an invalid size (%d bytes)", ErrFile, len(proof))
	}
	encoded := proof[:len(proof)-sha256.Size]
	m := new(Manifest)
	if err := laterDecoder.Unmarshal(encoded, m); err == nil && m.IsLater() {
		return m, nil
	}
	if err := decoder.Unmarshal(encoded, m); err != nil || m.Schema != schema {
		return nil, fmt.Errorf("%w: its manifest cannot be read", ErrFile)
	}
	return m, nil
}

// Snapshot returns a reader of the backup's state, starting at its beginning.
func (f *File) Snapshot() io.Reader {
	return io.NewSectionReader(f.snapshot, 0, f.snapshot.Size())
}

// Verify reads the whole backup and checks every record and the digest. It keeps no record in memory. This release
// cannot read the records of a later level, so there Verify checks only the hash, which still covers every byte.
func (f *File) Verify() error {
	if f.Manifest.IsLater() {
		return f.verifyHash()
	}
	return f.Manifest.Scan(f.Snapshot(), func(fsm.Ref, fsm.Record) error { return nil })
}

func (f *File) verifyHash() error {
	hash := sha256.New()
	if _, err := io.Copy(io.Discard, hashingReader(f.Snapshot(), hash)); err != nil {
		return err
	}
	if [32]byte(hash.Sum(nil)) != f.Manifest.Hash {
		return errOtherState
	}
	return nil
}

// Scan verifies the state of a backup, and rejects a state that does not match the manifest. It calls visit as
// fsm.ScanSnapshot does.
func (m *Manifest) Scan(snapshot io.Reader, visit func(fsm.Ref, fsm.Record) error) error {
	var config []byte
	hash := sha256.New()
	s, err := fsm.ScanSnapshot(hashingReader(snapshot, hash), func(ref fsm.Ref, r fsm.Record) error {
		if isSealConfig(ref, r) {
			config = bytes.Clone(r.Body)
		}
		return visit(ref, r)
	})
	if err != nil || config == nil {
		return cmp.Or(err, errNoKeys)
	}
	c, err := seal.DecodeConfig(config)
	if err != nil {
		return err
	}
	return m.checkState(s, c, hash)
}

// hashingReader returns a buffered reader of r that also writes the data to h.
func hashingReader(r io.Reader, h hash.Hash) io.Reader {
	return io.TeeReader(bufio.NewReaderSize(r, 1<<20), h)
}

// checkState returns an error unless a state's summary, its seal configuration and the hash of its snapshot match the
// manifest.
func (m *Manifest) checkState(s fsm.Summary, c seal.Config, h hash.Hash) error {
	is := manifestOf(s, c)
	is.Made, is.Node, is.Version, is.Size, is.Hash = m.Made, m.Node, m.Version, m.Size, [32]byte(h.Sum(nil))
	if *is != *m {
		return errOtherState
	}
	return nil
}

// Load reads the state of a backup, and rejects a state that does not match the manifest. proof is the encoded manifest
// followed by its MAC, as in File.Proof.
func Load(snapshot io.Reader, proof []byte) (*fsm.FSM, *Manifest, error) {
	return LoadBeside(snapshot, proof, fsm.New(fsm.Options{}).View(), fsm.StageID{})
}

// LoadBeside is like Load, but shares memory with a node's state, and with the parts of the stage if it has them.
func LoadBeside(snapshot io.Reader, proof []byte, node *fsm.View, stage fsm.StageID) (*fsm.FSM, *Manifest, error) {
	m, err := ManifestOf(proof)
	if err != nil {
		return nil, nil, err
	}
	hash := sha256.New()
	state := fsm.New(fsm.Options{Fatal: func(error) {}})
	if err := state.RestoreStaged(hashingReader(snapshot, hash), node, stage); err != nil {
		return nil, nil, err
	}
	c, err := SealConfig(state.View())
	if err != nil {
		return nil, nil, err
	}
	return state, m, m.checkState(state.View().Summary(), c, hash)
}

// UnlockAndAuthenticate decrypts the keyring in a backup's seal configuration with a threshold of its key shares. It
// then checks the MAC in proof (see File.Proof), which shows that a node of the cluster made the backup. The caller
// must wipe the returned Barrier, which holds the keyring.
func UnlockAndAuthenticate(c seal.Config, proof []byte, shares []string, allowUnlocked bool) (*seal.Barrier, error) {
	b, err := c.Open(shares, allowUnlocked)
	if err != nil {
		return nil, err
	}
	manifest, mac := proof[:len(proof)-sha256.Size], proof[len(proof)-sha256.Size:]
	want, err := b.BackupMAC(c, manifest)
	if err == nil && !hmac.Equal(want[:], mac) {
		err = fmt.Errorf("%w: its manifest was not created by the cluster that the backup names", ErrFile)
	}
	if err != nil {
		b.Wipe()
		return nil, err
	}
	return b, nil
}
