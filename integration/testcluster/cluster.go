// Package testcluster starts real clusters for tests. The nodes run either inside the test process, created by
// server.New with test hooks for faults, or as separate processes that can be killed. Both kinds run the same server
// from the same configuration.
package testcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/cluster/rafttest"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/transport"
)

// Options configures a cluster. The zero value gives three unsealed nodes inside the test process, initialized with 5
// shares and a threshold of 3.
type Options struct {
	Nodes         int
	Processes     bool     // run the nodes as separate processes, which Kill ends with SIGKILL
	Binary        string   // the binary that the processes start with; "" builds this source tree
	Sealed        bool     // initialize the cluster, but do not unseal it
	Uninitialized bool     // do not initialize the cluster
	Stopped       bool     // do not start the nodes
	TLS           bool     // serve the API over TLS, with the nodes' certificates
	Env           []string // NAME=value entries added to the environment of the processes
	Config        func(i int, c *config.Node)
	Hooks         func(i int, s *server.TestHooks) // only for nodes inside the test process
}

// Cluster is a running cluster.
type Cluster struct {
	TB    testing.TB
	Nodes []*Node
	Net   *Network // network between the nodes inside the test process
	CA    *transport.CA

	Shares          []string
	AccessKeyID     string
	SecretAccessKey string

	dir  string
	o    Options
	raft *rafttest.Monitor // watches the nodes inside the test process
}

// Node is one node of a Cluster, running or not.
type Node struct {
	Name    string
	Dir     string // holds data, audit.jsonl and server.log
	APIAddr string
	Config  config.Node
	Binary  string // the binary that the next Start runs as a process; "" builds this source tree

	ownAudit *int // see noteAuditStart

	c       *Cluster
	i       int
	apiAddr string
	peer    string

	mu     sync.Mutex
	cancel context.CancelFunc // guarded by mu; nil when not running
	done   chan struct{}      // guarded by mu; closed when the node has exited
	err    error              // the node's exit error; valid once done is closed
	child  *launch.Process    // guarded by mu; set if the node is a separate process
	renew  func()             // guarded by mu; nil when not running
}

