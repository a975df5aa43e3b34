package archive

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
)

func TestWhoGetsAWrapper(t *testing.T) {
	for agent, want := range map[string]bool{
		"lockstep-cli/dev": true, "lockstep-cli/1.3.0": true, "lockstep-cli/v1.2.14": true,
		"lockstep-cli/35f0dffa2f17": true, "lockstep-cli/1.4.0-dev": false, "lockstep-cli/v1.12.0": false,
		"lockstep-client": false, "curl/8.5.0": false, "": false,
	} {
		if NeedsWrapper(agent, 4) != want {
			t.Errorf("%q at level 4: want %v", agent, want)
		}
		if NeedsWrapper(agent, 3) {
			t.Errorf("%q gets a wrapper at level 3, which release 3 could not restore after a rollback", agent)
		}
	}
}

func TestWrapper(t *testing.T) {
	c := newCluster(t, 3)
	plain, m := c.save(t)
	var out bytes.Buffer
	if err := WriteWrapped(&out, c.state.View(), time.UnixMilli(m.Made), "a", "1.0", c.barrier.BackupMAC); err != nil {
		t.Fatal(err)
	}
	f := must(Open(bytes.NewReader(out.Bytes()), int64(out.Len())))
	if _, _, err := Load(f.Snapshot(), f.Proof); err != nil || f.Manifest != *m || !bytes.Contains(plain, f.Proof) {
		t.Errorf("the backup inside: %+v, %v", f.Manifest, err)
	}
	outer := must(openFrame(bytes.NewReader(out.Bytes()), int64(out.Len())))
	if err := outer.Verify(); err != nil || outer.Manifest.Keys != 3 || outer.Manifest.Index != m.Index {
		t.Errorf("what an earlier release sees: %+v, %v", outer.Manifest, err)
	}
	if _, _, err := Load(outer.Snapshot(), outer.Proof); !errors.Is(err, ErrWrapped) {
		t.Errorf("loading the wrapper as a state: %v", err)
	}
}

func TestWrapperParts(t *testing.T) {
	config := must(SealConfig(newCluster(t, 0).state.View()))
	for _, size := range []int64{1, partSize - 1, partSize, partSize + 1, 5 * partSize, 5*partSize + 7} {
		content := make([]byte, size)
		rand.Read(content)
		write := func(w io.Writer) error {
			_, err := w.Write(content)
			return err
		}
		var out bytes.Buffer
		if err := wrap(&out, &Manifest{Keys: 20_000}, config, size, write); err != nil {
			t.Fatal(err)
		}
		outer := must(openFrame(bytes.NewReader(out.Bytes()), int64(out.Len())))
		if err := outer.Verify(); err != nil {
			t.Errorf("%d bytes: %v", size, err)
		}
		parts := partReader(must(fsm.LocateBodies(outer.snapshot, fsm.KindMaterial)))
		if got, err := io.ReadAll(io.NewSectionReader(parts, 0, size+1)); err != nil || !bytes.Equal(got, content) {
			t.Errorf("%d bytes came back as %d others: %v", size, len(got), err)
		}
	}
}

// TestGoldenWrapper reads a wrapper around level-1000.backup, and damages each of its bytes in turn.
func TestGoldenWrapper(t *testing.T) {
	file := must(os.ReadFile("testdata/wrapped.backup"))
	whole := func(file []byte) bool {
		f, err := Open(bytes.NewReader(file), int64(len(file)))
		return err == nil && f.Verify() == nil
	}
	if !whole(file) || must(Open(bytes.NewReader(file), int64(len(file)))).Manifest.Level != 1000 {
		t.Fatal("it does not hold the backup")
	}
	for i := range file {
		file[i] ^= 1 << (i % 8)
		if whole(file) || whole(file[:i]) {
			t.Fatalf("byte %d of %d may be damaged or missing", i, len(file))
		}
		file[i] ^= 1 << (i % 8)
	}
}
