package kms

import "time"

// CodeLevelNotTaken refuses a request that needs a format level which the cluster has not taken yet. The request would
// store or send data that the previous release does not understand. That release may still run on some nodes, or be
// needed for a rollback.
const CodeLevelNotTaken Code = "level_not_taken" // the feature is unavailable until the cluster upgrade is finalized

func init() { classByCode[CodeLevelNotTaken] = ClassState }

// LevelAnswer describes the cluster's progress in an upgrade from one format level to the next. A level has the
// number of the release that introduced it. Not every release introduces one.
type LevelAnswer struct {
	// the cluster's current format level; all features up to this level may be used
	Taken uint32 `json:"taken"`
	// the next format level, or 0 if this release knows no higher level
	Next uint32 `json:"next"`
	// whether the cluster waits for an operator's request before it moves to the next level
	Held bool `json:"held"`
	// the time at which the cluster moves to the next level, unless something blocks it first
	Due *time.Time `json:"due,omitempty"`
	// the nodes that do not support the next level or have not been heard from
	WaitingFor []string `json:"waiting_for,omitempty"`
	Reason     string   `json:"reason,omitempty"` // the reason why the cluster has not moved to the next level
	// the release to which nodes can be rolled back, or the reason why they cannot
	GoingBack string `json:"going_back"`
}

// HoldLevelRequest stops the cluster from moving to the next format level automatically. Setting Off lifts the hold.
type HoldLevelRequest struct {
	Off bool `json:"off,omitempty"`
}
