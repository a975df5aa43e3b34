// Command raft measures bare Raft replication on this machine, in commands per second. It uses only hashicorp/raft and
// raft-boltdb. It is the baseline for bench/create.
//
// Three nodes run in this process, over plain TCP on loopback, with separate logs in one directory and the settings of
// server/cluster. Each client submits one command at a time, and waits until it is replicated. A command is as large as
// a key creation. Commands that wait at the same time share a log entry, as they do in Lockstep.
//
// Unlike Lockstep, this benchmark runs in one process instead of three. It has no HTTP, authentication, authorization,
// encryption, forwarding from a follower, TLS between the nodes, checksums, applied state or audit records.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/lockstep-kms/lockstep/bench/lab"
)

// These Raft settings are copied from package server/cluster, so that the baseline is tuned like a Lockstep node.
const (
	electionTimeout   = 350 * time.Millisecond
	leaderLease       = 300 * time.Millisecond
	commitTimeout     = 5 * time.Millisecond
	entriesPerAppend  = 64
	cachedEntries     = 256
	maxEntryBytes     = 256 << 10
	maxPendingEntries = 8
)

// options are the command's flags.
type options struct {
	dir          string
	clients      int
	commandBytes int
	warmUp       time.Duration
	duration     time.Duration
}

// result is the output of the command. Latencies are in microseconds.
type result struct {
	PerSecond float64 `json:"per_second"`
	P50       float64 `json:"p50_us"`
	P99       float64 `json:"p99_us"`
	PerEntry  float64 `json:"commands_per_entry"`
	FsyncP50  float64 `json:"fsync_p50_us"` // disk latency, measured before the load
	FsyncP99  float64 `json:"fsync_p99_us"`
}

func main() {
	var o options
	flag.StringVar(&o.dir, "dir", os.TempDir(), "folder on the disk to measure")
	flag.IntVar(&o.clients, "clients", 32, "clients, each waiting for its command")
	flag.IntVar(&o.commandBytes, "size", lab.CreationBytes, "bytes of a command")
	flag.DurationVar(&o.warmUp, "warm-up", time.Second, "load before the measurement")
	flag.DurationVar(&o.duration, "duration", 5*time.Second, "measurement")
	flag.Parse()
	r, err := run(o)
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(r)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "raft:", err)
		os.Exit(1)
	}
}

func run(o options) (_ *result, err error) {
	dir, err := os.MkdirTemp(o.dir, "lockstep-raft-*")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	fsync, err := lab.MeasureFsync(dir, 200)
	if err != nil {
		return nil, err
	}
	leader, stop, err := startCluster(dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, stop()) }()
	r, err := measure(leader, o)
	if err != nil {
		return nil, err
	}
	r.FsyncP50, r.FsyncP99 = microseconds(fsync.P50), microseconds(fsync.P99)
	return r, nil
}

func microseconds(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

// startCluster starts three nodes and returns the leader.
func startCluster(dir string) (leader *raft.Raft, stop func() error, err error) {
	var stops []func() error
	stopAll := func() (err error) {
		for _, f := range stops {
			err = errors.Join(err, f())
		}
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, stopAll())
		}
	}()
	var nodes []*raft.Raft
	var servers []raft.Server
	for i := range 3 {
		node, address, stopNode, err := startNode(filepath.Join(dir, fmt.Sprint(i)), fmt.Sprint(i))
		if err != nil {
			return nil, nil, err
		}
		stops = append(stops, stopNode)
		nodes = append(nodes, node)
		servers = append(servers, raft.Server{ID: raft.ServerID(fmt.Sprint(i)), Address: address})
	}
	if err := nodes[0].BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
		return nil, nil, err
	}
	for limit := time.Now().Add(time.Minute); time.Now().Before(limit); time.Sleep(10 * time.Millisecond) {
		for _, node := range nodes {
			if node.State() == raft.Leader {
				return node, stopAll, node.Barrier(time.Minute).Error()
			}
		}
	}
	return nil, nil, errors.New("no node was elected")
}

