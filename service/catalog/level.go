package catalog

import (
	"github.com/lockstep-kms/lockstep/fsm/level"
)

// RequireLevel returns nil if the cluster has reached the format level that feature f requires, so that f may be
// written. Otherwise it returns a CodeLevelNotTaken error.
func (v *View) RequireLevel(f *level.Feature) error {
	return level.Require(v.state, f)
}

// Taken reports whether RequireLevel permits f.
func (v *View) Taken(f *level.Feature) bool {
	return level.Taken(v.state, f)
}
