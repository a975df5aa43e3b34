package cluster

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rafttest"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// patience is how long a test waits for something that must happen. No test asserts on this duration.
const patience = 30 * time.Second

// testBound is the revocation bound in tests. It is longer than any test, unless the test advances the clocks.
const testBound = 2 * time.Minute

// world is the environment in which a test cluster runs. A simulated world comes from simNet.world.
type world struct {
	dir    string                   // parent of the data directories
	addr   func(name string) string // returns the listen address of the named node
	boot   func() time.Duration     // monotonic clock
	listen func(addr string) net.Listener
	dial   func(ctx context.Context, from, addr string) (net.Conn, error)
}

// thisMachine returns a world that uses loopback and the system clock.
func thisMachine(t testing.TB) world {
	return world{
		dir:  t.TempDir(),
		addr: func(string) string { return freeport.Addr(t) },
		boot: systemClock{}.Boot,
		listen: func(addr string) net.Listener {
			if err := freeport.WaitUntilFree(addr); err != nil {
				t.Error(err)
			}
			return nil // The transport opens the listener itself.
		},
		dial: func(ctx context.Context, _, addr string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "tcp", addr)
		},
	}
}

// testCluster is a set of nodes that speak TLS and whose links a test can cut.
type testCluster struct {
	t     testing.TB
	world world
	ca    *transport.CA
	peers []Peer
	nodes map[string]*testNode
	raft  *rafttest.Monitor

	mu       sync.Mutex
	cut      map[string]bool      // guarded by mu: nodes cut off from all others
	silenced map[string]bool      // guarded by mu: nodes whose connections stay open but carry no data
	at       map[string]string    // guarded by mu: name by address
	net      map[net.Conn]linkEnd // guarded by mu: open connections
}

type linkEnd struct{ from, to string }

// testNode is one node; r is nil while it is down.
type testNode struct {
	c      *testCluster
	name   string
	dir    string
	cert   *transport.Pair
	clock  *testClock
	faults *faults
	timing Timing
	bound  atomic.Int64
	unfit  atomic.Bool // makes the node report itself unfit to lead
	opened *testOpened
	heard  events
	mangle func(*raft.Log) // modifies entries before they are applied; may be nil
	peers  []Peer          // the node's configured peers
	addr   string
	alive  time.Duration // interval between transport pings; 0 means the default
	level  uint32        // highest format level that the node knows; 0 means the newest
	ticks  int           // watchdog ticks after which a write counts as hung

	replica bool
	site    string

	data      *storage.Dir
	transport *transport.Transport
	r         *Node
	probe     *rafttest.Probe
}

// testClock is the system clock plus offsets that a test controls.
type testClock struct {
	since      func() time.Duration
	wall, boot atomic.Int64
}

func (c *testClock) Wall() time.Time { return time.Now().Add(time.Duration(c.wall.Load())) }

func (c *testClock) Boot() time.Duration {
	return c.since() + time.Duration(c.boot.Load())
}

// pass advances every node's clocks by d. This affects leases and contact times, but not timers.
func (c *testCluster) pass(d time.Duration) {
	for _, n := range c.nodes {
		n.clock.boot.Add(int64(d))
		n.clock.wall.Add(int64(d))
	}
}

// testOpened is a fake catalog that keeps up with the state machine, unless it is held or sealed.
type testOpened struct {
	f      *fsm.FSM
	sealed atomic.Bool
	held   atomic.Uint64 // if not 0, the catalog stops at this index
	waits  atomic.Int64  // number of calls of WaitOpened
}

func (o *testOpened) OpenedIndex() uint64 {
	if o.sealed.Load() {
		return 0
	}
	index := o.f.View().Index()
	if held := o.held.Load(); held != 0 {
		index = min(index, held)
	}
	return index
}

var errSealed = errors.New("sealed")