// Start starts a cluster and stops it at the end of the test.
func Start(tb testing.TB, o Options) *Cluster {
	tb.Helper()
	if o.Nodes == 0 {
		o.Nodes = 3
	}
	c := &Cluster{TB: tb, o: o, dir: tempDir(tb), Net: NewNetwork(), raft: rafttest.Watch(tb)}
	ca, err := transport.NewCA("test", transport.Validity{})
	must(tb, err)
	c.CA = ca
	must(tb, ca.Save(filepath.Join(c.dir, "certs")))
	for i := range o.Nodes {
		c.Nodes = append(c.Nodes, c.newNode(i))
	}
	for _, n := range c.Nodes {
		n.configure()
	}
	tb.Cleanup(c.checkAuditNames)
	tb.Cleanup(c.Stop)
	if o.Stopped {
		return c
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	if o.Uninitialized {
		return c
	}
	c.Init()
	if o.Sealed {
		return c
	}
	c.Unseal()
	return c
}

// tempDir is like tb.TempDir, but with a short name. It keeps the directory of a failed test if LOCKSTEP_TEST_KEEP is
// set.
func tempDir(tb testing.TB) string {
	dir, err := os.MkdirTemp("", "lockstep-test-")
	must(tb, err)
	tb.Cleanup(func() {
		if tb.Failed() && os.Getenv("LOCKSTEP_TEST_KEEP") != "" {
			tb.Logf("the cluster's files are in %s", dir)
			return
		}
		os.RemoveAll(dir)
	})
	return dir
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func (c *Cluster) newNode(i int) *Node {
	n := &Node{c: c, i: i, Name: fmt.Sprintf("node-%d", i), Binary: c.o.Binary}
	n.Dir = filepath.Join(c.dir, n.Name)
	must(c.TB, os.MkdirAll(n.Dir, 0o700))
	n.apiAddr, n.peer = freeport.Addr(c.TB), freeport.Addr(c.TB)
	n.APIAddr = "http://" + n.apiAddr
	if c.o.TLS {
		n.APIAddr = "https://" + n.apiAddr
	}
	pair, err := c.CA.IssueNode(n.Name, []string{"127.0.0.1"}, transport.Validity{})
	must(c.TB, err)
	must(c.TB, pair.Save(n.file("node.pem"), n.file("node-key.pem")))
	return n
}

func (n *Node) file(name string) string { return filepath.Join(n.Dir, name) }

// DataDir is the node's data directory.
func (n *Node) DataDir() string { return n.file("data") }

// Start starts the node. It does not wait until it serves.
func (n *Node) Start() {
	n.c.TB.Helper()
	must(n.c.TB, n.TryStart())
}

// TryStart starts the node and returns any startup error.
func (n *Node) TryStart() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cancel != nil {
		return fmt.Errorf("%s is running", n.Name)
	}
	for _, addr := range []string{n.Config.PeerListen, n.Config.APIListen, n.Config.VaultListen, n.Config.MetricsListen} {
		if err := freeport.WaitUntilFree(addr); err != nil {
			return err
		}
	}
	log, err := os.OpenFile(n.file("server.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	n.noteAuditStart()
	if n.c.o.Processes {
		return n.startProcess(log)
	}
	return n.startInProcess(log)
}

// startInProcess starts the node inside the test process. The caller holds mu.
func (n *Node) startInProcess(log *os.File) error {
	hooks := server.TestHooks{Version: "test", Logger: newTestLogger(log), Dial: n.c.Net.DialFrom(n.peer),
		Timing: FastTiming, Probe: n.c.raft.Probe(n.Name), SharesProcess: true}
	if n.c.o.Hooks != nil {
		n.c.o.Hooks(n.i, &hooks)
	}
	s, err := server.New(n.Config, hooks)
	if err != nil {
		log.Close()
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	n.cancel, n.done, n.renew = cancel, done, s.Renew
	go func() {
		defer log.Close()
		err := s.Run(ctx)
		for errors.Is(err, server.ErrRestart) {
			hooks.Probe = n.c.raft.Probe(n.Name)
			if s, err = server.New(n.Config, hooks); err == nil {
				n.mu.Lock()
				n.renew = s.Renew
				n.mu.Unlock()
				err = s.Run(ctx)
			}
		}
		n.markExited(err, done)
	}()
	return nil
}

// FastTiming shortens the intervals that tests would otherwise wait for.
func FastTiming(t *cluster.Timing) {
	t.Join, t.PromotionDelay, t.LeaderTick = 50*time.Millisecond, 500*time.Millisecond, 50*time.Millisecond
	t.Contact = 1500 * time.Millisecond
	t.LeaderLease = t.HeartbeatTimeout // Otherwise a stall of 300 ms deposes the leader, however long the timeouts.
}

// startProcess starts the node as a separate process. The caller holds mu.
func (n *Node) startProcess(log *os.File) error {
	defer log.Close()
	binary := n.Binary
	if binary == "" {
		binary = Binary(n.c.TB)
	}
	cmd := exec.Command(binary, "server", "--config", n.file("config.yaml"))
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = append(launch.Environ(), n.c.o.Env...)
	child, err := launch.Start(cmd)
	if err != nil {
		return err
	}
	done := make(chan struct{})
	n.child, n.done = child, done
	n.cancel = func() { child.Signal(os.Interrupt) }
	n.renew = func() { child.Signal(syscall.SIGHUP) }
	go func() { n.markExited(child.Wait(), done) }()
	return nil
}

func (n *Node) markExited(err error, done chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.err, n.cancel, n.child, n.renew = err, nil, nil, nil
	close(done)
}

// Stop shuts the node down gracefully and returns its exit error.
func (n *Node) Stop() error {
	n.mu.Lock()
	cancel, done := n.cancel, n.done
	n.mu.Unlock()
	if cancel != nil {
		cancel()
	}
	if done != nil {
		<-done
	}
	return n.err
}

// Kill ends a process with SIGKILL and waits until it is gone.
func (n *Node) Kill() {
	n.mu.Lock()
	child, done := n.child, n.done
	n.mu.Unlock()
	if child == nil {
		n.c.TB.Fatalf("%s is not a running process", n.Name)
	}
	child.Kill()
	<-done
}

// Done returns a channel that is closed when the node has exited. Err then returns its exit error.
func (n *Node) Done() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.done
}

// Err returns the node's exit error. It is valid once Done is closed.
func (n *Node) Err() error { return n.err }

// Renew makes a running node check whether its certificates were renewed.
func (n *Node) Renew() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.renew()
}

// PID returns the node's process id, or 0 if it is not running as a process.
func (n *Node) PID() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.child == nil {
		return 0
	}
	return n.child.PID()
}

// Running reports whether the node runs.
func (n *Node) Running() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cancel != nil
}

// PeerAddr is where the other nodes reach this one.
func (n *Node) PeerAddr() string { return n.peer }

// Wipe removes the data directory of a stopped node.
func (n *Node) Wipe() { must(n.c.TB, os.RemoveAll(n.DataDir())) }

// Stop stops every node.
func (c *Cluster) Stop() {
	var wg sync.WaitGroup
	for _, n := range c.Nodes {
		wg.Go(func() { n.Stop() })
	}
	wg.Wait()
}

// Kill kills all nodes that run as processes, and waits until they are gone. It signals all of them before it waits, so
// that no node has time to react to the death of another.
func (c *Cluster) Kill() {
	var dying []chan struct{}
	for _, n := range c.Nodes {
		n.mu.Lock()
		if n.child != nil {
			n.child.Signal(os.Kill)
			dying = append(dying, n.done)
		}
		n.mu.Unlock()
	}
	if len(dying) == 0 {
		c.TB.Fatal("no node is a running process")
	}
	for _, done := range dying {
		<-done
	}
}

