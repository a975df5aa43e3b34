package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/testutil/effort"
	"github.com/lockstep-kms/lockstep/internal/testutil/simnet"
)

// simCluster is a cluster that runs in simulated time. It uses real data directories, on an in-memory file system if
// the machine has one. It keeps track of the acknowledged writes.
type simCluster struct {
	*testCluster
	network *simnet.Network
	dying   map[string]chan struct{} // closed when a killed process has finished shutting down
	ends    map[string]uint64        // each node's last log index when it was killed
	acked   []string                 // ids of the acknowledged writes
}

// settleTime is how long a healed cluster gets to converge, in simulated time.
const settleTime = 30 * time.Second

// simulate runs f in simulated time on a cluster of size nodes, none of which is started.
func simulate(t *testing.T, seed uint64, size int, f func(c *simCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &simCluster{
			network: simnet.New(seed), dying: map[string]chan struct{}{}, ends: map[string]uint64{},
		}
		c.testCluster = newClusterIn(t, simulatedWorld(t, c.network), names(size)...)
		t.Cleanup(c.killAll)
		f(c)
	})
}

// inSimulatedTime runs f beside other tests, with a clock that advances only when all of f's goroutines wait. A busy
// machine therefore cannot cause an election or a timeout.
func inSimulatedTime(t *testing.T, f func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, f)
}

// newCluster returns a cluster on a simulated network. The test must run in simulated time.
func newCluster(t *testing.T, names ...string) *testCluster {
	return newClusterIn(t, simulatedWorld(t, simnet.New(1)), names...)
}

