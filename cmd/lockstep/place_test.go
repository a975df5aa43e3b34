package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
	"github.com/lockstep-kms/lockstep/server/backup/store/s3test"
)

func testBackupBytes(t *testing.T) string {
	t.Helper()
	raw, err := os.ReadFile(testBackup)
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

func TestBackupsThroughStandardStreams(t *testing.T) {
	whole := testBackupBytes(t)
	_, env := snapshotNode(t, 0)
	_, cutOff := snapshotNode(t, 10)
	for _, tmp := range []string{t.TempDir(), "/missing"} {
		t.Setenv("TMPDIR", tmp)
		code, out, summary := lockstep(t, env, "", "operator", "snapshot", "save", "-")
		if _, err := os.Stat("-"); code != 0 || out != whole || !strings.Contains(summary, "VERIFIED") || err == nil {
			t.Errorf("save -: status %d, %d of %d bytes, %s", code, len(out), len(whole), summary)
		}
		if code, out, _ := lockstep(t, cutOff, "", "operator", "snapshot", "save", "-"); code != 1 || out != "" {
			t.Errorf("half a backup: status %d, and %d bytes went into the pipe", code, len(out))
		}
		for in, want := range map[string]int{whole: 0, whole[:len(whole)-1]: 1, "": 1} {
			if code, _, problem := lockstep(t, nil, in, "operator", "snapshot", "verify", "-"); code != want {
				t.Errorf("verify - of %d bytes: %d %s", len(in), code, problem)
			}
		}
		if left, _ := os.ReadDir(tmp); len(left) != 0 {
			t.Errorf("left in the temporary directory: %v", left)
		}
	}
	code, _, problem := lockstep(t, env, whole, "operator", "snapshot", "restore", "-", "--drill")
	if code != 2 || !strings.Contains(problem, "give the shares as arguments") {
		t.Errorf("restore - without shares: %d %s", code, problem)
	}
}

func TestBackupsThroughNamedPipes(t *testing.T) {
	if runtime.GOOS != "linux" {
		return
	}
	_, env := snapshotNode(t, 0)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	from, to := fmt.Sprint("/dev/fd/", r.Fd()), fmt.Sprint("/dev/fd/", w.Fd())
	// The backup fits in the pipe's buffer.
	code, out, problem := lockstep(t, env, "", "operator", "snapshot", "save", to)
	if w.Close(); code != 0 || !strings.Contains(out, "VERIFIED") {
		t.Fatalf("%d %s %s", code, out, problem)
	}
	if code, out, problem = lockstep(t, nil, "", "operator", "snapshot", "verify", from); code != 0 {
		t.Errorf("%d %s %s", code, out, problem)
	}
	if code, _, problem = lockstep(t, nil, "", "operator", "snapshot", "verify", "/dev/zero"); code != 1 ||
		!strings.Contains(problem, "does not begin as one") {
		t.Errorf("an endless stream: %d %s", code, problem)
	}
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
	for _, verb := range []string{"save", "verify"} {
		var problem bytes.Buffer
		streams := cli.Streams{In: terminal, Out: terminal, Err: &problem, Env: func(v string) string { return env[v] }}
		if code := run(t.Context(), []string{"operator", "snapshot", verb, "-"}, streams); code != 2 {
			t.Errorf("%s - at a terminal: %d %s", verb, code, &problem)
		}
	}
}

func TestSaveToBucket(t *testing.T) {
	_, env := snapshotNode(t, 0)
	for _, v := range s3test.Start(t).Env() {
		name, value, _ := strings.Cut(v, "=")
		env[name] = value
	}
	for _, step := range []struct {
		verb, at string
		code     int
		says     string
	}{
		{"save", "s3://backups/prod/a.backup", 0, "VERIFIED"},
		{"verify", "s3://backups/prod/a.backup", 0, "VERIFIED"},
		{"save", "s3://backups/prod/a.backup", 1, "no backup is replaced"},
		{"save", "s3://backups/prod/monday", 0, "VERIFIED"},
		{"verify", "s3://backups/prod/monday", 0, "VERIFIED"},
		{"verify", "s3://backups/prod", 1, "name the file"},
		{"save", "s3://backups/prod", 1, "names no file"},
		{"save", "s3://backups/other/", 1, "names no file"},
		{"save", "s3://backups", 1, "names no file"},
		{"save", t.TempDir(), 1, "names no file"},
		{"save", "gs://backups/a.backup", 2, "gs:// is not supported"},
		{"verify", "https://example.com/a.backup", 2, "https:// is not supported"},
		{"save", "s3:/backups/a.backup", 2, "s3://BUCKET"},
	} {
		code, out, problem := lockstep(t, env, "", "operator", "snapshot", step.verb, step.at)
		if code != step.code || !strings.Contains(out+problem, step.says) {
			t.Errorf("%s %s: %d %s %s", step.verb, step.at, code, out, problem)
		}
	}
}

// writeAtIndex writes a backup whose last change has that index.
func writeAtIndex(t *testing.T, w io.Writer, config []byte, index uint64) error {
	write := fsm.Write{Kind: fsm.KindSealConfig, ID: seal.RecordID, Revision: 1, Body: config}
	data, err := fsm.EncodeBatch(1, []fsm.Txn{{ID: fsm.TxnID{1}, Event: "test", Based: 1, Writes: []fsm.Write{write}}})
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
		n, _, err := newestBackupIn(t.Context(), dir, dir.Path, now)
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