// Init initializes the cluster through the first node, retrying until it succeeds.
func (c *Cluster) Init() {
	c.TB.Helper()
	request := client.InitRequest{Shares: 5, Threshold: 3}
	c.Eventually(30*time.Second, "init", func(ctx context.Context) error {
		a, err := c.Nodes[0].Client().Init(ctx, request)
		if kms.CodeOf(err) == kms.CodeOutcomeUnknown { // On a stalled machine, the shares can be lost.
			request.Again, request.InitToken = true, kms.SensitiveString(c.Nodes[0].Config.InitToken)
		}
		if err != nil {
			return err
		}
		c.setCredentials(a)
		return nil
	})
}

func (c *Cluster) setCredentials(a *client.InitAnswer) {
	c.Shares = nil
	for _, s := range a.Shares {
		c.Shares = append(c.Shares, string(s))
	}
	c.AccessKeyID, c.SecretAccessKey = a.AccessKeyID, string(a.SecretAccessKey)
}

// SetCredentials stores the shares and access key from an init that the test performed itself.
func (c *Cluster) SetCredentials(a *client.InitAnswer) { c.setCredentials(a) }

// Unseal submits shares to every running node separately, and waits until all of them serve.
func (c *Cluster) Unseal() {
	c.TB.Helper()
	for _, n := range c.Nodes {
		if n.Running() {
			n.Unseal()
		}
	}
	for _, n := range c.Nodes {
		if n.Running() {
			n.WaitServing()
		}
	}
}

// Unseal submits shares to this node only.
func (n *Node) Unseal() {
	n.c.TB.Helper()
	n.c.Eventually(30*time.Second, "unsealing "+n.Name, func(ctx context.Context) error {
		for _, share := range n.c.Shares[:3] {
			if h, err := n.Client().Health(ctx); err == nil && h.Initialized && !h.Sealed {
				return nil
			}
			_, err := n.Client().Unseal(ctx, client.UnsealRequest{Share: kms.SensitiveString(share)})
			if err != nil && kms.CodeOf(err) != kms.CodeShareDuplicate {
				return err
			}
		}
		if h, err := n.Client().Health(ctx); err != nil || h.Sealed {
			return errors.Join(err, errors.New("still sealed"))
		}
		return nil
	})
}

// WaitServing waits until the node reports that it can serve cryptographic operations.
func (n *Node) WaitServing() {
	n.c.TB.Helper()
	probe := shortIdleClient(n.c.ClientTLS())
	defer probe.CloseIdleConnections()
	serves := func(h launch.Health) bool { return h.Serves }
	if err := launch.AwaitHealth(context.Background(), 30*time.Second, probe, n.APIAddr, serves); err != nil {
		n.c.TB.Fatalf("%s: %v\n%s", n.Name, err, n.c.logs())
	}
}

// Leader waits until exactly one running node says that it leads, and returns it.
func (c *Cluster) Leader() *Node {
	c.TB.Helper()
	var leader *Node
	c.Eventually(30*time.Second, "a leader", func(ctx context.Context) error {
		leader = nil
		for _, n := range c.Nodes {
			if !n.Running() {
				continue
			}
			if h, err := n.Client().Health(ctx); err == nil && h.Leader {
				if leader != nil {
					return errors.New("two nodes say that they lead")
				}
				leader = n
			}
		}
		if leader == nil {
			return errors.New("no node says that it leads")
		}
		return nil
	})
	return leader
}

// Followers returns all running nodes except the leader.
func (c *Cluster) Followers() []*Node {
	leader := c.Leader()
	var rest []*Node
	for _, n := range c.Nodes {
		if n != leader && n.Running() {
			rest = append(rest, n)
		}
	}
	return rest
}

// Eventually polls f until it returns nil. After limit, the test fails with f's last error.
func (c *Cluster) Eventually(limit time.Duration, what string, f func(ctx context.Context) error) {
	c.TB.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		err := f(ctx)
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			c.TB.Fatalf("%s: not within %s: %v\n%s", what, limit, err, c.logs())
		case <-tick.C:
		}
	}
}

// logs returns the end of every node's log, for a failure message.
func (c *Cluster) logs() string {
	var b strings.Builder
	for _, n := range c.Nodes {
		raw, _ := os.ReadFile(n.file("server.log"))
		lines := strings.Split(strings.TrimSpace(string(raw)), "\n")
		fmt.Fprintf(&b, "--- %s\n%s\n", n.Name, strings.Join(lines[max(0, len(lines)-25):], "\n"))
	}
	return b.String()
}

var binary struct {
	sync.Once
	path string
	err  error
}

// Binary builds the product once per test run and returns its path. bench/mutate supplies its own build.
func Binary(tb testing.TB) string {
	tb.Helper()
	if built := os.Getenv("LOCKSTEP_TEST_BINARY"); built != "" {
		launch.NeverCache()
		return built
	}
	binary.Do(func() {
		dir, err := os.MkdirTemp("", "lockstep-binary-")
		if err != nil {
			binary.err = err
			return
		}
		binary.path = filepath.Join(dir, "lockstep")
		binary.err = launch.Build(context.Background(), dir, "cmd/lockstep")
	})
	must(tb, binary.err)
	return binary.path
}

// RemoveBinary removes the binary that Binary built. TestMain calls it last.
func RemoveBinary() {
	if binary.path != "" {
		os.RemoveAll(filepath.Dir(binary.path))
	}
}