// simulatedWorld returns a world on the given network, for a test that runs in simulated time.
func simulatedWorld(t *testing.T, network *simnet.Network) world {
	synctest.Wait() // This panics if the test does not run in simulated time.
	// Simulated time stops when the test returns, so let the stopped nodes' timers expire first.
	t.Cleanup(func() { time.Sleep(time.Minute) })
	dir, err := os.MkdirTemp(memoryDir(), "cluster-sim-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	begun := time.Now()
	return world{
		dir: dir, addr: func(name string) string { return name }, listen: network.Listen, dial: network.Dial,
		boot: func() time.Duration { return time.Hour + time.Since(begun) },
	}
}

// memoryDir returns a directory on an in-memory file system, or "".
func memoryDir() string {
	if info, err := os.Stat("/dev/shm"); err == nil && info.IsDir() {
		return "/dev/shm"
	}
	return ""
}

// run starts the named nodes, or all stopped nodes if no names are given.
func (c *simCluster) run(names ...string) {
	c.t.Helper()
	if len(names) == 0 {
		names = c.down()
	}
	for _, name := range names {
		n := c.nodes[name]
		if n.r != nil {
			continue
		}
		c.waitDead(name)
		c.network.Revive(name)
		n.start()
	}
}

// down lists the nodes that are not running.
func (c *simCluster) down() (all []string) {
	for _, p := range c.peers {
		if c.nodes[p.Name].r == nil {
			all = append(all, p.Name)
		}
	}
	return all
}

// running lists the nodes that are running.
func (c *simCluster) running() (all []*testNode) {
	for _, p := range c.peers {
		if n := c.nodes[p.Name]; n.r != nil {
			all = append(all, n)
		}
	}
	return all
}

// kill ends the named processes at the same instant, as SIGKILL does. Anything that a node writes or sends while it
// shuts down is discarded.
func (c *simCluster) kill(names ...string) {
	c.t.Helper()
	synctest.Wait() // Wait until no write is in progress.
	for _, name := range names {
		n := c.nodes[name]
		if n.r == nil {
			continue
		}
		c.ends[name] = n.r.raft.LastIndex()
		c.network.Crash(name)
		n.probe.Kill()
		kept := n.dir + ".kept"
		c.clone(n.dir, kept)
		r, transport, data, gone := n.r, n.transport, n.data, make(chan struct{})
		n.r, c.dying[name] = nil, gone
		go func() {
			defer close(gone)
			_ = errors.Join(r.Close(), transport.Close(), data.Close())
			if err := errors.Join(putBack(kept, n.dir), os.RemoveAll(kept)); err != nil {
				c.t.Error(err)
			}
		}()
	}
}

// waitDead waits until a killed process has finished shutting down.
func (c *simCluster) waitDead(name string) {
	if gone := c.dying[name]; gone != nil {
		<-gone
		delete(c.dying, name)
	}
}

func (c *simCluster) killAll() {
	var all []string
	for _, p := range c.peers {
		all = append(all, p.Name)
	}
	c.kill(all...)
	for _, name := range all {
		c.waitDead(name)
	}
}

func (c *simCluster) clone(from, to string) {
	c.t.Helper()
	if err := errors.Join(os.RemoveAll(to), os.CopyFS(to, os.DirFS(from))); err != nil {
		c.t.Fatal(err)
	}
}

// lose kills a node and replaces its data directory with an empty one.
func (c *simCluster) lose(name string) {
	c.t.Helper()
	c.kill(name)
	c.waitDead(name)
	c.nodes[name].wipe()
}

// image returns the path of the saved copy of a node's data directory.
func (c *simCluster) image(name string) string { return c.nodes[name].dir + ".old" }

const simReportDelay = time.Second // time for the other nodes to record a node's progress

// saveImage copies a node's data directory. If the node is running, the copy is like a snapshot of its machine.
func (c *simCluster) saveImage(name string) {
	c.t.Helper()
	c.waitDead(name)
	synctest.Wait()
	c.clone(c.nodes[name].dir, c.image(name))
}

// restore kills a node and replaces its files with copies from the saved image.
func (c *simCluster) restore(name string) {
	c.t.Helper()
	c.lose(name)
	c.clone(c.image(name), c.nodes[name].dir)
}

// rewind kills a node and rolls its disk back to the saved image. The files stay the same files, with their old
// contents.
func (c *simCluster) rewind(name string) {
	c.t.Helper()
	c.kill(name)
	c.waitDead(name)
	if err := putBack(c.image(name), c.nodes[name].dir); err != nil {
		c.t.Fatal(err)
	}
}

// putBack makes the contents of directory to match those of from. Existing files are overwritten in place.
func putBack(from, to string) error {
	err := filepath.WalkDir(to, func(path string, d fs.DirEntry, err error) error {
		rel, _ := filepath.Rel(to, path)
		if _, missing := os.Stat(filepath.Join(from, rel)); err != nil || missing == nil {
			return err
		}
		if err := os.RemoveAll(path); err != nil || !d.IsDir() {
			return err
		}
		return filepath.SkipDir
	})
	if err != nil {
		return err
	}
	return filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		rel, _ := filepath.Rel(from, path)
		target := filepath.Join(to, rel)
		if err != nil {
			return err
		}
		if d.IsDir() {
			return os.MkdirAll(target, 0o700)
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(target, content, 0o600)
	})
}

// snapshot makes a running node take a snapshot and compact its log.
func (c *simCluster) snapshot(name string) {
	if n := c.nodes[name]; n.r != nil {
		// A node with a failing disk never responds.
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = await(ctx, n.r.raft.Snapshot())
	}
}

// heal clears all network faults.
func (c *simCluster) heal() {
	for _, p := range c.peers {
		c.cut(p.Name, true, true, false)
	}
}

// cut cuts or heals a node's incoming links, outgoing links, or both.
func (c *simCluster) cut(name string, hears, says, lost bool) {
	for _, p := range c.peers {
		if p.Name == name {
			continue
		}
		if hears {
			c.network.Set(p.Name, name, simnet.Link{Cut: lost})
		}
		if says {
			c.network.Set(name, p.Name, simnet.Link{Cut: lost})
		}
	}
}

// try proposes a write through a node and records the write if it is acknowledged.
func (c *simCluster) try(ctx context.Context, n *testNode, id string) error {
	out, err := n.r.Propose(ctx, n.txn(id, []byte(id)))
	if err == nil && out.Status != fsm.Applied && out.Status != fsm.Repeated {
		err = fmt.Errorf("%+v", out)
	}
	if err == nil {
		c.acked = append(c.acked, id)
	}
	return err
}

