package backup

import (
	"context"
	"time"
)

// Look does one round of Run.
func (s *Schedule) Look(ctx context.Context) { s.look(ctx, time.Now()) }
