//go:build long && linux

package integration

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/internal/testutil/freeport"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/transport"
)

// These limits apply to all cases, in addition to the node's idle usage. integration/chaos/DESIGN.md states them.
const (
	mebibyte    = 1 << 20
	usualMemory = 192 * mebibyte // heap and stacks, garbage included
	maxResident = 768 * mebibyte
	keptMemory  = 32 * mebibyte // live heap afterwards
	usualCPU    = 2 * time.Millisecond
	spare       = 24 // goroutines and descriptors that vary regardless of load
	// allowed ratio of the neighbor's median latency to that on a quiet node at the same time
	slowerBy            = 10
	slowerPlus          = 250 * time.Millisecond // latency allowed on top of slowerBy
	maxCPUDuringEncrypt = 500 * time.Millisecond // CPU time that the node may spend during one Encrypt of the neighbor
)

// overload is one case: connections from one address that all misbehave at the same time.
type overload struct {
	name    string
	senders []sender      // distributed over the connections
	conns   int           // concurrent connections
	kept    int           // how many of them the node may keep open; 0 means all
	cpu     time.Duration // per request; 0 means usualCPU
	memory  float64       // 0 means usualMemory
	writes  bool          // whether the requests are writes
}

// TestOverload sends the worst traffic of unauthenticated clients, tenants and broken clients to the leader and to a
// follower in turn. The node must stay within its limits and serve a neighbor with another account and address.
// Afterwards its usage must return to the earlier level.
func TestOverload(t *testing.T) {
	c := testcluster.Start(t, testcluster.Options{Processes: true, Env: []string{"GOMAXPROCS=2"},
		Config: func(i int, cfg *config.Node) {
			longRaftTimeouts(i, cfg)
			cfg.Raft.CheckpointInterval, cfg.Log.Level = time.Hour, "info"
			cfg.VaultListen, cfg.MetricsListen = freeport.Addr(t), freeport.Addr(t)
		}})
	cases, calm := overloads(newNoisy(t, c)), newAccount(t, c, "neighbor")
	nodes := append([]*testcluster.Node{c.Leader()}, c.Followers()...)
	key := createKey(t, c.NewClient(calm.id, calm.secret, nodes[0]), "of the neighbor")
	var targets []*neighbor
	for _, n := range nodes[:2] {
		b := &neighbor{c: c, node: n, key: key, here: c.NewClient(calm.id, calm.secret, n), elsewhere: c.NewClient(calm.id, calm.secret, nodes[2])}
		c.Eventually(30*time.Second, "the neighbor's first calls", b.useSharedResources)
		b.idle = usedBy(t, n)
		targets = append(targets, b)
	}
	for i, o := range cases {
		t.Run(o.name, func(t *testing.T) { o.run(t, targets[i%2], net.IPv4(127, 0, 1, byte(1+i))) })
	}
	createKey(t, targets[1].here, "afterwards")
}

func (o overload) run(t *testing.T, b *neighbor, from net.IP) {
	before, began := usedBy(t, b.node), time.Now()
	crowd := gather(t, o, b.node, from)
	defer crowd.leave()
	seen := b.watch(t, crowd.ready)
	crowd.leave()
	after := b.settled(t)

	if len(crowd.statuses) == 1 && crowd.statuses[http.StatusTooManyRequests] > 0 {
		t.Error("every request was throttled, so the case shows nothing")
	}
	within := func(what string, got, bound float64) string {
		if got > bound {
			t.Errorf("%s: %.0f, and the bound is %.0f", what, got, bound)
		}
		return fmt.Sprintf("%s %.0f/%.0f,", what, got, bound)
	}
	kept := float64(cmp.Or(o.kept, o.conns))
	cpu := time.Duration(crowd.requests)*cmp.Or(o.cpu, usualCPU) + time.Duration(seen.rounds)*cpuOfRound + time.Since(began)/20
	t.Log(crowd.requests, "requests", crowd.statuses,
		within("CPU ms", 1000*(after.cpu-before.cpu).Seconds(), 1000*cpu.Seconds()),
		within("MiB", (seen.memory-b.idle.memory)/mebibyte, cmp.Or(o.memory, usualMemory)/mebibyte),
		within("resident", seen.resident/mebibyte, maxResident/mebibyte),
		within("goroutines", seen.goroutines-b.idle.goroutines, 3*float64(o.conns)+spare),
		within("descriptors", seen.descriptors-b.idle.descriptors, kept+spare),
		within("CPU ms ahead of the neighbor", 1000*seen.ahead.Seconds(), 1000*maxCPUDuringEncrypt.Seconds()),
		within("latency ms", 1000*median(seen.here).Seconds(),
			1000*(slowerBy*median(seen.elsewhere)+slowerPlus).Seconds()))
	if !o.writes { // Nodes anchor their audit trails and record key usage by themselves.
		within("log entries", after.applied-before.applied, float64(3*len(b.c.Nodes)))
	}
	b.freed(t)
}

func median(all []time.Duration) time.Duration { return slices.Sorted(slices.Values(all))[len(all)/2] }

// used is a node's resource usage, in bytes and counts.
type used struct {
	memory, live, resident, goroutines, descriptors, applied float64
	cpu                                                      time.Duration
}

// cpuOf reads a node's CPU time from the kernel, because a busy node would respond late. It uses the clock of
// clock_getcpuclockid(3).
func cpuOf(t *testing.T, n *testcluster.Node) time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(int32(^n.PID()<<3|2), &now); err != nil {
		t.Error(err)
	}
	return time.Duration(now.Nano())
}

