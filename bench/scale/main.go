// Command scale measures two costs of unused keys: a node's memory, and the time that a killed node needs to serve
// again.
//
// For each key count, it starts a new 'lockstep dev' cluster and creates the keys. It then immediately kills and
// restarts a follower several times. This is the worst case: a node remembers each transaction for two minutes, so
// the snapshot that it loads holds recent transactions as well as the keys. With -settle 0, the command stops there.
//
// By default it goes on to measure memory. It waits for the transactions to expire, and for the runtime to collect
// garbage and release pages. It then reads two figures from the other follower. One is the resident anonymous memory,
// which includes the garbage collector's reserve. The other is the live heap, which the runtime prints
// (GODEBUG=gctrace=1).
//
//	go run ./bench/scale
//	go run ./bench/scale -keys 1000000 -settle 0 -restarts 3
//	go run ./bench/scale -keys 100000 -settle 0 -changes 100000
package main

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

// options are the command's flags.
type options struct {
	keys       string
	settleTime time.Duration
	restarts   int
	changes    int
	basePort   int
}

func main() {
	var o options
	flag.StringVar(&o.keys, "keys", "10000,100000", "numbers of keys, comma-separated")
	flag.DurationVar(&o.settleTime, "settle", 140*time.Second,
		"how long a node is left alone before its memory is read; the runtime collects garbage every 2 minutes. 0: "+
			"memory is not measured")
	flag.IntVar(&o.restarts, "restarts", 5, "restarts measured for every number of keys")
	flag.IntVar(&o.changes, "changes", 0, "changes of a description, each alone in its log entry, that follow the keys; a restart is measured after each tenth of them")
	flag.IntVar(&o.basePort, "base-port", 28600, "API port of the cluster's first node")
	flag.Parse()
	lab.Main("scale", "", func(ctx context.Context, dir string) error { return run(ctx, dir, o) })
}

// run builds and starts the programs, takes the measurements and prints them. It stops everything that it started
// before it returns.
func run(ctx context.Context, dir string, o options) error {
	if err := launch.Build(ctx, dir, "cmd/lockstep"); err != nil {
		return err
	}
	fmt.Printf("%s, settling %v\n", lab.Environment(), o.settleTime)
	for _, text := range strings.Split(o.keys, ",") {
		keys, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil || keys < 1 {
			return fmt.Errorf("-keys %q is not a list of numbers", o.keys)
		}
		if err := measureSize(ctx, o, dir, keys); err != nil {
			return fmt.Errorf("%d keys: %w", keys, err)
		}
	}
	return nil
}

// measureSize runs the measurements for one key count, in a new cluster.
func measureSize(ctx context.Context, o options, dir string, keys int) error {
	data := filepath.Join(dir, fmt.Sprint("data-", keys))
	c, err := lab.StartDev(ctx, lab.DevOptions{Dir: dir, BasePort: o.basePort, DataDir: data,
		Env: []string{"GODEBUG=gctrace=1"}}) // The trace goes to the nodes' logs.
	if err != nil {
		return err
	}
	defer c.Close()
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	n, restarted := measuredNode{c, (leader + 1) % len(c.Nodes), data}, measuredNode{c, (leader + 2) % len(c.Nodes),
		data}
	before, err := n.memory()
	if err != nil {
		return err
	}
	start := time.Now()
	if err := c.CreateKeys(ctx, c.Nodes[n.index], keys); err != nil {
		return err
	}
	created := time.Now()
	fmt.Printf("\n%d keys, created in %.1f s\n", keys, created.Sub(start).Seconds())
	row := func(what string, before, after int64) {
		fmt.Printf("  %-21s %7.1f MiB: %6d bytes a key\n", what, mib(after), (after-before)/int64(keys))
	}
	row("log file", 0, n.largestFileSize("*.db"))
	row("snapshot", 0, n.largestFileSize("snapshots/*.snap"))
	if err := restarted.measureRestarts(ctx, o.restarts); err != nil {
		return err
	}
	for made := 0; made < o.changes; {
		portion := max(o.changes/10, 1)
		if err := n.updateKeyRepeatedly(ctx, portion); err != nil {
			return err
		}
		made, created = made+portion, time.Now()
		fmt.Printf("after %d changes the log file has %.1f MiB\n", made, mib(n.largestFileSize("*.db")))
		if err := restarted.measureRestarts(ctx, 1); err != nil {
			return err
		}
	}
	if o.settleTime == 0 {
		return nil
	}
	if err := n.expireTxns(ctx, keys+o.changes, created); err != nil {
		return err
	}
	if err := lab.Pause(ctx, o.settleTime); err != nil {
		return err
	}
	after, err := n.memory()
	if err != nil {
		return err
	}
	row("resident, anonymous", before.Anonymous, after.Anonymous)
	row("live heap", before.heap, after.heap)
	return nil
}

func mib(bytes int64) float64 { return float64(bytes) / (1 << 20) }
