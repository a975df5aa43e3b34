package check

import (
	"fmt"
	"maps"
	"slices"
)

// Retirement is a key whose versions were retired around a failover, as it was found after the rejoin.
type Retirement struct {
	Key string

	Shared   int // the version that was current when every node last had the same state
	Survived int // the version with which the survivors first encrypted after the failover
	Old, New int // the highest minimum version that the old site and the survivors acknowledged, or 0

	Now      int          // the minimum version after the rejoin
	Decrypts map[int]bool // by version, whether all its ciphertexts decrypt
	Named    bool         // whether a response listed a missing revocation of the key
	Open     bool         // whether an open item, which cannot be accepted, names the minimum
}

// minimum returns the minimum version that a rejoin must leave, if the histories parted while the given version was
// current. That version lies between Shared and Survived, because a failover may activate a waiting one.
func (r Retirement) minimum(parted int) int { return max(r.New, min(r.Old, parted)) }

// findVersion describes the first version for which wrong is true.
func (h *History) findVersion(fault string, wrong func(r Retirement, version int) bool) string {
	for _, r := range h.Retirements {
		for _, version := range slices.Sorted(maps.Keys(r.Decrypts)) {
			if wrong(r, version) {
				return fmt.Sprintf("after the rejoin, version %d %s: %+v", version, fault, r)
			}
		}
	}
	return ""
}

func (h *History) findRetiredInUse() string {
	return h.findVersion("is refused, although the survivors may need it", func(r Retirement, version int) bool {
		return !r.Decrypts[version] && version >= r.minimum(r.Survived)
	})
}

func (h *History) findRevivedVersion() string {
	return h.findVersion("decrypts, although it was retired", func(r Retirement, version int) bool {
		unreported := version < r.Old && !r.Named
		return r.Decrypts[version] && (version < r.minimum(r.Shared) || unreported)
	})
}

func (h *History) findDroppedRetirement() string {
	for _, r := range h.Retirements {
		switch missing := max(r.Now, 1) < r.Old; {
		case missing && !r.Open:
			return fmt.Sprintf("a retirement is neither present nor an open item: %+v", r)
		case !missing && r.Open && r.New == 0: // A conflict may be listed whichever side has won.
			return fmt.Sprintf("an open item is false: %+v", r)
		}
	}
	return ""
}