func (o *testOpened) WaitOpened(ctx context.Context, index uint64) error {
	o.waits.Add(1)
	for {
		if o.sealed.Load() {
			return errSealed
		}
		if o.OpenedIndex() >= index {
			return nil
		}
		if held := o.held.Load(); held != 0 && held < index {
			if !transport.Pause(ctx, time.Millisecond) {
				return ctx.Err()
			}
			continue
		}
		short, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
		_ = o.f.Wait(short, index)
		cancel()
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

func (o *testOpened) Sealed() bool { return o.sealed.Load() }

func fastTiming() Timing {
	return Timing{
		HeartbeatTimeout: 200 * time.Millisecond, ElectionTimeout: 200 * time.Millisecond,
		Join: 50 * time.Millisecond, Contact: 600 * time.Millisecond, PromotionDelay: 200 * time.Millisecond,
		Checkpoint: time.Hour, Schedule: time.Hour, SettleDelay: time.Millisecond, LeaderTick: 50 * time.Millisecond,
		SnapshotInterval: time.Hour, Propose: time.Second, Confirm: 500 * time.Millisecond,
		MaxLeaderPause: math.MaxInt64, // Days pass in one step of the clocks.
	}
}

// newRealCluster returns a cluster on loopback and in real time, for benchmarks.
func newRealCluster(b *testing.B, names ...string) *testCluster {
	b.Helper()
	return newClusterIn(b, thisMachine(b), names...)
}

func newClusterIn(t testing.TB, w world, names ...string) *testCluster {
	t.Helper()
	ca, err := transport.NewCA("test", transport.Validity{})
	if err != nil {
		t.Fatal(err)
	}
	c := &testCluster{
		t: t, world: w, ca: ca, nodes: map[string]*testNode{}, cut: map[string]bool{}, silenced: map[string]bool{},
		at: map[string]string{}, net: map[net.Conn]linkEnd{}, raft: rafttest.Watch(t),
	}
	for _, name := range names {
		c.add(name)
	}
	for _, name := range names {
		c.peers = append(c.peers, Peer{Name: name, Addr: c.nodes[name].addr})
	}
	for _, n := range c.nodes {
		n.peers = c.peers
	}
	t.Cleanup(c.stop)
	return c
}

// add prepares a node without starting it.
func (c *testCluster) add(name string) *testNode {
	c.t.Helper()
	pair, err := c.ca.IssueNode(name, nil, transport.Validity{})
	if err != nil {
		c.t.Fatal(err)
	}
	addr := c.world.addr(name)
	n := &testNode{
		c: c, name: name, dir: filepath.Join(c.world.dir, name), cert: pair, clock: &testClock{since: c.world.boot}, faults: &faults{},
		timing: fastTiming(), addr: addr, peers: c.peers, ticks: 3,
	}
	n.bound.Store(int64(testBound))
	c.nodes[name] = n
	c.mu.Lock()
	c.at[addr] = name
	c.mu.Unlock()
	return n
}

// start starts the named nodes, or all nodes if no names are given.
func (c *testCluster) start(names ...string) {
	c.t.Helper()
	if len(names) == 0 {
		for _, p := range c.peers {
			names = append(names, p.Name)
		}
	}
	for _, name := range names {
		c.nodes[name].start()
	}
}

func (n *testNode) start() {
	n.c.t.Helper()
	if err := n.open(); err != nil {
		n.c.t.Fatal(err)
	}
}

// open starts the node, or returns the error that prevents it from starting.
func (n *testNode) open() error {
	t := n.c.t
	t.Helper()
	var err error
	if n.data, err = storage.Open(n.dir); err != nil {
		t.Fatal(err)
	}
	cert, err := n.cert.TLS()
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(cert.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.DiscardHandler)
	if os.Getenv("REPLICA_LOG") != "" {
		log = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelInfo})).With("node", n.name)
	}
	state := fsm.New(fsm.Options{Fatal: func(err error) { log.Error("fatal", "error", err) }})
	n.opened = &testOpened{f: state}
	id := NewIdentity(IdentityConfig{
		Name: n.name, APIAddr: "http://" + n.name, PeerAddr: n.addr, Version: "test", Peers: n.peers, Replica: n.replica,
		Site: n.site,
		Dir:  n.data, FSM: state, Level: n.level, KeyHash: sha256.Sum256(leaf.RawSubjectPublicKeyInfo),
	})
	n.probe = n.c.raft.Probe(n.name)
	n.transport, err = transport.New(transport.Config{
		Listen: n.addr, Listener: n.c.world.listen(n.addr), Cert: cert, CA: n.c.ca.Pool(), Name: n.name,
		Local: id.Hello, Check: id.Check, Ready: id.Ready, Resolve: id.Resolve, Dial: n.c.dialer(n.name), Logger: log,
		KeepAlive: n.alive, Intercept: n.probe.Intercept,
	})
	if err != nil {
		t.Fatal(err)
	}
	n.r, err = Open(Config{
		Identity: id, Transport: n.transport, Opened: n.opened, Clock: n.clock, Timing: n.timing, Logger: log,
		ApplyHook:       n.mangle,
		Probe:           n.probe,
		Events:          n.heard.add,
		RevocationBound: func() time.Duration { return time.Duration(n.bound.Load()) },
		UnfitReason: func() string {
			if n.unfit.Load() {
				return "a test says so"
			}
			return ""
		},
		Log: storage.LogOptions{HangTicks: n.ticks, Wrap: func(s storage.Store) storage.Store {
			return faultyStore{s, n.faults}
		}},
	})
	if err != nil {
		return errors.Join(err, n.transport.Close(), n.data.Close())
	}
	return nil
}

