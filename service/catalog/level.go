package catalog

import (
	"github.com/lockstep-kms/lockstep/fsm/level"
)

// RequireLevel returns nil if the cluster has reached the format level that feature f requires, so that f may be
// written. Otherwise it returns a CodeLevelNotTaken error.
func (v *View) RequireLevel(f *level.Feature) error {
	v.readLevel()
	return level.Require(v.state, f)
}

// Taken reports whether RequireLevel permits f.
func (v *View) Taken(f *level.Feature) bool {
	v.readLevel()
	return level.Taken(v.state, f)
}

// NodesOnEarlierRelease returns the names of the nodes that run a release before 6.
func (v *View) NodesOnEarlierRelease() (names []string) {
	v.ReadUnguarded("all nodes")
	for _, n := range level.Behind(v.state, level.Discards.Level) {
		names = append(names, n.Name)
	}
	return names
}
