package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-kms/lockstep/internal/hung"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/server/backup/store"
)

// directoryPatience is how long a backup directory may take to respond.
const directoryPatience = 30 * time.Second

// list lists the store, but a directory only after it has responded, because a call to a hung share never returns.
func (s *Schedule) list(ctx context.Context) ([]store.File, error) {
	if s.IsLocal == nil {
		return s.Store.List(ctx)
	}

	limited, cancel := context.WithTimeout(ctx, directoryPatience)
	defer cancel()
	local, err := hung.Call(limited, &s.directory, func() (bool, error) { return s.IsLocal(), nil })
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err != nil:
		return nil, fmt.Errorf("%s does not respond: %w", s.To, err)
	}

	s.local.Store(local)
	return s.Store.List(ctx)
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
