package backup

import (
	"context"
	"time"
)

// Look runs one iteration of Run.
func (s *Schedule) Look(ctx context.Context) { s.backUpIfDue(ctx, time.Now()) }
