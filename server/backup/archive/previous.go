package archive

import (
	"fmt"
	"strconv"
	"time"

	"github.com/lockstep-kms/lockstep/internal/text"
)

// PreviousName is the file name of the backup that a node saves before it replaces the cluster's state by a restore.
//
//	before-restore-20261201T000000Z-INDEX-NODE.backup
type PreviousName struct {
	Saved time.Time
	Index uint64 // log index at the time of saving; distinguishes two restores within one second
	Node  string // the node that saved the backup
}

var previousNamePattern = text.Pattern(`^before-restore-(\d{8}T\d{6}Z)-(\d{1,19})-([a-z0-9.-]{1,63})\.backup$`)

func (n PreviousName) String() string {
	return fmt.Sprintf("before-restore-%s-%d-%s%s", n.Saved.UTC().Format(nameTimeLayout), n.Index, n.Node, Suffix)
}

// ParsePreviousName parses the file name of a PreviousName. ok is false for any other name.
func ParsePreviousName(file string) (n PreviousName, ok bool) {
	m := previousNamePattern().FindStringSubmatch(file)
	if m == nil {
		return n, false
	}
	index, _ := strconv.ParseUint(m[2], 10, 64) // Nineteen digits always fit.
	saved, err := time.Parse(nameTimeLayout, m[1])
	n = PreviousName{Saved: saved, Index: index, Node: m[3]}
	return n, err == nil && n.String() == file
}
