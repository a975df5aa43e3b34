package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// directoryPatience is how long a backup directory may take to respond.
const directoryPatience = 30 * time.Second

// list lists the store, but a directory only after it has responded. A call to a hung share cannot be cancelled, and
// may never return even after the share is mounted again, so the first call runs in a goroutine that can be abandoned.
func (s *Schedule) list(ctx context.Context) ([]store.File, error) {
	if s.IsLocal == nil {
		return s.Store.List(ctx)
	}

	// Each abandoned call holds a thread. Waiting longer for each keeps them below 100 in a day, and 1,500 in a year.
	patience := directoryPatience * time.Duration(s.directoryCalls.Add(1))
	answer := make(chan bool, 1)
	go func() {
		local := s.IsLocal()
		s.directoryCalls.Add(-1)
		answer <- local
	}()

	select {
	case local := <-answer:
		s.local.Store(local)
		return s.Store.List(ctx)
	case <-time.After(patience):
		return nil, fmt.Errorf("%s does not respond: %w", s.To, context.DeadlineExceeded)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// SharesDevice reports whether dir is on the same device as one of the other paths. It blocks while dir is hung.
func SharesDevice(dir string, others ...string) bool {
	_, _, _ = platform.Space(dir) // Unlike a stat, this is not answered from an NFS client's cache.
	own, err := platform.StatFile(dir)
	if err != nil {
		return false
	}

	for _, path := range others {
		if other, err := platform.StatFile(path); err == nil && other.Device == own.Device {
			return true
		}
	}
	return false
}
