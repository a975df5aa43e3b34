//go:build linux

package offline

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

func TestCheckOwnersFindsRootOwnedFilesAndAdvisesAFix(t *testing.T) {
	need.Root(t, "give files to another user")
	const service = 64321
	dir, logs := t.TempDir(), t.TempDir()
	audit := filepath.Join(logs, "audit.jsonl")
	err := errors.Join(os.Chown(dir, service, service), os.Chown(logs, service, service),
		os.Mkdir(filepath.Join(dir, "lost+found"), 0o700),
		os.WriteFile(filepath.Join(logs, "other.log"), nil, 0o600),
		os.WriteFile(audit, nil, 0o660), os.Chmod(audit, 0o660), os.Chown(audit, 0, service))
	if got := CheckOwners(dir, audit); err != nil || got != nil {
		t.Fatalf("got %q and %v, want no warning", got, err)
	}

	err = errors.Join(os.WriteFile(filepath.Join(dir, "raft.db"), nil, 0o644), os.Chown(audit, 0, 0),
		os.WriteFile(filepath.Join(logs, "audit-20270101T000000.000Z.jsonl"), nil, 0o600))
	outside := filepath.Join(logs, "other.log")
	err = errors.Join(err, os.Symlink(outside, filepath.Join(dir, "link")))
	got := CheckOwners(dir, audit)
	if err != nil || len(got) != 2 || !strings.Contains(got[0], "raft.db") || !strings.Contains(got[1], "2 files") {
		t.Fatalf("got %q and %v, want the data file and two audit files", got, err)
	}

	for _, warning := range got {
		_, command, _ := strings.Cut(warning, "run as root: ")
		if said, err := exec.Command("sh", "-c", command).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", command, err, said)
		}
	}
	if got := CheckOwners(dir, audit); got != nil {
		t.Errorf("got %q after following the advice", got)
	}
	if !isOwnedBy(outside, 0) {
		t.Error("the advice gave away the target of a link")
	}

	link := filepath.Join(dir, "elsewhere")
	if err := os.Symlink(t.TempDir(), link); err != nil || CheckOwners(link, "") != nil {
		t.Errorf("got %v and advice to give away a directory that a link leads to", err)
	}

	inner := filepath.Join(dir, "data")
	if err := os.Mkdir(inner, 0o700); err != nil || len(CheckOwners(inner, "")) != 1 {
		t.Errorf("got %v and no warning for a data directory that root has created", err)
	}
}
