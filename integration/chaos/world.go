// Package chaos runs schedules of faults and operator actions against a whole cluster while simulated users work, and
// passes the users' observations to package check. It knows the cluster only from the outside, through its API, its
// messages and its files. The same schedule can therefore run on simulated machines (package simulated) and on real
// processes (package processes). integration/chaos/DESIGN.md is the manual.
package chaos

import (
	"context"
	"net"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos/auditcheck"
	"github.com/lockstep-kms/lockstep/server/cluster/rafttest"
)

// World holds the machines of one run and the network between them. Machines are numbered from 0. All methods of the
// world and its machines, except Dial, are called from one goroutine. If a world cannot cause a fault, the method
// returns errors.ErrUnsupported and the step is skipped.
type World interface {
	Machine(i int) Machine
	// Link sets the faults for packets from one machine to another. It does not affect the users' connections.
	Link(from, to int, l Link) error
	// Dial connects a user to host:port.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// Simulation is a World that can also control time, single messages and the speed of disks and links, and interrupt
// commands that work on the files of a stopped node.
type Simulation interface {
	// Messages sets the faults of single messages between nodes, or ends them if f is nil.
	Messages(f rafttest.Faults)
	// Fork excuses the named sole voter, which is down, for electing itself from an old disk.
	Fork(node string)
	// EndInvariants stops checking Raft's invariants, which cannot hold once a majority has lost data.
	EndInvariants()
	// WriteTime adds d to every write to a machine's Raft log.
	WriteTime(machine int, d time.Duration)
	// BareNode returns the node that runs on a machine in a schedule of consensus, or nil. It is called concurrently.
	BareNode(machine int) *BareNode
	// Skip advances all clocks of all machines, including boot clocks, as if the time d had passed.
	Skip(d time.Duration)
	// Interrupt runs a command on a machine whose node is down, and cuts the power at the command's nth fsync.
	Interrupt(machine, nth int, command func() error) error

	// Collector sets the state of a machine's syslog collector. While it hangs, a connection accepts bufferSize bytes.
	Collector(machine int, state Collector, bufferSize int)
	// AuditDisk sets the state for writes to the audit files in one directory: DiskHealthy, DiskHangs, or DiskFull
	// after room more bytes.
	AuditDisk(machine int, dir string, d Disk, room int)
	// TakeAuditTruth returns what has become of a machine's audit records since the last call.
	TakeAuditTruth(machine int) AuditTruth
	// Changes returns the transactions that any node has applied, in any history.
	Changes() []auditcheck.Change
}

// Collector is the state of a syslog collector.
type Collector int

// The states of a collector.
const (
	CollectorRuns  Collector = iota
	CollectorHangs           // It accepts connections, and reads nothing.
	CollectorDown            // It refuses connections, and has lost what it had not read.
)

// AuditTruth holds what a node's files cannot show about its audit log.
type AuditTruth struct {
	Collected []byte // stored by the collector
	Sent      []byte // accepted by a connection to the collector
	Unsynced  []byte // removed from a file by a power cut

	StateSetBack, StateDamaged bool // see auditcheck.Log
}

// Link describes the network in one direction between two machines. The zero value is a healthy link.
type Link struct {
	Cut   bool          // whether all packets are dropped
	Delay time.Duration // maximum extra delay per packet, which lets connections overtake each other
	Loss  int           // percentage of packets that are dropped

	Latency time.Duration // added to every packet; it is the distance between two sites, and no fault
	Rate    int           // the bandwidth between two sites in kbit/s, or 0 for no limit; only a Simulation has it
}

// Machine runs one node.
type Machine interface {
	// Dir returns the root of the machine's disk. The node's files are in DataDir and AuditDir below it. The run reads
	// and changes them while the node is down.
	Dir() string
	// Addrs returns the URL of the API and the host:port for peers. The URL uses https unless it is on loopback.
	Addrs() (api, peer string)

	// Start runs 'lockstep server' of this release or the previous one. It does not wait for the node to come up.
	Start(flags map[string]string, previous bool) error
	// Down reports whether the process has exited and released its files. If it exited by itself, the second result is
	// its last message.
	Down() (down bool, why string)
	// Panic returns the first line in the machine's logs for which MentionsPanic is true, or "". Down does not reveal
	// every panic, because a node recovers from some.
	Panic() string
	// End ends the node if it is running, even if it is frozen. Down reports when it has exited.
	End(how Ending) error
	// Freeze suspends or resumes the process.
	Freeze(frozen bool) error
	// Reset breaks all connections of the machine.
	Reset() error
	// Disk sets the state of the disk. The state persists when the process exits.
	Disk(d Disk) error
	// Clock shifts the wall clock by the given duration. It also makes all clocks run fast or slow from now on, by the
	// given parts per million.
	Clock(jump time.Duration, ppm int) error
	// Image returns a point-in-time copy of the files in DataDir, even while the node is running.
	Image() (Files, error)
}

// MentionsPanic reports whether a line of a node's log mentions a panic.
func MentionsPanic(line string) bool { return strings.Contains(line, "panic") }

// The directories of a node on its machine's disk.
const (
	DataDir  = "data"
	AuditDir = "audit"
)

// AuditFile is the name of the file in AuditDir.
const AuditFile = "audit.jsonl"

// Ending is a way for a node to end.
type Ending int

// The ways to end a node. The last four wait up to a second for a write or a response to occur.
const (
	Stop         Ending = iota // SIGTERM
	Kill                       // SIGKILL
	PowerCut                   // SIGKILL, and unsynced data is lost
	TornWrite                  // a power cut in the middle of one of the next writes
	KillAtAnswer               // SIGKILL just after a response has been sent
	KillAtVote                 // SIGKILL just before one of the next writes of a term or a vote, or a deletion
	KillAtRecord               // SIGKILL just before one of the next writes to an audit sink
)

// Disk is the state of a disk.
type Disk int

// The states of a disk.
const (
	DiskHealthy Disk = iota
	DiskSlow         // a write takes up to a quarter of a second
	DiskHangs        // writes block until the state changes
	DiskLow          // free space is below the minimum that a node keeps in reserve
	DiskFull         // ENOSPC
	DiskFailing      // EIO; leaving this state may kill the node
	DiskStalls       // now and then, mostly at terms, votes, deletions and snapshots; only in a Simulation
)

// AWSClient is implemented by a World that has its own client for the AWS door. It is called concurrently.
type AWSClient interface {
	// CallAWS sends one AWS KMS call, without retries. An error means that there was no response.
	CallAWS(ctx context.Context, c AWSCall) (AWSAnswer, error)
}

// AWSCall is a call of Encrypt, Decrypt or DescribeKey.
type AWSCall struct {
	Endpoint, CAFile    string
	AccessKeyID, Secret string
	Operation           string
	Request             AWSMessage
}

// AWSAnswer is a node's response to an AWSCall.
type AWSAnswer struct {
	RequestID string
	Error     string // the name of the exception, or ""
	Message   string // the exception's message
	AWSMessage
}

// AWSMessage holds the request and response fields that the users need, under AWS's names.
type AWSMessage struct {
	KeyID          string                        `json:"KeyId,omitempty"`
	Plaintext      []byte                        `json:",omitempty"`
	CiphertextBlob []byte                        `json:",omitempty"`
	KeyMetadata    *struct{ Description string } `json:",omitempty"`
}
