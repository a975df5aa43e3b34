package secret

import (
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/lockstep-kms/lockstep/internal/platform"
)

// Locked is a page-aligned memory region outside the Go heap, locked into RAM and excluded from core dumps. It never
// moves, so wiping it wipes the only copy. Every region uses at least one page of the process's RLIMIT_MEMLOCK, so put
// related secrets into one region. A Locked is not safe for concurrent use. Code that shares it must synchronize Wipe
// and Close with its readers.
type Locked struct {
	mem  []byte // the entire mapping, in whole pages; nil once closed
	size int    // the size that the caller requested
}

// NewLocked maps a zeroed region of n bytes, where n > 0. If the region cannot be locked, the error tells the operator
// what to do. With allowUnlocked, NewLocked returns the unlocked region instead of that error.
func NewLocked(n int, allowUnlocked bool) (*Locked, error) {
	if n <= 0 {
		return nil, fmt.Errorf("secret: cannot allocate %d bytes: the size must be positive", n)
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
	if err := platform.ExcludeFromDumps(mem); err != nil {
		return fmt.Errorf("secret: exclude key memory from core dumps: %w", err)
	}
	if err := platform.Lock(mem); err != nil && !allowUnlocked {
		return fmt.Errorf("secret: key memory cannot be locked and could be swapped to disk: "+
			"raise the limit (ulimit -l, LimitMEMLOCK=, or the container's memlock ulimit), "+
			"or accept the risk with allow_unlocked_memory: true: %w", err)
	}
	return nil
}

// Bytes returns the region at its requested length, or nil after Close. The slice must not be used after Close.
func (l *Locked) Bytes() []byte {
	if l.mem == nil {
		return nil
	}
	return l.mem[:l.size:l.size]
}

// Wipe overwrites the region with zeros. The region stays usable.
func (l *Locked) Wipe() { clear(l.mem) }

// Close wipes and unmaps the region. A second Close does nothing.
func (l *Locked) Close() error {
	if l.mem == nil {
		return nil
	}
	l.Wipe()
	mem := l.mem
	l.mem = nil
	return platform.Unmap(mem)
}

// Format implements fmt.Formatter. It writes "[redacted]" for every verb.
func (l *Locked) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, redacted) }

// LogValue implements slog.LogValuer. It returns "[redacted]".
func (l *Locked) LogValue() slog.Value { return slog.StringValue(redacted) }

// lockProbeSize is the amount of memory that Harden tries to lock. It is more than a node needs for its root key,
// keyring and unseal attempts.
const lockProbeSize = 64 << 10

// Harden protects the process's memory. It disables core dumps and, where the system supports it, keeps other processes
// of the same user from reading the memory. Unless allowUnlocked is true, it also checks that memory can be locked.
// Call it at the very start of a server. The error tells the operator what to do.
func Harden(allowUnlocked bool) error {
	if err := platform.Harden(); err != nil {
		return fmt.Errorf("secret: %w", err)
	}
	probe, err := NewLocked(lockProbeSize, allowUnlocked)
	if err != nil {
		return err
	}
	return probe.Close()
}
