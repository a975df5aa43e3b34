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
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/internal/text"
)

const (
	headerSize = 16 << 20 // cryptsetup's default
	// inspectSize is the number of bytes checked at each end of a device, where file systems, partition tables, RAID
	// and LVM store their metadata.
	inspectSize         = 64 << 20
	exitWrongPassphrase = 2 // cryptsetup's exit status for a wrong passphrase
	lockDir             = "/run/lock"
)

// noStretching holds the options for minimal key stretching, which is enough for a passphrase of 256 random bits. The
// default would cost seconds and a gigabyte of memory at each boot.
var noStretching = []string{"--pbkdf=pbkdf2", "--pbkdf-force-iterations=1000"}

// noTokens makes "cryptsetup open" use only the given passphrase. By default cryptsetup first tries the tokens in the
// LUKS2 header, such as those for a TPM or the kernel keyring. If such a token worked, cryptsetup would report success
// for any passphrase and any slot.
const noTokens = "--token-type=none"

// device is a block device or image file that is accessed through cryptsetup.
type device struct {
	path    string // absolute, so that it cannot be mistaken for an option
	program string
	lock    *os.File // nil unless the lock is held
}

func newDevice(path string) (*device, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	// cron's PATH does not include sbin.
	for _, name := range []string{"cryptsetup", "/usr/sbin/cryptsetup", "/sbin/cryptsetup"} {
		if program, err := exec.LookPath(name); err == nil {
			return &device{path: path, program: program}, nil
		}
	}
	return nil, errors.New("cryptsetup is not installed: volumes need Linux and cryptsetup 2.4 or later (Debian: cryptsetup-bin)")
}

// command prepares a cryptsetup command. It cannot be canceled, because a write to the header should not be
// interrupted.
func (d *device) command(stdin []byte, args ...string) *exec.Cmd {
	cmd := exec.Command(d.program, args...)
	cmd.Stdin = bytes.NewReader(stdin)
	cmd.Env = append(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "LOCKSTEP_") }), "LC_ALL=C")
	cmd.ExtraFiles = []*os.File{d.lock} // If cryptsetup outlives this process, it keeps holding the lock.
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

// field returns the value of the first "name: value" line in cryptsetup's output.
func field(printed []byte, name string) string {
	for line := range strings.Lines(string(printed)) {
		if value, ok := strings.CutPrefix(strings.TrimSpace(line), name+":"); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// checkFileType returns an error unless the path is a block device or a regular file. Reading a pipe or a terminal
// would hang.
func (d *device) checkFileType() error {
	info, err := os.Stat(d.path)
	if err == nil && !info.Mode().IsRegular() && info.Mode().Type() != fs.ModeDevice {
		return fmt.Errorf("%s is neither a block device nor an image file", d.path)
	}
	return err
}

var validUUID = text.Pattern(`^[[:xdigit:]][[:xdigit:]-]{35}$`)

func (d *device) header() (*header, error) {
	if err := d.checkFileType(); err != nil {
		return nil, err
	}
	dump, err := output(d.command(nil, "luksDump", d.path))
	if err != nil {
		return nil, err
	}
	uuid := field(dump, "UUID")
	if field(dump, "Version") != "2" || !validUUID().MatchString(uuid) {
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
	if name, ok := strings.CutPrefix(field(dump, "Label"), labelPrefix); ok && validName().MatchString(name) {
		h.name = name
	}
	return h, nil
}

// checkFormattable rejects a device that is too small. It also requires the device to be blank, unless overwrite is
// true. It looks for any non-zero byte instead of known signatures, because raw database files and plain dm-crypt have
// no signature.
func (d *device) checkFormattable(overwrite bool) error {
	if err := d.checkFileType(); err != nil {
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
		return fmt.Errorf("%s is too small: it has %d bytes, but the header alone "+
			"takes %d MiB", d.path, size, headerSize>>20)
	case overwrite:
		return nil
	}
	block := make([]byte, 1<<20)
	for at := int64(0); at < size; at += int64(len(block)) {
		if at == inspectSize {
			at = max(at, size-inspectSize)
		}
		n, err := f.ReadAt(block, at)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if bytes.Count(block[:n], []byte{0}) != n {
			what := "holds data"
			if bytes.HasPrefix(block, []byte("LUKS\xba\xbe")) {
				what = "is already an encrypted volume (to add a Lockstep key to it, use 'lockstep volume bind')"
			}
			return fmt.Errorf("%s %s, and was not changed; --overwrite would destroy its contents permanently",
				d.path, what)
		}
	}
	return nil
}

// acquireLock keeps other commands on this machine from changing the device until d.lock is closed. It
// uses a separate lock file, because cryptsetup locks the device itself.
func (d *device) acquireLock() error {
	file, err := platform.StatFile(d.path)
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
		return fmt.Errorf("%s is locked by another 'volume rotate', 'volume bind' or 'volume "+
			"format' command: %w", d.path, err)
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
	_, err = w.Write(added) // The passphrase fits in the pipe's buffer, so this does not block.
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	cmd := d.command(existing, append([]string{"luksAddKey", d.path, "/dev/fd/4", "--key-file=-", "--key-slot=" + slot}, noStretching...)...)
	cmd.ExtraFiles = append(cmd.ExtraFiles, r)
	_, err = output(cmd)
	return err
}

// opensSlot reports whether passphrase opens a slot. It does not need the device mapper.
func (d *device) opensSlot(slot string, passphrase secret.Bytes) (bool, error) {
	return d.opens(passphrase, "--key-slot="+slot)
}

// opens reports whether passphrase opens any slot that the options allow.
func (d *device) opens(passphrase secret.Bytes, options ...string) (bool, error) {
	args := []string{"open", "--test-passphrase", noTokens, "--key-file=-", d.path}
	err := d.run(passphrase, append(args, options...)...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == exitWrongPassphrase {
		return false, nil
	}
	return err == nil, err
}

// mappedName returns the name under which the device is open in /dev/mapper, or "" if it is not open. It compares
// backing devices instead of UUIDs, because a disk snapshot has the same UUID as its origin.
func (d *device) mappedName() (string, error) {
	self, err := os.Stat(d.path)
	if err != nil {
		return "", err
	}
	mappings, _ := filepath.Glob("/sys/block/dm-*/dm") // The pattern is valid.
	for _, dir := range mappings {
		id, _ := os.ReadFile(dir + "/uuid") // Ignore errors: the mapping may have been closed since the Glob.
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
