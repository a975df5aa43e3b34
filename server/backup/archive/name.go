package archive

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/text"
)

// Name is the file name of a scheduled backup. The names of one cluster's backups sort by time.
//
//	lockstep-CLUSTER-EPOCH-20261201T000000Z-NODE.backup
type Name struct {
	Cluster string // cluster id, as 32 hexadecimal digits
	Epoch   uint64 // increases with each restore
	Made    time.Time
	Node    string // the node that made the backup
}

// Suffix is the file extension of backups.
const Suffix = ".backup"

const nameTimeLayout = "20060102T150405Z"

var namePattern = text.Pattern(
	`^lockstep-([0-9a-f]{32})-([0-9a-f]{1,16})-(\d{8}T\d{6}Z)-([a-z0-9.-]{1,63})\.backup$`)

func (n Name) String() string {
	return fmt.Sprintf("lockstep-%s-%x-%s-%s%s", n.Cluster, n.Epoch, n.Made.UTC().Format(nameTimeLayout), n.Node,
		Suffix)
}

// SameHistory reports whether n and other are backups of the same cluster, with no restore between them.
func (n Name) SameHistory(other Name) bool {
	return n.Cluster == other.Cluster && n.Epoch == other.Epoch
}

// Compare orders names by cluster, then by epoch, then by date.
func (n Name) Compare(other Name) int {
	return cmp.Or(cmp.Compare(n.Cluster, other.Cluster), cmp.Compare(n.Epoch, other.Epoch), n.Made.Compare(other.Made))
}

// IsFuture reports whether the backup is dated later than now, by more than normal clock skew.
func (n Name) IsFuture(now time.Time) bool { return n.Made.After(now.Add(time.Minute)) }

// EpochStart returns the time of the cluster's last restore or recovery before the backup was made, or the zero time if
// there was none.
func (n Name) EpochStart() time.Time {
	if at := fsm.EpochTime(n.Epoch); at != 0 {
		return time.Unix(at, 0)
	}
	return time.Time{}
}

// ParseName parses a file name. ok is false if it is not the name of a scheduled backup.
func ParseName(file string) (n Name, ok bool) {
	m := namePattern().FindStringSubmatch(file)
	if m == nil {
		return n, false
	}
	epoch, err := strconv.ParseUint(m[2], 16, 64)
	if err != nil {
		return n, false
	}
	made, err := time.Parse(nameTimeLayout, m[3])
	n = Name{Cluster: m[1], Epoch: epoch, Made: made, Node: m[4]}
	return n, err == nil && n.String() == file
}