// kill stops a node without notifying the others.
func (n *testNode) kill() {
	if n.r == nil {
		return
	}
	n.c.isolate(n.name, true)
	n.stop()
	n.c.isolate(n.name, false)
}

func (n *testNode) stop() {
	if n.r == nil {
		return
	}
	n.faults.set(nil, nil)
	_ = n.r.Close()
	_ = n.transport.Close()
	_ = n.data.Close()
	n.r = nil
}

func (n *testNode) wipe() {
	if err := os.RemoveAll(n.dir); err != nil {
		n.c.t.Fatal(err)
	}
}

func (c *testCluster) stop() {
	var wg sync.WaitGroup
	for _, n := range c.nodes {
		wg.Go(n.stop)
	}
	wg.Wait()
}

func (c *testCluster) dialer(from string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		c.mu.Lock()
		to := c.at[addr]
		refused := c.cut[from] || c.cut[to]
		c.mu.Unlock()
		if refused {
			return nil, errors.New("the link is cut")
		}
		conn, err := c.world.dial(ctx, from, addr)
		if err != nil {
			return nil, err
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.cut[from] || c.cut[to] {
			conn.Close()
			return nil, errors.New("the link was cut during the dial")
		}
		c.net[conn] = linkEnd{from, to}
		return &silentConn{Conn: conn, c: c, end: linkEnd{from, to}}, nil
	}
}

// silentConn is a connection that can stop carrying data without being closed.
type silentConn struct {
	net.Conn
	c      *testCluster
	end    linkEnd
	closed atomic.Bool
}

func (m *silentConn) wait() error {
	for {
		m.c.mu.Lock()
		silent := m.c.silenced[m.end.from] || m.c.silenced[m.end.to]
		m.c.mu.Unlock()
		switch {
		case m.closed.Load():
			return net.ErrClosed
		case !silent:
			return nil
		}
		transport.Pause(context.Background(), 2*time.Millisecond)
	}
}

func (m *silentConn) Read(p []byte) (int, error) {
	n, err := m.Conn.Read(p)
	if closed := m.wait(); closed != nil {
		return 0, closed
	}
	return n, err
}

func (m *silentConn) Write(p []byte) (int, error) {
	if err := m.wait(); err != nil {
		return 0, err
	}
	return m.Conn.Write(p)
}

func (m *silentConn) Close() error {
	m.closed.Store(true)
	return m.Conn.Close()
}

