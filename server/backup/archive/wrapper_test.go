package archive

import (
	"bytes"
	"compress/gzip"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
)

// wrapperOfThreeParts returns a wrapped backup of level 6 with three keys, and its key shares.
func wrapperOfThreeParts() (file []byte, shares []string) {
	packed := must(os.ReadFile("testdata/wrapped-parts.backup.gz"))
	file = must(io.ReadAll(must(gzip.NewReader(bytes.NewReader(packed)))))
	return file, strings.Fields(string(must(os.ReadFile("testdata/wrapped-parts.shares"))))
}

func isWhole(file []byte) bool {
	f, err := Open(bytes.NewReader(file), int64(len(file)))
	return err == nil && f.Verify() == nil
}

func TestWrapperOfSeveralParts(t *testing.T) {
	file, shares := wrapperOfThreeParts()
	f := must(Open(bytes.NewReader(file), int64(len(file))))
	if err := f.Verify(); err != nil {
		t.Fatal(err)
	}
	state, m, err := Load(f.Snapshot(), f.Proof)
	if err != nil {
		t.Fatal(err)
	}
	if m.Level != 6 || m.Keys != 3 || m.Version != "1.9.0" || m.Size <= 2*partSize {
		t.Errorf("got %+v, want the backup inside", m)
	}

	config := must(SealConfig(state.View()))
	barrier := must(UnlockAndAuthenticate(config, f.Proof, shares, true))
	defer barrier.Wipe()
	key, _ := state.View().Get(fsm.KindKey, "\x00\x02")
	plain, err := barrier.Open(uint8(fsm.KindKey), "\x00\x02", key.Revision, key.Body)
	if err != nil || string(plain) != "key" {
		t.Errorf("got %q and %v, want the key", plain, err)
	}

	outer := must(openFrame(bytes.NewReader(file), int64(len(file))))
	if _, err := UnlockAndAuthenticate(config, outer.Proof, shares, true); err == nil {
		t.Error("the wrapper itself passes as a state to restore")
	}
}

func TestDamagedPartOfAWrapper(t *testing.T) {
	file, _ := wrapperOfThreeParts()
	outer := must(openFrame(bytes.NewReader(file), int64(len(file))))
	parts := must(fsm.LocateBodies(outer.snapshot, fsm.KindMaterial))
	if len(parts) != 3 {
		t.Fatalf("got %d parts, want 3", len(parts))
	}

	for _, part := range parts {
		_, offset, size := part.Outer()
		first := int64(len(magic)) + offset
		for _, at := range []int64{first - 1, first, first + size/2, first + size - 1, first + size} {
			file[at] ^= 1
			if isWhole(file) || isWhole(file[:at]) {
				t.Errorf("byte %d of %d may be damaged or missing", at, len(file))
			}
			file[at] ^= 1
		}
	}
}

// TestGoldenWrapper reads a wrapper around level-1000.backup, and damages each of its bytes in turn.
func TestGoldenWrapper(t *testing.T) {
	file := must(os.ReadFile("testdata/wrapped.backup"))
	if !isWhole(file) || must(Open(bytes.NewReader(file), int64(len(file)))).Manifest.Level != 1000 {
		t.Fatal("it does not hold the backup")
	}
	for i := range file {
		file[i] ^= 1 << (i % 8)
		if isWhole(file) || isWhole(file[:i]) {
			t.Fatalf("byte %d of %d may be damaged or missing", i, len(file))
		}
		file[i] ^= 1 << (i % 8)
	}
}