// write retries a write on the running nodes until it is acknowledged.
func (c *simCluster) write(id string) {
	c.t.Helper()
	attempt := 0
	c.until("writing "+id, func() bool {
		all := c.running()
		attempt++
		return c.try(context.Background(), all[attempt%len(all)], fmt.Sprint(id, "-", attempt)) == nil
	})
}

// leaders returns the names of the running nodes that are in the leader state.
func (c *simCluster) leaders() (all []string) {
	for _, n := range c.running() {
		if n.r.raft.State() == raft.Leader {
			all = append(all, n.name)
		}
	}
	return all
}

// mustNotElect waits for d and fails the test if any node is elected.
func (c *simCluster) mustNotElect(d time.Duration, why string) {
	c.t.Helper()
	for range d / (10 * time.Millisecond) {
		time.Sleep(10 * time.Millisecond)
		if all := c.leaders(); all != nil {
			c.t.Errorf("%v was elected while %s", all, why)
			return
		}
	}
}

// healAndCheck heals the network, starts all nodes, and returns an error if the cluster does not converge within
// settleTime. Every node must have every acknowledged write, the same state and a lease.
func (c *simCluster) healAndCheck() error {
	c.t.Helper()
	c.heal()
	c.run()
	err := c.settling()
	if err == nil {
		return nil
	}
	var text strings.Builder
	for _, n := range c.running() {
		s := n.r.Status()
		fmt.Fprintf(&text, "\n%s follows %q in term %d, is at index %d: %s", n.name, s.LeaderName, s.Term, s.Applied, s.Reason)
	}
	return fmt.Errorf("%w%s", err, text.String())
}

func (c *simCluster) settling() (err error) {
	for end := time.Now().Add(settleTime); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if err = c.checkConverged(); err == nil {
			break
		}
	}
	return err
}

var errLost = errors.New("acknowledged writes are lost")

// checkConverged returns an error if the cluster has not converged. A missing write counts as lost only once the node
// has a lease, because until then the node may not know what is committed.
func (c *simCluster) checkConverged() error {
	var unwell error
	var lost []string
	views := map[uint64]*fsm.View{}
	for _, n := range c.running() {
		if err := n.r.Lease(); err != nil {
			unwell = fmt.Errorf("%s has no lease: %w", n.name, err)
			continue
		}
		if missing := n.missing(c.acked); len(missing) > 0 {
			lost = append(lost, fmt.Sprintf("%s lacks %d of %d: %s", n.name, len(missing), len(c.acked), strings.Join(missing[:min(4, len(missing))], " ")))
		}
		v := n.opened.f.View()
		if other := views[v.Index()]; other != nil && other.Digest() != v.Digest() {
			unwell = fmt.Errorf("the state of %s differs from that of another at index %d", n.name, v.Index())
		}
		views[v.Index()] = v
	}
	switch {
	case lost != nil:
		return fmt.Errorf("%w: %s", errLost, strings.Join(lost, "; "))
	case unwell == nil && len(views) > 1:
		return fmt.Errorf("the nodes are at %d different indices", len(views))
	}
	return unwell
}

// missing lists the acknowledged writes that are not in the node's state.
func (n *testNode) missing(acked []string) (all []string) {
	v := n.opened.f.View()
	for _, id := range acked {
		if _, ok := v.Get(fsm.KindSetting, fsm.ID(id)); !ok {
			all = append(all, id)
		}
	}
	return all
}

// isVoter reports whether this incarnation of a node is a voter in a leader's committed configuration and all other
// nodes know that too. Otherwise they would not accept it as a candidate.
func (c *simCluster) isVoter(n *testNode) bool {
	knows := func(m *testNode) bool {
		return m.r != nil && slices.ContainsFunc(m.r.raft.Voters(), func(s raft.Server) bool { return string(s.ID) == n.r.nodeID })
	}
	for _, other := range c.others(n) {
		if !knows(other) {
			return false
		}
	}
	return slices.ContainsFunc(c.running(), func(m *testNode) bool {
		return m.r.raft.State() == raft.Leader && m.r.raft.GetConfiguration().Index() <= m.r.raft.CommitIndex() && knows(m)
	})
}

// clusterSizes returns the numbers of voters with which the scenarios are played.
func clusterSizes() []int {
	if effort.Long {
		return []int{3, 5}
	}
	return []int{3}
}
