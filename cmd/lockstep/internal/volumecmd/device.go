package volumecmd

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/internal/secret"
)

const (
	headerSize      = 16 << 20 // cryptsetup's default
	inspected       = 64 << 20 // at each end of a device, where file systems, partition tables, RAID and LVM leave their marks
	wrongPassphrase = 2        // an exit status of cryptsetup
	lockDir         = "/run/lock"
)

// noStretching suits a passphrase of 256 random bits. The default would cost seconds and a gigabyte of memory at each boot.
var noStretching = []string{"--pbkdf=pbkdf2", "--pbkdf-force-iterations=1000"}

// noTokens makes "cryptsetup open" use the passphrase that it is given. It tries the header's tokens first, and beside
// one that works (a TPM, the kernel keyring) it would report success for any passphrase and any slot.
const noTokens = "--token-type=none"

// device is a block device or image file, as cryptsetup handles it.
type device struct {
	path    string // absolute, so never taken for an option
	program string
	lock    *os.File // nil unless it is held
}

func newDevice(path string) (*device, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	for _, name := range []string{"cryptsetup", "/usr/sbin/cryptsetup", "/sbin/cryptsetup"} { // cron's PATH has no sbin
		if program, err := exec.LookPath(name); err == nil {
			return &device{path: path, program: program}, nil
		}
	}
	return nil, errors.New("cryptsetup is not installed: volumes need Linux and cryptsetup 2.4 or later (Debian: cryptsetup-bin)")
}

// command prepares a run of cryptsetup. Nothing cancels it: a header is best written to the end.
func (d *device) command(stdin []byte, args ...string) *exec.Cmd {
	cmd := exec.Command(d.program, args...)
	cmd.Stdin = bytes.NewReader(stdin)
	cmd.Env = append(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "LOCKSTEP_") }), "LC_ALL=C")
	cmd.ExtraFiles = []*os.File{d.lock} // a cryptsetup that outlives this process keeps the lock
	return cmd
}

func output(cmd *exec.Cmd) ([]byte, error) {
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("cryptsetup %s: %s (%w)", cmd.Args[1], bytes.TrimSpace(exit.Stderr), err)
	}
	return out, err
}

func (d *device) run(stdin []byte, args ...string) error {
	_, err := output(d.command(stdin, args...))
	return err
}

// field returns the value of the first line "name: value" that cryptsetup printed.
func field(printed []byte, name string) string {
	for line := range strings.Lines(string(printed)) {
		if value, ok := strings.CutPrefix(strings.TrimSpace(line), name+":"); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// present refuses what is neither a block device nor a file; reading a pipe or a terminal would hang.
func (d *device) present() error {
	info, err := os.Stat(d.path)
	if err == nil && !info.Mode().IsRegular() && info.Mode().Type() != fs.ModeDevice {
		return fmt.Errorf("%s is neither a block device nor an image file", d.path)
	}
	return err
}

var validUUID = regexp.MustCompile(`^[[:xdigit:]][[:xdigit:]-]{35}$`)

func (d *device) header() (*header, error) {
	if err := d.present(); err != nil {
		return nil, err
	}
	dump, err := output(d.command(nil, "luksDump", d.path))
	if err != nil {
		return nil, err
	}
	uuid := field(dump, "UUID")
	if field(dump, "Version") != "2" || !validUUID.MatchString(uuid) {
		return nil, fmt.Errorf("%s is not a LUKS2 volume", d.path)
	}
	metadata, err := output(d.command(nil, "luksDump", "--dump-json-metadata", d.path))
	if err != nil {
		return nil, err
	}
	h, err := parseMetadata(metadata)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", d.path, err)
	}
	h.uuid, h.name = uuid, uuid
	if name, ok := strings.CutPrefix(field(dump, "Label"), labelPrefix); ok && validName.MatchString(name) {
		h.name = name
	}
	return h, nil
}

// formattable refuses a device that is too small or, unless it may be overwritten, not blank. It looks for any byte but zero rather than
// for known signatures, which raw database files and plain dm-crypt do not have.
func (d *device) formattable(overwrite bool) error {
	if err := d.present(); err != nil {
		return err
	}
	f, err := os.Open(d.path)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	switch {
	case err != nil:
		return err
	case size <= headerSize:
		return fmt.Errorf("%s is too small: it has %d bytes, and the header alone takes %d MiB", d.path, size, headerSize>>20)
	case overwrite:
		return nil
	}
	block := make([]byte, 1<<20)
	for at := int64(0); at < size; at += int64(len(block)) {
		if at == inspected {
			at = max(at, size-inspected)
		}
		n, err := f.ReadAt(block, at)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if bytes.Count(block[:n], []byte{0}) != n {
			what := "holds data"
			if bytes.HasPrefix(block, []byte("LUKS\xba\xbe")) {
				what = "is already an encrypted volume"
			}
			return fmt.Errorf("%s %s, and was left as it is; --overwrite would destroy its contents for good", d.path, what)
		}
	}
	return nil
}

// exclude keeps other formats and rotations on this machine off the device, until d.lock is closed. The device's own lock is cryptsetup's.
func (d *device) exclude() error {
	file, err := platform.Look(d.path)
	if err != nil {
		return fmt.Errorf("%s: %w", d.path, err)
	}
	if err := os.MkdirAll(lockDir, 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(lockDir, fmt.Sprintf("lockstep-volume-%d-%d", file.Device, file.Number)), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	if err := platform.LockFile(f); err != nil {
		f.Close()
		return fmt.Errorf("%s is being rotated or formatted: %w", d.path, err)
	}
	d.lock = f
	return nil
}

func (d *device) addToken(t *token) error {
	encoded, err := json.Marshal(t)
	if err != nil {
		return err
	}
	return d.run(encoded, "token", "import", d.path)
}

func (d *device) addSlot(slot string, existing, added secret.Bytes) error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = w.Write(added) // fits into the pipe
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	cmd := d.command(existing, append([]string{"luksAddKey", d.path, "/dev/fd/4", "--key-file=-", "--key-slot=" + slot}, noStretching...)...)
	cmd.ExtraFiles = append(cmd.ExtraFiles, r)
	_, err = output(cmd)
	return err
}

// fits reports whether passphrase opens a slot. It needs no device mapper.
func (d *device) fits(slot string, passphrase secret.Bytes) (bool, error) {
	err := d.run(passphrase, "open", "--test-passphrase", noTokens, "--key-file=-", "--key-slot="+slot, d.path)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == wrongPassphrase {
		return false, nil
	}
	return err == nil, err
}

// mapping returns the name under which the device is open, or "". Snapshots share their origin's UUID, so that does not tell.
func (d *device) mapping() (string, error) {
	self, err := os.Stat(d.path)
	if err != nil {
		return "", err
	}
	mappings, _ := filepath.Glob("/sys/block/dm-*/dm") // the pattern is valid
	for _, dir := range mappings {
		id, _ := os.ReadFile(dir + "/uuid") // another volume may just have been closed
		if !bytes.HasPrefix(id, []byte("CRYPT-")) {
			continue
		}
		line, err := os.ReadFile(dir + "/name")
		if err != nil {
			continue
		}
		name := strings.TrimSpace(string(line))
		status, err := output(d.command(nil, "status", "--", name))
		if _, gone := os.Stat(dir); err != nil && gone == nil {
			return "", err
		}
		for _, kind := range []string{"device", "loop"} {
			if backing, err := os.Stat(field(status, kind)); err == nil && os.SameFile(self, backing) {
				return name, nil
			}
		}
	}
	return "", nil
}
