package schedule

import (
	"cmp"
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/keys"
)

// arrivalWait limits how long the leader waits for the sites that are in contact.
const arrivalWait = 2 * time.Second

// ActivateArrived puts the waiting versions of all keys to use that have arrived. The leader calls it periodically. It
// destroys nothing, so it also runs while a restore holds scheduled work.
func ActivateArrived(ctx context.Context, g *gate.Gate) error {
	r, err := g.Background(ctx)
	if err != nil {
		return err
	}
	defer r.Release()
	sites, err := r.Sites().Arrivals(r.Ctx, r.View.Index(), 0, arrivalWait)
	if err != nil {
		return err
	}
	var first error
	for k := range r.View.Waiting() {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := r.CheckSealing(); err != nil {
			return err
		}
		err := keys.Activate(r, k, sites)
		if ctx.Err() != nil || affectsAllKeys(err) {
			return err
		}
		first = cmp.Or(first, err)
	}
	return first
}