func usedBy(t *testing.T, n *testcluster.Node) used {
	t.Helper()
	q, err := http.NewRequestWithContext(background(t), "GET", "http://"+n.Config.MetricsListen+"/metrics", nil)
	if err != nil {
		t.Fatal(err)
	}
	q.Header.Set("Accept-Encoding", "identity")
	all := parseMetrics(t, send(t, q).body)
	of := func(name string) float64 {
		if all[name] == nil {
			t.Fatalf("there is no metric %s", name)
		}
		m := all[name].Metric[0]
		return m.GetGauge().GetValue() + m.GetCounter().GetValue()
	}
	return used{memory: of("go_memstats_heap_alloc_bytes") + of("go_memstats_stack_inuse_bytes"),
		live:     of("go_memstats_next_gc_bytes") / (1 + of("go_gc_gogc_percent")/100),
		resident: of("process_resident_memory_bytes"), cpu: cpuOf(t, n),
		goroutines: of("go_goroutines"), descriptors: of("process_open_fds"), applied: of("lockstep_applied_index")}
}

// neighbor is a well-behaved tenant. Its clients do not retry.
type neighbor struct {
	c               *testcluster.Cluster
	node            *testcluster.Node
	idle            used // the node's usage before the first case
	key             string
	here, elsewhere *client.Client
}

// useSharedResources uses each resource that other clients could exhaust: a slot for a large body, a response from the
// leader, a handshake on the peer port and a new connection.
func (b *neighbor) useSharedResources(ctx context.Context) error {
	peer := tls.Dialer{Config: b.c.ClientTLS()}
	peer.Config.NextProtos = []string{string(transport.ChannelRPC)}
	conn, err := peer.DialContext(ctx, "tcp", b.node.PeerAddr())
	if err != nil {
		return fmt.Errorf("at the peer port: %w", err)
	}
	conn.Close()
	q, err := http.NewRequestWithContext(ctx, "GET", b.node.APIAddr+"/v1/sys/health", nil)
	if err != nil {
		return err
	}
	answer, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(q)
	if err != nil {
		return fmt.Errorf("on a new connection: %w", err)
	}
	answer.Body.Close()
	return errors.Join(b.batch(ctx, 16), errOnly(b.here.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: b.key})))
}

func (b *neighbor) batch(ctx context.Context, items int) error {
	return errOnly(b.here.EncryptBatch(ctx, &kms.EncryptBatchRequest{KeyID: b.key,
		Items: slices.Repeat([]kms.EncryptItem{{Plaintext: make([]byte, 4096)}}, items)}))
}

// watched holds a node's peak usage and the duration of each Encrypt.
type watched struct {
	used
	rounds          int
	here, elsewhere []time.Duration
	ahead           time.Duration
}

// cpuOfRound is the CPU time that one round of watch may cost the node.
const cpuOfRound = 25 * time.Millisecond

// probe encrypts on the loaded node and on a quiet node until stop ends.
func (b *neighbor) probe(stop context.Context, t *testing.T, w *watched) {
	ctx := background(t)
	timed := func(cl *client.Client) time.Duration {
		began := time.Now()
		if err := encrypts(ctx, cl, b.key); err != nil && !t.Failed() {
			t.Errorf("the neighbor: %v", err)
		}
		return time.Since(began)
	}
	for transport.Pause(stop, 20*time.Millisecond) || len(w.here) < 3 {
		before := cpuOf(t, b.node)
		w.here = append(w.here, timed(b.here))
		w.ahead = max(w.ahead, cpuOf(t, b.node)-before)
		w.elsewhere = append(w.elsewhere, timed(b.elsewhere))
	}
}

// watch sends requests and measures usage until the crowd is ready, and then once more.
func (b *neighbor) watch(t *testing.T, ready <-chan struct{}) *watched {
	ctx, stop := context.WithCancel(background(t))
	w := new(watched)
	var probing sync.WaitGroup
	probing.Go(func() { b.probe(ctx, t, w) })
	defer probing.Wait()
	defer stop()
	for last, pause := false, 10*time.Millisecond; !last || w.rounds < 3; pause = min(2*pause, 200*time.Millisecond) {
		select {
		case <-ready:
			last = true
		case <-time.After(pause):
		}
		w.rounds++
		u := usedBy(t, b.node)
		w.memory, w.resident, w.goroutines = max(w.memory, u.memory), max(w.resident, u.resident), max(w.goroutines, u.goroutines)
		// Use the last value, not the peak, because a client can redial before the node closes the old connection.
		w.descriptors = u.descriptors
		if err := b.useSharedResources(ctx); err != nil {
			t.Fatalf("the neighbor: %v", err)
		}
	}
	return w
}

// settled waits until goroutines and descriptors are back at their idle level.
func (b *neighbor) settled(t *testing.T) used {
	for ctx := background(t); ; {
		u := usedBy(t, b.node)
		if u.goroutines <= b.idle.goroutines+spare && u.descriptors <= b.idle.descriptors+spare {
			return u
		}
		if !transport.Pause(ctx, 200*time.Millisecond) {
			t.Fatalf("afterwards the node uses %+v, at rest %+v", u, b.idle)
		}
	}
}

// freed makes the node allocate until a garbage collection finds no more live memory than when idle.
func (b *neighbor) freed(t *testing.T) {
	for i := 0; ; i++ {
		kept := usedBy(t, b.node).live - b.idle.live
		if kept <= keptMemory {
			return
		}
		if i == 50 {
			t.Fatalf("the node keeps %.0f MiB more than at rest", kept/mebibyte)
		}
		for range 5 {
			if err := b.batch(background(t), 150); err != nil {
				t.Fatal(err)
			}
		}
	}
}
