package check

import (
	"fmt"
	"slices"
)

// The rules in this file know a secret's versions only by their values, so they also hold across merges.

// MissingValues returns the acknowledged writes whose value FinalValues lacks, although no call and no Disaster can
// have destroyed it.
func (h *History) MissingValues() (missing []Op) {
	for _, put := range h.Ops {
		values, read := h.FinalValues[put.Object]
		if !read || put.Folder.Action != PutSecret || put.Outcome != Done || slices.Contains(values, put.Value) {
			continue
		}
		if !h.burnt(put) && !h.mayBeDestroyed(put) {
			missing = append(missing, put)
		}
	}
	return missing
}

// mayBeDestroyed reports whether a destruction may have followed a write, or another write under a limit.
func (h *History) mayBeDestroyed(put Op) bool {
	var limited, followed bool
	for _, o := range h.Ops {
		// One history of a failover may have applied a change that the other refused.
		if o.Object != put.Object || o.Verb != Edit || o == put ||
			len(h.Failovers) == 0 && (o.Outcome == Failed || o.Outcome == Refused) {
			continue
		}
		later := o.latest() >= put.Begin || o.Repeated
		if later && (o.Folder.Action == DestroyVersion || o.Folder.Action == DestroySecret) {
			return true
		}
		limited = limited || o.Folder.MaxVersions > 0
		followed = followed || later && o.Folder.Action == PutSecret
	}
	return limited && followed
}

func (h *History) findLostValue() string {
	// A run that got stuck has not followed all advice.
	if missing := h.MissingValues(); len(missing) > 0 && h.StuckReason == "" {
		return fmt.Sprintf("after all advice was followed, no version has the value of\n  %v", missing[0])
	}
	return ""
}

// findRevivedValue describes a value that is there at the end although it was destroyed. A restore or a failover may
// undo a destruction, but a merge that does not name the secret must not.
func (h *History) findRevivedValue() string {
	if len(h.Failovers) > 0 || slices.ContainsFunc(h.Ops, func(o Op) bool { return o.Verb == Restore }) {
		return ""
	}
	for _, put := range h.Ops {
		if put.Folder.Action != PutSecret || !slices.Contains(h.FinalValues[put.Object], put.Value) {
			continue
		}
		for _, o := range h.Ops {
			destroys := o.Folder.Action == DestroySecret ||
				o.Folder.Action == DestroyVersion && o.Folder.Version == put.Folder.Version
			if destroys && o.Object == put.Object && o.Outcome == Done && o.Begin > put.latest() {
				return fmt.Sprintf("a destroyed value is back:\n  %v\n  %v", put, o)
			}
		}
	}
	return ""
}
