package catalog

import (
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
)

// Allow returns nil if the cluster has reached the format level that feature f requires, so that f may be written.
// Otherwise it returns a CodeLevelNotTaken error.
func (v *View) Allow(f *level.Feature) error { return level.Allow(v.state, f) }

// NodesOnEarlierRelease returns the names of the nodes that run an earlier release.
func (v *View) NodesOnEarlierRelease() (names []string) {
	for _, n := range level.Behind(v.state, level.Newest) {
		names = append(names, n.Name)
	}
	return names
}

// SameLevel returns guards that fail a transaction if the cluster has taken a level since this view. Without them, a
// lagging node would decide by the rules of the earlier level. The first level has no guards, because release 1 does
// not know the guarded record. The newest needs none, because no later one is taken while this release is a member.
func (v *View) SameLevel() []fsm.Guard {
	if !level.Taken(v.state, level.Levels) || v.state.Level() == level.Newest {
		return nil
	}
	return []fsm.Guard{Absent(fsm.Ref{Kind: fsm.KindLevel, ID: fsm.LevelID(v.state.Level() + 1)})}
}

// SameKeys returns guards that fail a transaction if a rekey has finished or a backup has been restored since this
// view. They ensure that data encrypted for this view still matches the state's keys. Below level.Restores there are no
// guards, because neither event can happen and release 1 does not know the guarded records.
func (v *View) SameKeys() []fsm.Guard {
	if !level.Taken(v.state, level.Restores) {
		return nil
	}
	return []fsm.Guard{v.Guard(fsm.Ref{Kind: fsm.KindSealConfig, ID: SealConfigID}), v.Guard(fsm.Ref{Kind: fsm.KindRestore, ID: fsm.SwitchID})}
}
