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
	"github.com/lockstep-kms/lockstep/internal/testutil/simnet"
)

// simCluster is a cluster in simulated time, on real data directories in memory where the machine has such a file system. It
// keeps account of the writes that were acknowledged.
type simCluster struct {
	*testCluster
	network *simnet.Network
	dying   map[string]chan struct{} // closed when the process that was killed is out of the way
	ends    map[string]uint64        // last index of the log of a node when it was killed
	acked   []string                 // ids of the acknowledged writes
}

// settleTime is how long a healed cluster gets to come to rest, in simulated time.
const settleTime = 30 * time.Second

// simulate runs f in simulated time on a cluster of so many nodes, none of which is started.
func simulate(t *testing.T, seed uint64, size int, f func(c *simCluster)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // time stops with this function, and what has stopped may have timers left
		dir, err := os.MkdirTemp(memoryDir(), "replica-sim-")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = os.RemoveAll(dir) })
		c := &simCluster{
			network: simnet.New(seed), dying: map[string]chan struct{}{}, ends: map[string]uint64{},
		}
		begun := time.Now()
		w := world{
			dir: dir, addr: func(name string) string { return name }, listen: c.network.Listen, dial: c.network.Dial,
			boot: func() time.Duration { return time.Hour + time.Since(begun) },
		}
		c.testCluster = newClusterIn(t, w, names(size)...)
		t.Cleanup(c.killAll)
		f(c)
	})
}

// memoryDir is a directory in memory, or "".
func memoryDir() string {
	if info, err := os.Stat("/dev/shm"); err == nil && info.IsDir() {
		return "/dev/shm"
	}
	return ""
}

// run starts nodes, all that are down when there are no names.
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
		c.buried(name)
		c.network.Revive(name)
		n.start()
	}
}

// down lists the nodes that do not run.
func (c *simCluster) down() (all []string) {
	for _, p := range c.peers {
		if c.nodes[p.Name].r == nil {
			all = append(all, p.Name)
		}
	}
	return all
}

// running lists the nodes that run.
func (c *simCluster) running() (all []*testNode) {
	for _, p := range c.peers {
		if n := c.nodes[p.Name]; n.r != nil {
			all = append(all, n)
		}
	}
	return all
}

// kill ends processes at one moment, as SIGKILL does: what a node writes while it closes is not in its directory, and nobody hears of it.
func (c *simCluster) kill(names ...string) {
	c.t.Helper()
	synctest.Wait() // nobody is in the middle of a write
	for _, name := range names {
		n := c.nodes[name]
		if n.r == nil {
			continue
		}
		c.ends[name] = n.r.raft.LastIndex()
		c.network.Crash(name)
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

// buried waits until a killed process is out of the way.
func (c *simCluster) buried(name string) {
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
		c.buried(name)
	}
}

func (c *simCluster) clone(from, to string) {
	c.t.Helper()
	if err := errors.Join(os.RemoveAll(to), os.CopyFS(to, os.DirFS(from))); err != nil {
		c.t.Fatal(err)
	}
}

// lose kills a node and replaces its data directory by an empty one.
func (c *simCluster) lose(name string) {
	c.t.Helper()
	c.kill(name)
	c.buried(name)
	c.nodes[name].wipe()
}

// image is where the data directory of a node is remembered.
func (c *simCluster) image(name string) string { return c.nodes[name].dir + ".old" }

const simTelling = time.Second // until the others have noted how far a node is

// remember copies the data directory of a node: of one that runs as a snapshot of its machine would.
func (c *simCluster) remember(name string) {
	c.t.Helper()
	c.buried(name)
	synctest.Wait()
	c.clone(c.nodes[name].dir, c.image(name))
}

// restore kills a node and puts a copy of the remembered files in place of its own.
func (c *simCluster) restore(name string) {
	c.t.Helper()
	c.lose(name)
	c.clone(c.image(name), c.nodes[name].dir)
}

// rewind kills a node and sets its disk back: the files are the same ones, with what was in them.
func (c *simCluster) rewind(name string) {
	c.t.Helper()
	c.kill(name)
	c.buried(name)
	if err := putBack(c.image(name), c.nodes[name].dir); err != nil {
		c.t.Fatal(err)
	}
}

// putBack makes the files in to what those in from are. Files that are there stay the same ones.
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

// snapshot has a running node make a snapshot and shorten its log.
func (c *simCluster) snapshot(name string) {
	if n := c.nodes[name]; n.r != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second) // a node whose disk fails never answers
		defer cancel()
		_ = await(ctx, n.r.raft.Snapshot())
	}
}

// heal ends every fault of the network.
func (c *simCluster) heal() {
	for _, p := range c.peers {
		c.cut(p.Name, true, true, false)
	}
}

// cut cuts what a node hears, says, or both, or heals it.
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

// try proposes a write through a process and notes it when it is acknowledged.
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

// write has a write acknowledged, by whichever of the running nodes.
func (c *simCluster) write(id string) {
	c.t.Helper()
	attempt := 0
	c.until("writing "+id, func() bool {
		all := c.running()
		attempt++
		return c.try(context.Background(), all[attempt%len(all)], fmt.Sprint(id, "-", attempt)) == nil
	})
}

// leaders names the running nodes that are elected.
func (c *simCluster) leaders() (all []string) {
	for _, n := range c.running() {
		if n.r.raft.State() == raft.Leader {
			all = append(all, n.name)
		}
	}
	return all
}

// mustNotElect lets d pass, in which nobody may be elected.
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

// faultless heals and starts everything and says what is wrong when the time to settle is over: every acknowledged write has to be on
// every node, all states have to be equal and every node has to have a lease.
func (c *simCluster) faultless() error {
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
		if err = c.wrong(); err == nil {
			break
		}
	}
	return err
}

var errLost = errors.New("acknowledged writes are lost")

// wrong says what faultless waits for. What a node lacks is lost once it has a lease: before, it may not know what is committed.
func (c *simCluster) wrong() error {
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

// missing lists the writes that a node does not show.
func (n *testNode) missing(acked []string) (all []string) {
	v := n.opened.f.View()
	for _, id := range acked {
		if _, ok := v.Get(fsm.KindSetting, fsm.ID(id)); !ok {
			all = append(all, id)
		}
	}
	return all
}

// isVoter reports whether a leader knows this incarnation of a node as a voter, by a configuration that is committed, and everyone else
// knows it, too: to others it could not be a candidate.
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