func startNode(dir, id string) (_ *raft.Raft, _ raft.ServerAddress, stop func() error, err error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, "", nil, err
	}
	store, err := raftboltdb.New(raftboltdb.Options{Path: filepath.Join(dir, "raft.db"), BoltOptions: &bbolt.Options{
		NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, NoStatistics: true}})
	if err != nil {
		return nil, "", nil, err
	}
	cache, err := raft.NewLogCache(cachedEntries, store)
	if err != nil {
		return nil, "", nil, errors.Join(err, store.Close())
	}
	logger := hclog.NewNullLogger()
	transport, err := raft.NewTCPTransportWithLogger("127.0.0.1:0", nil, 3, 10*time.Second, logger)
	if err != nil {
		return nil, "", nil, errors.Join(err, store.Close())
	}
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(id)
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = electionTimeout, electionTimeout, leaderLease
	c.CommitTimeout, c.MaxAppendEntries = commitTimeout, entriesPerAppend
	c.SnapshotThreshold = 1 << 40 // No snapshot is taken during a run.
	c.Logger, c.NoLegacyTelemetry = logger, true
	node, err := raft.NewRaft(c, &noopFSM{}, cache, store, raft.NewInmemSnapshotStore(), transport)
	if err != nil {
		return nil, "", nil, errors.Join(err, transport.Close(), store.Close())
	}
	return node, transport.LocalAddr(), func() error {
		return errors.Join(node.Shutdown().Error(), transport.Close(), store.Close())
	}, nil
}

// noopFSM is a raft.FSM that does nothing.
type noopFSM struct{}

// Apply implements raft.FSM.
func (*noopFSM) Apply(*raft.Log) any { return nil }

// Snapshot implements raft.FSM.
func (*noopFSM) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("no snapshots") }

// Restore implements raft.FSM.
func (*noopFSM) Restore(io.ReadCloser) error { return errors.New("no snapshots") }

// command is a client's command that is waiting to be packed into a log entry.
type command struct {
	data []byte
	done chan error // has capacity 1
}

// pendingEntry is a log entry that was submitted to Raft, with the commands in it.
type pendingEntry struct {
	future raft.ApplyFuture
	batch  []*command
}

// measure runs the clients and returns the measurements.
func measure(node *raft.Raft, o options) (*result, error) {
	waiting, flights := make(chan *command, o.clients), make(chan pendingEntry, maxPendingEntries)
	var entries, measuring, stopping atomic.Int64
	go submitBatches(node, waiting, flights, &entries)
	go deliverResults(flights)
	latencies, errs := make([][]time.Duration, o.clients), make([]error, o.clients)
	var clients sync.WaitGroup
	for i := range o.clients {
		clients.Go(func() {
			c := &command{data: make([]byte, o.commandBytes), done: make(chan error, 1)}
			for stopping.Load() == 0 && errs[i] == nil {
				start := time.Now()
				waiting <- c
				errs[i] = <-c.done
				if measuring.Load() == 1 {
					latencies[i] = append(latencies[i], time.Since(start))
				}
			}
		})
	}
	time.Sleep(o.warmUp)
	measuring.Store(1)
	first, start := entries.Load(), time.Now()
	time.Sleep(o.duration)
	measuring.Store(0)
	took, written := time.Since(start), entries.Load()-first
	stopping.Store(1)
	clients.Wait()
	close(waiting)
	for _, err := range errs {
		if err != nil {
			return nil, err // The first error is enough.
		}
	}
	var all []time.Duration
	for _, l := range latencies {
		all = append(all, l...)
	}
	s := lab.Summarize(all)
	return &result{PerSecond: float64(s.N) / took.Seconds(), P50: microseconds(s.P50), P99: microseconds(s.P99),
		PerEntry: float64(s.N) / float64(max(written, 1))}, nil
}

// submitBatches submits the waiting commands to Raft, with many commands in each entry.
func submitBatches(node *raft.Raft, waiting <-chan *command, flights chan<- pendingEntry, entries *atomic.Int64) {
	defer close(flights)
	for first := range waiting {
		batch, data := []*command{first}, append([]byte{}, first.data...)
	fill:
		for {
			select {
			case c, open := <-waiting:
				if !open {
					break fill
				}
				batch, data = append(batch, c), append(data, c.data...)
				if len(data)+len(c.data) > maxEntryBytes {
					break fill
				}
			default:
				break fill
			}
		}
		entries.Add(1)
		flights <- pendingEntry{node.Apply(data, time.Second), batch}
	}
}

// deliverResults waits for each entry in order, and sends its result to the clients.
func deliverResults(flights <-chan pendingEntry) {
	for f := range flights {
		err := f.future.Error()
		for _, c := range f.batch {
			c.done <- err
		}
	}
}
