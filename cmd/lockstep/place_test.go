package main

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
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
	if code != 2 || !strings.Contains(problem, "pass the shares as arguments") {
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
		!strings.Contains(problem, "has no backup header") {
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
		{"save", "s3://backups/prod/a.backup", 1, "backups are never overwritten"},
		{"save", "s3://backups/prod/monday", 0, "VERIFIED"},
		{"verify", "s3://backups/prod/monday", 0, "VERIFIED"},
		{"verify", "s3://backups/prod", 1, "specify a backup file"},
		{"save", "s3://backups/prod", 1, "is not a file name"},
		{"save", "s3://backups/other/", 1, "is not a file name"},
		{"save", "s3://backups", 1, "is not a file name"},
		{"save", t.TempDir(), 1, "is not a file name"},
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

// The variables name the endpoint, so no request goes to Amazon.
func TestBucketCommandsWarnOfAnIgnoredProfile(t *testing.T) {
	_, env := snapshotNode(t, 0)
	for _, v := range s3test.Start(t).Env() {
		name, value, _ := strings.Cut(v, "=")
		env[name] = value
	}
	delete(env, "AWS_REGION")
	env["AWS_CONFIG_FILE"] = t.TempDir() + "/config"
	mustSucceed(t, os.WriteFile(env["AWS_CONFIG_FILE"], []byte("[default]\nregion = eu-west-1\n"), 0o600))

	code, _, stderr := lockstep(t, env, "", "operator", "snapshot", "save", "s3://backups/monday")
	if code != 0 || strings.Count(stderr, "AWS_REGION") != 1 {
		t.Errorf("got status %d and %q, want 0 and one warning", code, stderr)
	}
}
