package catalog

import (
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
)

// Allow returns nil when the cluster has taken the level of f, so that it may be written, and else a
// CodeLevelNotTaken.
func (v *View) Allow(f *level.Feature) error { return level.Allow(v.state, f) }

// Earlier returns the names of the nodes that run an earlier release.
func (v *View) Earlier() (names []string) {
	for _, n := range level.Behind(v.state, level.Newest) {
		names = append(names, n.Name)
	}
	return names
}

// SameKeys guards that what was sealed for the view belongs to the state still: since then nobody has finished a rekey, nor restored a
// backup. Before their level neither can happen, and release 1 does not know what is guarded.
func (v *View) SameKeys() []fsm.Guard {
	if !level.Taken(v.state, level.Restores) {
		return nil
	}
	return []fsm.Guard{v.Guard(fsm.Ref{Kind: fsm.KindSealConfig, ID: SealConfigID}), v.Guard(fsm.Ref{Kind: fsm.KindRestore, ID: fsm.SwitchID})}
}
