package archive

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
)

// Name is what a backup is called that a node makes by schedule. Those of one cluster sort by time.
//
//	lockstep-CLUSTER-EPOCH-20261201T000000Z-NODE.backup
type Name struct {
	Cluster string // its id, 32 hexadecimal digits
	Epoch   uint64 // which rises with each restore
	Made    time.Time
	Node    string // that made it
}

// Suffix ends the names of backups.
const Suffix = ".backup"

const nameTime = "20060102T150405Z"

var named = regexp.MustCompile(`^lockstep-([0-9a-f]{32})-([0-9a-f]{1,16})-(\d{8}T\d{6}Z)-([a-z0-9.-]{1,63})\.backup$`)

func (n Name) String() string {
	return fmt.Sprintf("lockstep-%s-%x-%s-%s%s", n.Cluster, n.Epoch, n.Made.UTC().Format(nameTime), n.Node, Suffix)
}

// Same reports whether both are backups of one cluster, with no restore between them.
func (n Name) Same(other Name) bool { return n.Cluster == other.Cluster && n.Epoch == other.Epoch }

// Compare orders names by cluster, then by epoch, then by date.
func (n Name) Compare(other Name) int {
	return cmp.Or(cmp.Compare(n.Cluster, other.Cluster), cmp.Compare(n.Epoch, other.Epoch), n.Made.Compare(other.Made))
}

// Future reports whether the backup is dated later than now, by more than good clocks differ.
func (n Name) Future(now time.Time) bool { return n.Made.After(now.Add(time.Minute)) }

// Began returns the time of the restore or recovery that began the backup's epoch, or zero if there was none.
func (n Name) Began() time.Time {
	if at := fsm.EpochTime(n.Epoch); at != 0 {
		return time.Unix(at, 0)
	}
	return time.Time{}
}

// ParseName reads the name of a file. ok is false when no node called it so.
func ParseName(file string) (n Name, ok bool) {
	m := named.FindStringSubmatch(file)
	if m == nil {
		return n, false
	}
	epoch, err := strconv.ParseUint(m[2], 16, 64)
	if err != nil {
		return n, false
	}
	made, err := time.Parse(nameTime, m[3])
	n = Name{Cluster: m[1], Epoch: epoch, Made: made, Node: m[4]}
	return n, err == nil && n.String() == file
}
