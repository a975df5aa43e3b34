// Command replicas measures the cost of additional nodes. It runs clusters of three voters and a growing number of
// replicas, with each node in its own network namespace. It needs root on Linux, iproute2 and nftables.
//
//	go run ./bench/replicas
//	go run ./bench/replicas -nodes 3 -idle 1m
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/integration/netns"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

const (
	changesPerMeasurement = 200 // changes per measurement
	clients               = 32  // clients that create keys while a replica joins
	// keysBeforeJoin is the number of keys to create before a replica joins. The Raft log does not keep that many
	// changes, so the replica needs a snapshot.
	keysBeforeJoin = 70_000
)

func main() {
	sizes := flag.String("nodes", "3,10,30", "sizes of the clusters")
	idle := flag.Duration("idle", 20*time.Second, "how long an idle cluster is watched")
	port := flag.Int("base-port", 28000, "API port of the first node")
	flag.Parse()
	lab.Main("replicas", "", func(ctx context.Context, dir string) error {
		if err := launch.Build(ctx, dir, "cmd/lockstep"); err != nil {
			return err
		}
		fmt.Println(lab.Environment())
		for size := range strings.SplitSeq(*sizes, ",") {
			n, err := strconv.Atoi(size)
			if err != nil || n < 3 {
				return fmt.Errorf("-nodes: %q is not a number of 3 or more", size)
			}
			fmt.Printf("\n%d nodes\n", n)
			if err := measure(ctx, lab.DevOptions{Dir: dir, DataDir: filepath.Join(dir, size), BasePort: *port,
				Replicas: n - 3}, *idle); err != nil {
				return err
			}
		}
		return nil
	})
}

// measuredCluster is the cluster under measurement.
type measuredCluster struct {
	*lab.Cluster
	leader, follower lab.Node // follower is the highest-numbered node other than the leader
}

func measure(ctx context.Context, o lab.DevOptions, idle time.Duration) error {
	network, err := netns.New(3 + o.Replicas)
	if err != nil {
		return err
	}
	defer network.Close()
	var hosts []lab.Host
	for _, h := range network.Hosts {
		hosts = append(hosts, lab.Host{IP: h.IP.String(), Start: h.Start, Dial: h.Dial})
	}
	c, err := lab.StartDev(ctx, o)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.MoveToHosts(ctx, hosts); err != nil {
		return err
	}
	at, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	s := measuredCluster{c, c.Nodes[at], c.Others(at)[len(c.Nodes)-2]}
	for _, way := range []struct {
		name   string
		change func(context.Context) error
	}{{"acknowledged", s.keyCreator("none")}, {"seen everywhere", s.changeEverywhere},
		{"wait=all", s.keyCreator("all")}} {
		var took []time.Duration
		leader, last, err := s.cpuCost(func() (err error) {
			for len(took) < changesPerMeasurement && err == nil {
				begun := time.Now()
				err = way.change(ctx)
				took = append(took, time.Since(begun))
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", way.name, err)
		}
		fmt.Printf("  a change, %-16s %v; CPU of the leader %v, of another node %v\n", way.name, lab.Summarize(took),
			leader/changesPerMeasurement, last/changesPerMeasurement)
	}
	leader, last, err := s.cpuCost(func() error { return lab.Pause(ctx, idle) })
	if err != nil {
		return err
	}
	fmt.Printf("  idle: the leader %.2f %% of a core, another node %.2f %%\n", 100*leader.Seconds()/idle.Seconds(), 100*last.Seconds()/idle.Seconds())
	if now, err := c.Leader(ctx); err != nil || now != at {
		return cmp.Or(err, errors.New("another node leads by now; run again"))
	}
	if o.Replicas == 0 {
		return nil
	}
	return s.measureRejoin(ctx, o.DataDir)
}

// cpuCost returns the CPU time that the nodes s.leader and s.follower use while f runs.
func (s measuredCluster) cpuCost(f func() error) (leader, last time.Duration, err error) {
	read := func(n lab.Node) time.Duration {
		spent, e := lab.CPUTime(n.PID)
		err = errors.Join(err, e)
		return spent
	}
	leader, last = read(s.leader), read(s.follower)
	if err := f(); err != nil {
		return 0, 0, err
	}
	leader, last = read(s.leader)-leader, read(s.follower)-last
	return leader, last, err
}

// keyCreator returns a function that creates one key on the leader. wait is the value of the request's wait parameter.
func (s measuredCluster) keyCreator(wait string) func(context.Context) error {
	return func(ctx context.Context) error {
		return s.Call(ctx, http.MethodPost, s.leader.URL+"/v1/keys?wait="+wait, "{}", new(struct{}))
	}
}

// changeEverywhere makes a change and polls each node in turn until it has applied the change.
func (s measuredCluster) changeEverywhere(ctx context.Context) error {
	if err := s.keyCreator("none")(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	want, err := s.Health(ctx, s.leader)
	for _, n := range s.Nodes {
		for h := (launch.Health{}); err == nil && h.AppliedIndex < want.AppliedIndex; {
			h, err = s.Health(ctx, n)
		}
	}
	return err
}

// measureRejoin wipes the last replica and measures how long it takes to rejoin while clients create keys at full
// speed.
func (s measuredCluster) measureRejoin(ctx context.Context, kept string) error {
	const contact = 6 * time.Second // The leader refuses to replace a node that it has heard from recently.
	fmt.Printf("  before a replica joins: %s\n", s.createKeysWhile(ctx, func(made int64) bool {
		return made < keysBeforeJoin
	}))
	i := len(s.Nodes) - 1
	if err := errors.Join(s.Kill(i), lab.Pause(ctx, contact),
		os.RemoveAll(filepath.Join(kept, fmt.Sprint("node-", i), "data"))); err != nil {
		return err
	}
	var load string
	var joined atomic.Bool
	var loading sync.WaitGroup
	loading.Go(func() { load = s.createKeysWhile(ctx, func(int64) bool { return !joined.Load() }) })
	begun := time.Now()
	err := s.Restart(ctx, i)
	took := time.Since(begun)
	joined.Store(true)
	if loading.Wait(); err != nil {
		return err
	}
	fmt.Printf("  an empty replica serves after %.1f s, beside %s\n", took.Seconds(), load)
	return nil
}

// createKeysWhile creates keys from many goroutines until the callback returns false. It returns a summary for
// printing.
func (s measuredCluster) createKeysWhile(ctx context.Context, more func(made int64) bool) string {
	var all, failed atomic.Int64
	var first error
	var running sync.WaitGroup
	for range clients {
		running.Go(func() {
			for ; ctx.Err() == nil && more(all.Load()); all.Add(1) {
				if err := s.keyCreator("none")(ctx); err != nil && failed.Add(1) == 1 {
					first = err
				}
			}
		})
	}
	if running.Wait(); first != nil {
		return fmt.Sprintf("%d changes, of which %d failed, the first with: %v", all.Load(), failed.Load(), first)
	}
	return fmt.Sprintf("%d changes, of which none failed", all.Load())
}
