package outfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lockstep-kms/lockstep/internal/testutil/need"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func want(t *testing.T, name, content string, mode fs.FileMode, owner int) {
	t.Helper()
	got, err := os.ReadFile(name)
	must(t, err)
	info, err := os.Lstat(name)
	must(t, err)
	if user, _ := ownerOf(info); string(got) != content || info.Mode() != mode || user != owner {
		t.Errorf("%s holds %q, with mode %v and owner %d", name, got, info.Mode(), user)
	}
}

func TestLinkToAMissingFile(t *testing.T) {
	dir := t.TempDir()
	must(t, os.Mkdir(dir+"/ram", 0o700))
	must(t, os.Symlink("ram/file", dir+"/link"))
	must(t, Replace(dir+"/link", []byte("new"), 0o600))
	want(t, dir+"/ram/file", "new", 0o600, os.Geteuid())
	must(t, os.RemoveAll(dir+"/ram"))
	if Replace(dir+"/link", []byte("new"), 0o600) == nil {
		t.Error("the file was written although the link leads nowhere")
	}
}

func TestOwnerAndMode(t *testing.T) {
	need.Root(t, "give a file to another user")
	const service = 4321
	for _, tt := range []struct {
		dir, before, after fs.FileMode
		owner              int
	}{{0o755, 0o640, 0o640, service}, {0o755, 0o644, 0o640, service}, {0o777 | fs.ModeSticky, 0o660, 0o600, 0}} {
		name := filepath.Join(t.TempDir(), "file")
		must(t, os.WriteFile(name, []byte("old"), 0o600))
		must(t, os.Chmod(name, tt.before))
		must(t, os.Chown(name, service, service))
		must(t, os.Chmod(filepath.Dir(name), tt.dir))
		must(t, Replace(name, []byte("new"), 0o600))
		want(t, name, "new", tt.after, tt.owner)
		must(t, os.Symlink(name, name+".link"))
		must(t, os.Lchown(name+".link", service, service))
		if err := Replace(name+".link", nil, 0o600); (err == nil) != (tt.owner == service) {
			t.Errorf("through another user's link in a folder of mode %v: %v", tt.dir, err)
		}
	}
}

func TestMountedFile(t *testing.T) {
	need.Root(t, "mount a file")
	runtime.LockOSThread() // The thread, and its mounts, end with the test.
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		need.Missing(t, "no mount namespace: %v", err)
	}
	must(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	mount := func(source, target, system string, flags uintptr) {
		must(t, unix.Mount(source, target, system, flags, ""))
		t.Cleanup(func() { _ = unix.Unmount(target, 0) })
	}
	ram := t.TempDir()
	mount("none", ram, "tmpfs", 0)
	for _, dir := range []string{t.TempDir(), ram} {
		source := dir + "/source"
		name := t.TempDir() + "/file"
		must(t, os.WriteFile(source, []byte("the old"), 0o640))
		must(t, os.WriteFile(name, nil, 0o600))
		mount(source, name, "", unix.MS_BIND)
		kept, err := Write(name, []byte("new"), 0o600)
		if dir != ram {
			must(t, err)
			want(t, kept, "the old", 0o600, 0)
			want(t, source, "new", 0o640, 0)
		} else if want(t, source, "the old", 0o640, 0); !errors.Is(err, ErrCannotKeep) {
			t.Errorf("from a RAM disk: kept %q, %v", kept, err)
		}
		must(t, Replace(name, []byte("much longer"), 0o600))
		want(t, source, "much longer", 0o640, 0)
	}
}

func TestOverwriteLeavesHardLinksAlone(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.WriteFile("file", []byte("old"), 0o600))
	must(t, os.Link("file", "copy"))
	must(t, Overwrite("file", []byte("new"), 0o600))
	want(t, "file", "new", 0o600, os.Geteuid())
	want(t, "copy", "old", 0o600, os.Geteuid())
}

func TestOverwriteWritesWhateverReplaceWrites(t *testing.T) {
	need.Root(t, "give a file to another user")
	const user = 4321
	t.Chdir(t.TempDir())
	must(t, os.Chown(".", user, 0))
	for _, name := range []string{"own", "other"} {
		must(t, os.WriteFile(name, []byte("old"), 0o440))
	}
	must(t, os.Chown("own", user, 0))
	runtime.LockOSThread() // Only this thread loses root's file permissions.
	must(t, unix.Setfsuid(user))
	defer func() { must(t, unix.Setfsuid(0)) }()
	must(t, Overwrite("own", []byte("new"), 0o644))
	want(t, "own", "new", 0o440, user)
	if Overwrite("other", nil, 0o644) == nil || Replace("other", nil, 0o644) == nil {
		t.Error("another user's read-only file was written")
	}
}
