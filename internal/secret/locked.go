package secret

import (
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/lockstep-kms/lockstep/internal/platform"
)

// Locked is a page-aligned memory region outside the Go heap, locked into RAM and left out of core
// dumps. It never moves, so wiping it wipes the only copy. Every region costs at least one page of
// the process's RLIMIT_MEMLOCK: put related secrets into one region. A Locked is not safe for
// concurrent use; whoever shares it synchronizes Wipe and Close with the readers.
type Locked struct {
	mem  []byte // the whole mapping, whole pages; nil once closed
	size int    // what the caller asked for
}

// NewLocked maps a zeroed region of n bytes, n > 0. With allowUnlocked a region that cannot be
// locked is returned unlocked; without it, the error says what the operator can do.
func NewLocked(n int, allowUnlocked bool) (*Locked, error) {
	if n <= 0 {
		return nil, fmt.Errorf("secret: a region of %d bytes was asked for", n)
	}
	mem, err := platform.Map(n)
	if err != nil {
		return nil, fmt.Errorf("secret: map %d bytes: %w", n, err)
	}
	if err := protect(mem, allowUnlocked); err != nil {
		return nil, errors.Join(err, platform.Unmap(mem))
	}
	return &Locked{mem: mem, size: n}, nil
}

func protect(mem []byte, allowUnlocked bool) error {
	if err := platform.Hide(mem); err != nil {
		return fmt.Errorf("secret: exclude key memory from core dumps: %w", err)
	}
	if err := platform.Lock(mem); err != nil && !allowUnlocked {
		return fmt.Errorf("secret: key memory cannot be locked and could be swapped to disk: "+
			"raise the limit (ulimit -l, LimitMEMLOCK=, or the container's memlock ulimit), "+
			"or accept the risk with allow_unlocked_memory: true: %w", err)
	}
	return nil
}

// Bytes returns the region, n bytes long; nil once closed. The slice must not be used after Close.
func (l *Locked) Bytes() []byte {
	if l.mem == nil {
		return nil
	}
	return l.mem[:l.size:l.size]
}

// Wipe overwrites the region with zeros; it stays usable.
func (l *Locked) Wipe() { clear(l.mem) }

// Close wipes the region and gives it back. A second Close does nothing.
func (l *Locked) Close() error {
	if l.mem == nil {
		return nil
	}
	l.Wipe()
	mem := l.mem
	l.mem = nil
	return platform.Unmap(mem)
}

// Format writes a fixed text for every verb.
func (l *Locked) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, redacted) }

// LogValue returns a fixed text.
func (l *Locked) LogValue() slog.Value { return slog.StringValue(redacted) }

// probeSize is what Harden tries to lock: more than the regions of one node's root key, keyring and
// unseal attempts.
const probeSize = 64 << 10

// Harden makes the process keep its memory to itself: no core dumps, not read by other processes of the same
// user where the system can refuse that, and, unless allowUnlocked, proven able to lock memory. Call it first thing in a
// server. The error says what the operator can do.
func Harden(allowUnlocked bool) error {
	if err := platform.Harden(); err != nil {
		return fmt.Errorf("secret: %w", err)
	}
	probe, err := NewLocked(probeSize, allowUnlocked)
	if err != nil {
		return err
	}
	return probe.Close()
}