// silence makes all connections of the named node stay open but carry no data, or lets them resume.
func (c *testCluster) silence(name string, mum bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.silenced[name] = mum
}

// isolate cuts or heals all links of the named node.
func (c *testCluster) isolate(name string, cut bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cut[name] = cut
	for conn, end := range c.net {
		if cut && (end.from == name || end.to == name) {
			conn.Close()
			delete(c.net, conn)
		}
	}
}

// until waits until ok returns true.
func (c *testCluster) until(what string, ok func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); {
		if ok() {
			return
		}
		transport.Pause(context.Background(), 5*time.Millisecond)
	}
	for _, n := range c.nodes {
		if n.r != nil {
			c.t.Logf("%s: %+v", n.name, n.r.Status())
		}
	}
	c.t.Fatalf("waited in vain: %s", what)
}

// leader waits for a leader whose name is not in not.
func (c *testCluster) leader(not ...string) *testNode {
	c.t.Helper()
	var found *testNode
	c.until("a leader", func() bool {
	nodes:
		for _, n := range c.nodes {
			for _, name := range not {
				if n.name == name {
					continue nodes
				}
			}
			if n.r != nil && n.r.Status().Leader {
				found = n
				return true
			}
		}
		return false
	})
	return found
}

// follower returns a running node that does not lead.
func (c *testCluster) follower() *testNode {
	c.t.Helper()
	leader := c.leader()
	for _, p := range c.peers {
		if n := c.nodes[p.Name]; n != leader && n.r != nil {
			return n
		}
	}
	c.t.Fatal("no follower")
	return nil
}

// others returns all configured nodes except n, ordered by name.
func (c *testCluster) others(n *testNode) (all []*testNode) {
	for _, p := range c.peers {
		if p.Name != n.name {
			all = append(all, c.nodes[p.Name])
		}
	}
	return all
}

// settled waits until all running nodes have a lease and a member record and are voters. It returns the leader.
func (c *testCluster) settled() *testNode {
	c.t.Helper()
	leader := c.leader()
	c.until("everyone settled", func() bool {
		for _, n := range c.nodes {
			if n.r == nil {
				continue
			}
			if rec, _, ok := membership.Find(n.opened.f.View(), n.name); !ok || !rec.Same(n.r.id.record()) {
				return false
			}
			if !n.opened.Sealed() && n.r.Lease() != nil || n.r.raft.LeaderName() == "" {
				return false
			}
			if voters := n.r.raft.Voters(); len(voters) < len(c.peers) {
				return false
			}
		}
		return true
	})
	return leader
}

// txn returns a transaction that writes one record with the given ID.
func (n *testNode) txn(id string, body []byte) *fsm.Txn {
	v := n.opened.f.View()
	old, _ := v.GetAny(fsm.KindSetting, fsm.ID(id))
	t := &fsm.Txn{
		Event: "test.written", Based: n.r.LogNow(),
		Writes: []fsm.Write{{
			Kind: fsm.KindSetting, ID: fsm.ID(id), Term: 1, Body: body,
			Revision: max(old.Revision, v.Index(), v.Floor(fsm.KindSetting)) + 1,
		}},
	}
	rand.Read(t.ID[:])
	t.Request = sha256.Sum256(body)
	return t
}

// put writes a record and fails the test if the write is not applied.
func (n *testNode) put(id string) fsm.Outcome {
	n.c.t.Helper()
	var out fsm.Outcome
	n.c.until("writing "+id+" on "+n.name, func() bool {
		var err error
		out, err = n.r.Propose(context.Background(), n.txn(id, []byte(id)))
		return err == nil && (out.Status == fsm.Applied || out.Status == fsm.Repeated)
	})
	return out
}

func wantKind(t testing.TB, err error, want ...rpc.Kind) {
	t.Helper()
	for _, kind := range want {
		if rpc.KindOf(err) == kind {
			return
		}
	}
	t.Fatalf("error %v of kind %q, want %q", err, rpc.KindOf(err), want)
}

func names(n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprintf("node%d", i+1))
	}
	return all
}
