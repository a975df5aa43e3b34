// Package chaos plays schedules of faults and operators' actions against a whole cluster while users work, and has package check judge
// what they saw. It knows the cluster only from outside: by its API, its messages and its files. So the same schedule runs on
// simulated machines (package simulated) and on real processes (package processes). docs/design/reliability.md is the manual.
package chaos

import (
	"context"
	"net"
	"strings"
	"time"
)

// World is the machines of one run and the network between them. Machines are numbered from 0. One goroutine calls all methods of the
// world and its machines, except Dial. A fault that a world cannot cause is errors.ErrUnsupported, and its step is skipped.
type World interface {
	Machine(i int) Machine
	// Link sets what happens to packets from one machine to another. Users always reach every machine.
	Link(from, to int, l Link) error
	// Dial connects a user to host:port.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// Simulation is a World that has power over time, and over commands that work on the files of a stopped node.
type Simulation interface {
	// Skip moves all clocks of all machines ahead, those that count from boot too, as if that time had passed.
	Skip(d time.Duration)
	// Interrupt runs a command on a machine whose node is down, and cuts the power at the command's nth fsync.
	Interrupt(machine, nth int, command func() error) error
}

// Link is one direction between two machines. The zero value is a good one.
type Link struct {
	Cut   bool          // nothing arrives
	Delay time.Duration // each packet takes up to so much longer, so that connections overtake each other
	Loss  int           // percent of the packets
}

// Machine runs one node.
type Machine interface {
	// Dir is the root of the machine's disk. The node's files are in DataDir and AuditDir below it, where the run reads and changes
	// them while the node is down.
	Dir() string
	// Addrs returns the URL of the API, https unless it is on loopback, and host:port for the other nodes.
	Addrs() (api, peer string)

	// Start starts the node with these flags of 'lockstep server', as that release. It does not wait for the outcome.
	Start(flags map[string]string, release int) error
	// Down reports whether the process is gone and has let go of its files. If it ended by itself, why is what it said last.
	Down() (down bool, why string)
	// Panic returns the first line in the logs of the machine's nodes that TellsOfPanic, or "". A node survives some panics.
	Panic() string
	// End ends the node, if it runs, frozen or not. Down tells when it is over.
	End(how Ending) error
	// Freeze stops the process where it is, or lets it go on.
	Freeze(frozen bool) error
	// Reset breaks all connections of the machine.
	Reset() error
	// Disk sets the state of the disk. It outlasts the process.
	Disk(d Disk) error
	// Clock moves the wall clock, and lets all clocks run fast or slow by ppm from now on.
	Clock(jump time.Duration, ppm int) error
	// Image returns the files of DataDir at one moment, also while the node runs.
	Image() (Files, error)
}

// TellsOfPanic reports whether a line of a node's log does.
func TellsOfPanic(line string) bool { return strings.Contains(line, "panic") }

// The directories of a node on its machine's disk.
const (
	DataDir  = "data"
	AuditDir = "audit"
)

// Ending is a way for a node to end.
type Ending int

// The last two wait for their moment, for a second at most.
const (
	Stop         Ending = iota // SIGTERM
	Kill                       // SIGKILL
	PowerCut                   // and what was not synced is lost
	TornWrite                  // a power cut in the middle of one of the next writes
	KillAtAnswer               // SIGKILL just as an answer has left
)

// Disk is the state of a disk.
type Disk int

// The states of a disk.
const (
	DiskWell    Disk = iota
	DiskSlow         // a write takes up to a quarter of a second
	DiskHangs        // until it is in another state
	DiskLow          // less is free than a node keeps in reserve
	DiskFull         // ENOSPC
	DiskFailing      // EIO; the way to another state may kill the node
)

// AWSClient is a World that brings its own client for the AWS door. Many goroutines call it.
type AWSClient interface {
	// CallAWS sends one call of AWS KMS, once. An error means that there was no answer.
	CallAWS(ctx context.Context, c AWSCall) (AWSAnswer, error)
}

// AWSCall is a call of Encrypt, Decrypt or DescribeKey.
type AWSCall struct {
	Endpoint, CAFile    string
	AccessKeyID, Secret string
	Operation           string
	Request             AWSMessage
}

// AWSAnswer is what a node answered.
type AWSAnswer struct {
	RequestID string
	Error     string // the name of the exception, or ""
	Message   string // of the exception
	AWSMessage
}

// AWSMessage has the members of requests and answers that users need, under AWS's names.
type AWSMessage struct {
	KeyID          string                        `json:"KeyId,omitempty"`
	Plaintext      []byte                        `json:",omitempty"`
	CiphertextBlob []byte                        `json:",omitempty"`
	KeyMetadata    *struct{ Description string } `json:",omitempty"`
}
