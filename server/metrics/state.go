package metrics

import (
	"time"

	"github.com/lockstep-kms/lockstep/internal/connlimit"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// State is a node's state at the time of a scrape. A negative duration, a zero time or a number of -1 means unknown,
// and the corresponding metric is omitted.
type State struct {
	Initialized, Sealed      bool
	UnsealProgress           int // shares submitted in the current attempt
	UnsealThreshold          int // 0 before init
	CanServeCrypto, CanWrite bool

	AuditBlocked, Quarantined, DigestSplit, LogTrouble bool
	ClockOK                                            bool
	// offset from the voters' median clock; may be negative
	ClockOffset time.Duration

	LeaseLeft       time.Duration // 0 if there is no valid lease
	RevocationBound time.Duration
	Lag             time.Duration // time since the leader last confirmed that this node is up to date

	Applied, Opened uint64 // last index applied by the state machine, and by the catalog (0 while sealed)

	Site   string // "" if this node has none
	CutOff bool
	Sites  []kms.Site // nil except on the leader

	Cluster Cluster
	Raft    Raft
	Bolt    Bolt
	Gossip  Gossip
	Memory  Memory

	Connections connlimit.Stats
	// FailedHandshakes counts the failed TLS handshakes of clients by their reason.
	FailedHandshakes map[string]uint64
	Peers            []Peer

	DataDirMissing bool
	Warnings       []Warning

	Queues    []Queue
	Scheduler []Due
	Expiries  []Expiry // earliest first
	Keys      []KeyCount
	Accounts  []AccountUse
	Limits    []limits.Use
	Held      int           // number of held deletions, which wait for an operator
	Waiting   int           // number of key versions that wait for other sites
	TimeAhead time.Duration // lead of the log's timestamps over the voters' clocks; 0 if at most a minute

	Approvals *ceremony.ApprovalStatus // nil while approvals are off or the node is sealed

	OpenItems  int // changes that a rejoin did not apply
	Uncompared int // former states whose merge could not record open items
	Unreadable int // live records that cannot be decrypted; -1 while sealed
	OldKeys    int // live records encrypted under keys that a rekey has replaced; -1 while sealed

	Audit        Audit
	Certificates []Certificate
	KMIPClients  []KMIPClient
	Disks        []Disk
	AutoUnseal   ceremony.AutoUnseal    // "" if the node has no auto-unseal provider
	Backup       *ceremony.BackupAnswer // status of scheduled backups; nil if the node makes none
}

// Cluster describes the membership. Only the leader hears from the other members, so on other nodes Healthy,
// HealthyVoters and Sealed are -1.
type Cluster struct {
	Leader        bool // whether this node leads and has applied all previously acknowledged changes
	LeaderKnown   bool
	Members       int
	Voters        int
	Healthy       int // members that were heard from recently and report no trouble
	HealthyVoters int // healthy members that have a vote
	Sealed        int // members that report being sealed
}

// Raft holds Raft's own statistics.
type Raft struct {
	State         string // Follower, Candidate, Leader or Shutdown
	Term          uint64
	LeaderChanges uint64        // leader changes seen since this node started
	LastContact   time.Duration // time since a follower last heard from the leader; 0 on the leader
	LastLog       uint64        // this and the next three fields are log indexes
	Commit        uint64
	Applied       uint64
	LastSnapshot  uint64
	FSMPending    int // batches waiting for the state machine
}

// Bolt holds the statistics of the log's bolt store.
type Bolt struct {
	FileBytes     int64 // -1 if unknown
	FreePages     int
	PendingPages  int
	FreelistBytes int
	Reads         int // read transactions since the node started
	OpenReads     int
	Writes        int64 // writes to the file since the node started
	WriteTime     time.Duration
	SpillTime     time.Duration
	RebalanceTime time.Duration
	PageBytes     int64 // bytes allocated for pages since the node started
}

// Gossip holds memberlist's statistics.
type Gossip struct {
	Members int // members believed to be up, including this node
	Score   int // 0 is healthy
}

// AccountUse is the share of a limit that an account uses.
type AccountUse struct {
	Account string
	Limit   string // the name of the setting
	Share   float64
}

// Memory describes the node's memory.
type Memory struct {
	Limit int64  // bytes that the node may have in use; 0 if there is no limit
	Used  int64  // bytes in use, without garbage
	Shed  uint64 // requests refused for lack of memory
	Swap  int64  // bytes of unencrypted swap that the node's memory may be written to; negative if unknown
}

// Queue describes a queue or limiter that holds requests or log entries.
type Queue struct {
	Name    string
	Depth   int
	Limit   int
	Refused uint64 // refusals due to a full queue since the node started
}

// Due describes scheduled work of one kind that is due.
type Due struct {
	Event  string // one of kms.ScheduledEvents
	Keys   int
	Oldest time.Duration // how long the oldest of the keys has been due
}

// KeyCount is the number of keys that have a given spec and state.
type KeyCount struct {
	Spec, State string
	Keys        int
}

// Audit holds the audit trail's statistics.
type Audit struct {
	Sinks    []Sink
	Sequence uint64    // sequence number of the last record
	Folded   uint64    // refused requests that were audited only as a count, since the node started
	Head     time.Time // when the head of the chain was last signed
	Anchor   time.Time // when the head was last stored in the cluster's state
}

// Sink is one audit sink.
type Sink struct {
	Name    string
	Healthy bool
	Records uint64 // records accepted since the node started
	Missed  uint64 // records missed since the node started
	Queue   int    // records waiting to be written
	Trouble bool   // whether the last write failed, or files cannot be synced, rotated, compressed or removed
}

// KMIPClient is the client of an account whose certificate ends first.
type KMIPClient struct {
	Account, Name   string
	Added, NotAfter time.Time
}

// Certificate is a certificate that this node uses.
type Certificate struct {
	Name                string
	NotBefore, NotAfter time.Time
}

// Disk is a file system that this node writes to.
type Disk struct {
	Directory string // "data", "audit", or "audit:" followed by the path of another audit directory
	Free      uint64 // bytes available to the node
	Size      uint64
	// Inodes is 0 if the file system does not count them.
	Inodes, FreeInodes uint64
	// Left is the number of seconds until the disk is full at the current rate. It is +Inf if the disk is not filling,
	// and NaN if the rate is not known yet.
	Left float64
	// SustainedLeft is like Left, at the rate that is typical of the last week.
	SustainedLeft float64
}

// Warning says whether the health response has a warning with this code.
type Warning struct {
	Code   string
	Active bool
}

// Peer says whether this node can open new connections to another member.
type Peer struct {
	Name      string
	Reachable bool
}

// Expiry says when the imported material of a key expires.
type Expiry struct {
	Key string
	At  time.Time
}
