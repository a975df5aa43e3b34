package archive

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
)

const now = 1_800_000_000_000

// cluster is a state with a seal configuration and keys.
type cluster struct {
	state   *fsm.FSM
	barrier *seal.Barrier
	shares  []string
}

func newCluster(t testing.TB, keys int) *cluster {
	t.Helper()
	config, shares, barrier, err := seal.Initialize(seal.Params{Shares: 3, Threshold: 2, AllowUnlocked: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(barrier.Wipe)
	c := &cluster{state: fsm.New(fsm.Options{}), barrier: barrier}
	for _, s := range shares {
		c.shares = append(c.shares, string(s))
	}
	body, err := config.Encode()
	if err != nil {
		t.Fatal(err)
	}
	writes := []fsm.Write{{Kind: fsm.KindSealConfig, ID: seal.RecordID, Revision: 1, Body: body}}
	for i := range keys {
		id := fsm.ID([]byte{byte(i >> 8), byte(i)})
		sealed, term, err := barrier.Seal(uint8(fsm.KindKey), string(id), 1, []byte("key"))
		if err != nil {
			t.Fatal(err)
		}
		writes = append(writes, fsm.Write{Kind: fsm.KindKey, ID: id, Revision: 1, Term: term, Body: sealed})
	}
	data, err := fsm.EncodeBatch(now, []fsm.Txn{{ID: fsm.TxnID{1}, Event: "test", Based: now, Writes: writes}})
	if err != nil {
		t.Fatal(err)
	}
	if o, ok := c.state.Apply(&raft.Log{Index: 1, Type: raft.LogCommand, Data: data}).([]fsm.Outcome); !ok || o[0].Status != fsm.Applied {
		t.Fatalf("%+v", o)
	}
	return c
}

func (c *cluster) save(t testing.TB) ([]byte, *Manifest) {
	t.Helper()
	var out bytes.Buffer
	m, err := Write(&out, c.state.View(), time.UnixMilli(now+5), "a", "1.0", c.barrier.BackupMAC)
	if err != nil {
		t.Fatal(err)
	}
	return out.Bytes(), m
}

// TestBackupHasTheState saves a cluster at the first format level.
func TestBackupHasTheState(t *testing.T) {
	c := newCluster(t, 40)
	file, m := c.save(t)
	f, err := Open(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		t.Fatal(err)
	}
	if f.Manifest != *m || m.Keys != 40 || m.Records != 41 || m.Threshold != 2 || m.Index != 1 || m.Level != fsm.FirstLevel || !m.Time().Equal(time.UnixMilli(now)) {
		t.Errorf("%+v", f.Manifest)
	}
	state, _, err := Load(f.Snapshot(), f.Proof)
	if err != nil {
		t.Fatal(err)
	}
	v := state.View()
	if v.Digest() != c.state.View().Digest() {
		t.Error("the state is another one")
	}
	b, err := UnlockAndAuthenticate(must(SealConfig(v)), f.Proof, c.shares[1:], true)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Wipe()
	r, _ := v.Get(fsm.KindKey, "\x00\x07")
	if plain, err := b.Open(uint8(fsm.KindKey), "\x00\x07", r.Revision, r.Body); err != nil || string(plain) != "key" {
		t.Errorf("%q, %v", plain, err)
	}
}

// TestDamage flips a bit of each byte in turn, and truncates the file at each byte.
func TestDamage(t *testing.T) {
	file, _ := newCluster(t, 2).save(t)
	whole := func(file []byte) bool {
		f, err := Open(bytes.NewReader(file), int64(len(file)))
		_, _, streamErr := LoadStream(bytes.NewReader(file), fsm.Loading{})
		if isWhole := err == nil && f.Verify() == nil; isWhole != (streamErr == nil) {
			t.Fatalf("got %v from the stream, although whole is %t", streamErr, isWhole)
		}
		return streamErr == nil
	}
	if !whole(file) {
		t.Fatal("it is not whole to begin with")
	}
	if _, _, err := LoadStream(bytes.NewReader(append(file, 0)), fsm.Loading{}); err == nil {
		t.Error("the stream may go on after the backup")
	}
	for i := range file {
		file[i] ^= 1 << (i % 8)
		if whole(file) {
			t.Fatalf("bit %d of byte %d of %d may be flipped", i%8, i, len(file))
		}
		file[i] ^= 1 << (i % 8)
		if whole(file[:i]) {
			t.Fatalf("it may end at byte %d", i)
		}
	}
}

// In these files the snapshot and the manifest are each whole, so only their comparison shows the fault.
func TestStreamMustMatchItsManifest(t *testing.T) {
	c := newCluster(t, 2)
	file, m := c.save(t)
	end := len(magic) + int(m.Size)
	other, otherManifest := newCluster(t, 2).save(t)
	spliced := slices.Concat(file[:end], other[len(magic)+int(otherManifest.Size):])

	changed := func(change func(*Manifest)) []byte {
		wrong := *m
		change(&wrong)
		encoded := must(encoder.Marshal(&wrong))
		proof := append(encoded, make([]byte, sha256.Size)...)
		trailer := binary.BigEndian.AppendUint32(proof, crc32.Checksum(proof, castagnoli))
		return slices.Concat(file[:end], binary.BigEndian.AppendUint32(trailer, uint32(len(encoded))))
	}

	for name, tt := range map[string]struct {
		file []byte
		want error
	}{
		"its own manifest":        {changed(func(*Manifest) {}), nil},
		"another cluster's":       {spliced, errOtherState},
		"another index":           {changed(func(m *Manifest) { m.Index++ }), errOtherState},
		"another set of shares":   {changed(func(m *Manifest) { m.SetID[0]++ }), errOtherState},
		"another snapshot's hash": {changed(func(m *Manifest) { m.Hash[0]++ }), errOtherState},
	} {
		if _, _, err := LoadStream(bytes.NewReader(tt.file), fsm.Loading{}); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", name, err, tt.want)
		}
	}
}

// TestLaterLevel reads a backup with level 1000, a record of kind 200 and a field 31 in its manifest. This package
// wrote it, with its tables extended by those three.
func TestLaterLevel(t *testing.T) {
	file := must(os.ReadFile("testdata/level-1000.backup"))
	verify := func() error {
		f, err := Open(bytes.NewReader(file), int64(len(file)))
		if err != nil {
			return err
		}
		return f.Verify()
	}
	if err := verify(); err != nil {
		t.Fatal(err)
	}
	f := must(Open(bytes.NewReader(file), int64(len(file))))
	if _, _, err := Load(f.Snapshot(), f.Proof); !errors.Is(err, ErrLater) {
		t.Errorf("loading it: %v", err)
	}
	for i := range file {
		file[i] ^= 1 << (i % 8)
		if err := verify(); !errors.Is(err, ErrFile) {
			t.Fatalf("with a flipped bit in byte %d: %v", i, err)
		}
		file[i] ^= 1 << (i % 8)
	}
}

// Only a later level may add to the manifest.
func TestUnknownFieldAtAKnownLevel(t *testing.T) {
	manifest := must(encoder.Marshal(map[int]int{0: schema, 5: fsm.NewestLevel, 31: 1}))
	if _, err := ManifestOf(append(manifest, make([]byte, 32)...)); !errors.Is(err, ErrFile) {
		t.Error(err)
	}
}

func TestWhoMadeIt(t *testing.T) {
	c, other := newCluster(t, 1), newCluster(t, 1)
	file, _ := c.save(t)
	load := func(file []byte) (seal.Config, []byte) {
		t.Helper()
		f, err := Open(bytes.NewReader(file), int64(len(file)))
		if err != nil {
			t.Fatal(err)
		}
		state, _, err := Load(f.Snapshot(), f.Proof)
		if err != nil {
			t.Fatal(err)
		}
		return must(SealConfig(state.View())), f.Proof
	}
	config, proof := load(file)
	_, err := UnlockAndAuthenticate(config, proof, other.shares, true)
	if kms.CodeOf(err) != kms.CodeShareOtherCluster {
		t.Errorf("shares of another cluster: %v", err)
	}
	if _, err := UnlockAndAuthenticate(config, proof, c.shares[:1], true); kms.CodeOf(err) != kms.CodeValidation {
		t.Errorf("one share: %v", err)
	}
	proof[len(proof)-1] ^= 1
	if _, err := UnlockAndAuthenticate(config, proof, c.shares, true); !errors.Is(err, ErrFile) {
		t.Errorf("a manifest that somebody else made: %v", err)
	}
	if _, err := Write(new(bytes.Buffer), c.state.View(), time.Time{}, "", "", other.barrier.BackupMAC); err == nil {
		t.Error("a state is signed by another cluster's keys")
	}
}

func FuzzOpen(f *testing.F) {
	file, _ := newCluster(f, 1).save(f)
	f.Add(file)
	f.Add(file[:len(file)/2])
	f.Add(must(os.ReadFile("testdata/wrapped.backup")))
	f.Add([]byte(magic))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _, _ = LoadStream(bytes.NewReader(data), fsm.Loading{})
		b, err := Open(bytes.NewReader(data), int64(len(data)))
		if err != nil {
			return
		}
		_ = b.Verify()
	})
}

// TestFormat1 opens a backup from the first release that makes backups. It must always remain readable.
func TestFormat1(t *testing.T) {
	file, err := os.ReadFile("testdata/format-1.backup")
	if err != nil {
		t.Fatal(err)
	}
	shares, err := os.ReadFile("testdata/format-1.shares")
	if err != nil {
		t.Fatal(err)
	}
	f, err := Open(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		t.Fatal(err)
	}
	state, m, err := Load(f.Snapshot(), f.Proof)
	if err != nil {
		t.Fatal(err)
	}
	b, err := UnlockAndAuthenticate(must(SealConfig(state.View())), f.Proof, strings.Fields(string(shares)), true)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Wipe()
	r, _ := state.View().Get(fsm.KindKey, "\x00\x02")
	if plain, err := b.Open(uint8(fsm.KindKey), "\x00\x02", r.Revision, r.Body); err != nil || string(plain) != "key" || m.Keys != 3 {
		t.Errorf("%q, %v, %+v", plain, err, m)
	}
}
