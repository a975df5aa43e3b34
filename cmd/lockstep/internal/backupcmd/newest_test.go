package backupcmd

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// writeAtIndex writes a backup whose last change has that index. It has merged the backup with index 77.
func writeAtIndex(t *testing.T, w io.Writer, config []byte, index uint64) error {
	write := fsm.Write{Kind: fsm.KindSealConfig, ID: seal.RecordID, Revision: 1, Body: config}
	stamp := 1000 - int64(index) // As after a revert, the lower index is the later change.
	marks, _ := cbor.Marshal(map[int][][]uint64{3: {{fsm.FirstEpoch, 1000 - 77, 1000 - 77, 77, 0}}})
	var txns []fsm.Txn
	for i, w := range []fsm.Write{write, {Kind: fsm.KindLevel, ID: fsm.LevelID(2), Revision: 1, Body: []byte{0}},
		{Kind: fsm.KindRestore, ID: "backups", Revision: 1, Body: marks}} {
		txns = append(txns, fsm.Txn{ID: fsm.TxnID{1, byte(i)}, Event: "test", Based: 1, Writes: []fsm.Write{w}})
	}
	data, err := fsm.EncodeBatch(stamp, txns)
	if err != nil {
		t.Fatal(err)
	}
	state := fsm.New(fsm.Options{})
	state.Apply(&raft.Log{Index: index, Type: raft.LogCommand, Data: data})
	unsigned := func(seal.Config, []byte) (mac [32]byte, err error) { return mac, nil }
	_, err = archive.Write(w, state.View(), time.Now(), "a", "1", unsigned)
	return err
}

func TestNewestOfAPlace(t *testing.T) {
	config, _, _, err := seal.Initialize(seal.Params{Shares: 2, Threshold: 2, AllowUnlocked: true})
	if err != nil {
		t.Fatal(err)
	}
	encoded, err := config.Encode()
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	restored := func(days int) uint64 { return fsm.NextEpoch(now.AddDate(0, 0, days).UnixMilli(), 0, 1) }
	type file struct {
		cluster string
		epoch   uint64
		days    int
		index   uint64
		named   bool // whether this backup is the result, or is named in the error
	}
	for name, tt := range map[string]struct {
		files   []file
		refused bool
	}{
		"a restore took over": {files: []file{{"a", 1, -9, 9, false}, {"a", restored(-8), -7, 2, true}}},
		"production went on beside a rehearsal": {refused: true, files: []file{
			{"a", 1, -9, 8, false}, {"a", 1, -1, 9, true}, {"a", restored(-8), -7, 2, true}}},
		"production stopped before the rehearsal's first backup": {refused: true, files: []file{
			{"a", 1, -5, 9, true}, {"a", restored(-8), -2, 2, true}}},
		"a restore took over from both": {files: []file{
			{"a", 1, -5, 9, false}, {"a", restored(-8), -7, 2, false}, {"a", restored(-2), -1, 2, true}}},
		"three clusters": {refused: true, files: []file{
			{"a", 1, -2, 1, false}, {"a", 1, -1, 2, true}, {"b", 1, -3, 1, true}, {"c", 1, -3, 1, true}}},
		"dated in the future":     {files: []file{{"a", 1, 400, 5, false}, {"a", 1, -1, 5, true}}},
		"the future has come":     {files: []file{{"a", 1, -1, 5, false}, {"a", 1, -2, 6, true}}},
		"reverted and merged":     {files: []file{{"a", 1, -1, 5, true}, {"a", 1, -2, 77, false}}},
		"our own clock is behind": {files: []file{{"a", 1, 2, 6, true}, {"a", 1, -1, 5, false}}},
		"dated in the future before a restore": {files: []file{
			{"a", 1, 400, 5, false}, {"a", 1, -9, 5, false}, {"a", restored(-8), -7, 2, true}}},
	} {
		dir := store.Directory{Path: t.TempDir()}
		named := map[string]bool{}
		for _, f := range tt.files {
			n := archive.Name{Cluster: strings.Repeat(f.cluster, 32), Epoch: f.epoch, Node: "a"}
			n.Made = now.AddDate(0, 0, f.days)
			named[n.String()] = f.named
			var b bytes.Buffer
			if err := writeAtIndex(t, &b, encoded, f.index); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir.Path, n.String()), b.Bytes(), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		files, err := dir.List(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		n, notes, err := newestBackupIn(t.Context(), dir, dir.Path, files, now)
		if name == "the future has come" && !strings.Contains(strings.Join(notes, ""), revertWarning) {
			t.Errorf("%s: %q", name, notes)
		}
		said := n.String()
		if err != nil {
			said = err.Error()
		}
		for file, want := range named {
			if (err != nil) != tt.refused || strings.Contains(said, file) != want {
				t.Errorf("%s: %s named: %v; it said %s", name, file, !want, said)
			}
		}
	}
}

func TestFailoverIsLaterThanTheSiteThatKeptRunning(t *testing.T) {
	old := recoverAnswer{Epoch: 1, Changed: kms.Time(2000)}
	next := recoverAnswer{Epoch: 2, Changed: kms.Time(1000), failedOver: true}
	recovered := recoverAnswer{Epoch: 3, Changed: kms.Time(1500)}
	if latestOf([]recoverAnswer{old, next}).Epoch != 2 || latestOf([]recoverAnswer{next, recovered, old}).Epoch != 3 {
		t.Error("a recovery would continue the history that was left behind")
	}
}

func TestOtherBackupsAreNamed(t *testing.T) {
	config, _, _, _ := seal.Initialize(seal.Params{Shares: 2, Threshold: 2, AllowUnlocked: true})
	encoded, _ := config.Encode()
	dir := store.Directory{Path: t.TempDir()}
	var files []string
	for i, index := range []uint64{9, 5} {
		n := archive.Name{Cluster: strings.Repeat("a", 32), Epoch: 1, Node: "a", Made: time.Unix(int64(i), 0)}
		files = append(files, filepath.Join(dir.Path, n.String()))
		var b bytes.Buffer
		if writeAtIndex(t, &b, encoded, index) != nil || os.WriteFile(files[i], b.Bytes(), 0o600) != nil {
			t.Fatal("no backup")
		}
	}
	for usable, want := range map[bool]string{true: "merge ", false: "is:\n  "} {
		var said strings.Builder
		err := printOtherBackups(t.Context(), &said, dir, files[1], usable)
		if err != nil || !strings.Contains(said.String(), want+files[0]) {
			t.Errorf("%v: %s", err, &said)
		}
	}
}
