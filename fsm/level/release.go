package level

import (
	"fmt"
	"strings"

	"github.com/lockstep-kms/lockstep/fsm"
)

const (
	// ThisRelease is the number that a node announces to its peers.
	ThisRelease = 10
	// OldestPeer is the oldest release that can be in one cluster with this one.
	OldestPeer = ThisRelease - 1
)

// Release formats the name of a release from its version and the level that it supports.
func Release(version string, level uint32) string {
	name := fmt.Sprint("release ", max(releaseIn(version), level, fsm.FirstLevel))
	if version == "" {
		return name
	}
	return name + " (" + version + ")"
}

// IsTooOld reports whether a node runs a release before OldestPeer. Releases before 10 announce no number, and 6 to 9
// differ only in their version. A build whose version names none of those may be release 9, and so passes.
func IsTooOld(announced, level uint32, version string) bool {
	if announced != 0 {
		return announced < OldestPeer
	}
	named := releaseIn(version)
	return level < Floor || (named >= level && named < OldestPeer)
}

// releaseIn returns N for the version 1.N, and otherwise 0. A build may have any name for a version.
func releaseIn(version string) (minor uint32) {
	_, _ = fmt.Sscanf(strings.TrimPrefix(version, "v"), "1.%d.", &minor)
	return minor
}
