package cluster

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/server/cluster/consensus"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// FeatureLevel is the highest format level that this release supports. Each node announces it to the others; see
// package level.
const FeatureLevel = level.Newest

// Peer is a node expected to form the cluster.
type Peer struct {
	Name string
	Addr string // host:port of the peer's transport
}

// Opened is the interface to the node's catalog, the decrypted view of the state.
type Opened interface {
	OpenedIndex() uint64
	// WaitOpened blocks until OpenedIndex is at least index. It returns an error if the node is sealed before or during
	// the wait, or if ctx ends.
	WaitOpened(ctx context.Context, index uint64) error
	Sealed() bool
}

// Clock is this package's source of time. Tests replace it to shift time.
type Clock interface {
	Wall() time.Time     // the node's wall clock
	Boot() time.Duration // time since a fixed moment; counts during suspend and is never adjusted
}

// Config configures a Node. Identity, Transport and Opened are required. For the other fields, the zero value selects
// the default.
type Config struct {
	Identity  *Identity
	Transport *transport.Transport
	Opened    Opened
	// RevocationBound returns the current value of the setting revocation_bound, which is how long a lease lasts. It is
	// called for every lease check. The default is 60 s.
	RevocationBound func() time.Duration
	// LongestRevocationBound returns how long a lease may last on any node. That exceeds RevocationBound for a while
	// after revocation_bound was lowered, because some nodes may not know the new value yet. The default is
	// RevocationBound.
	LongestRevocationBound func() time.Duration
	// UnfitReason returns a reason why this node should not lead even though its log is healthy, or "". The default
	// always returns "".
	UnfitReason func() string
	Clock       Clock
	Timing      Timing
	Log         storage.LogOptions // OnTrouble and OnRecovered are set by the node itself
	Logger      *slog.Logger
	RaftLogger  *slog.Logger // logger for Raft's own messages; nil means Logger
	// Events is called for each Event. It must not block, and may be nil.
	Events func(Event)
	// RecordChange audits a change, as audit.Log.Change does: after an error, the change must not be acknowledged.
	// If it is nil, named events go to Events once their change is applied.
	RecordChange func(e Event, transaction []byte, propose func() (applied bool, err error)) error
	// RecordAdopted, if set, audits the transactions that a failover is about to apply, although this node does not
	// know that they were committed.
	RecordAdopted func([]fsm.Txn)
	// ApplyHook is a test hook that is called with every entry before this node applies it. The hook may modify the
	// entry.
	ApplyHook func(*raft.Log)
	// Probe is a test hook that watches Raft on this node. It may be nil.
	Probe consensus.Probe
}

// Timing holds the package's timeouts, intervals and log size limits. Zero fields get the defaults that are noted
// beside them.
type Timing struct {
	HeartbeatTimeout, ElectionTimeout, LeaderLease, CommitTimeout time.Duration // 400 ms, 400 ms, 400 ms, 5 ms

	TrailingLogs, SnapshotThreshold uint64        // 200,000 and 50,000
	TrailingBytes, SnapshotBytes    int64         // no limit by default
	SnapshotInterval                time.Duration // 30 s
	EntriesPerAppend                int           // 64

	// Propose is how long a proposal waits for a leader, and how long it keeps trying to learn its outcome after a
	// failure. The default is 2 s, or 4 s on a node with a site.
	Propose time.Duration
	Confirm time.Duration // timeout of Confirm: 1 s
	PollGap time.Duration // time between the calls to the leader when many callers of Confirm share them: 5 ms

	Join           time.Duration // interval between attempts to form or join the cluster: 250 ms
	Contact        time.Duration // a member heard from within this time counts as alive and is not replaced: 5 s
	PromotionDelay time.Duration // time in contact after which a new member is promoted: 10 s
	Checkpoint     time.Duration // interval between digest comparisons: 1 min
	Schedule       time.Duration // interval between checks for scheduled work: 1 min
	SettleDelay    time.Duration // pause in scheduled work after an election or a clock jump: 5 min
	LeaderTick     time.Duration // interval between the leader's checks of membership and its own health: 200 ms
	// MaxLeaderPause is how long the leader may pause, for example in a suspend. A longer pause does not count toward
	// the waiting period of a deletion. The default is 15 min.
	MaxLeaderPause time.Duration
	// LevelDelay is how long every member must have run a release before the cluster moves to that release's format
	// level automatically. The default is 24 h.
	LevelDelay time.Duration
}

func (t Timing) withDefaults() Timing {
	set := func(d *time.Duration, to time.Duration) {
		if *d == 0 {
			*d = to
		}
	}
	set(&t.HeartbeatTimeout, 400*time.Millisecond)
	set(&t.ElectionTimeout, 400*time.Millisecond)
	// An idle leader hears from its followers only through heartbeats.
	set(&t.LeaderLease, min(300*time.Millisecond+consensus.HeartbeatGap(t.HeartbeatTimeout), t.HeartbeatTimeout))
	set(&t.CommitTimeout, 5*time.Millisecond)
	set(&t.SnapshotInterval, 30*time.Second)
	set(&t.Propose, 2*time.Second)
	set(&t.Confirm, time.Second)
	set(&t.PollGap, 5*time.Millisecond)
	set(&t.Join, 250*time.Millisecond)
	set(&t.Contact, 5*time.Second)
	set(&t.PromotionDelay, 10*time.Second)
	set(&t.Checkpoint, time.Minute)
	set(&t.Schedule, time.Minute)
	set(&t.SettleDelay, 5*time.Minute)
	set(&t.LeaderTick, 200*time.Millisecond)
	set(&t.MaxLeaderPause, fsm.ClockSlack*time.Millisecond)
	set(&t.LevelDelay, 24*time.Hour)
	if t.EntriesPerAppend == 0 {
		t.EntriesPerAppend = 64
	}
	if t.TrailingLogs == 0 {
		t.TrailingLogs = 200_000
	}
	if t.SnapshotThreshold == 0 {
		t.SnapshotThreshold = 50_000
	}
	return t
}
