// Command scale measures what keys that nobody uses cost a node: memory, and time until a node that
// was killed serves again.
//
// For every number of keys it starts a new cluster of 'lockstep dev' and makes the keys. At once it kills a follower and starts it again, several
// times: that is the worst moment, since the snapshot also has the transactions of the last two minutes. With -settle 0 it ends there.
//
// Otherwise it waits until those are forgotten and the runtime has collected garbage and returned pages, and reads the memory of the other
// follower: resident anonymous memory, which holds what the garbage collector keeps for itself, and the live heap, which the runtime of the
// nodes prints (GODEBUG=gctrace=1).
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
	keys     string
	settle   time.Duration
	restarts int
	changes  int
	basePort int
}

func main() {
	var o options
	flag.StringVar(&o.keys, "keys", "10000,100000", "numbers of keys, comma-separated")
	flag.DurationVar(&o.settle, "settle", 140*time.Second, "how long a node is left alone before its memory is read; the runtime collects garbage every 2 minutes. 0: memory is not measured")
	flag.IntVar(&o.restarts, "restarts", 5, "restarts measured for every number of keys")
	flag.IntVar(&o.changes, "changes", 0, "changes of a description, each alone in its log entry, that follow the keys; a restart is measured after each tenth of them")
	flag.IntVar(&o.basePort, "base-port", 28600, "API port of the cluster's first node")
	flag.Parse()
	lab.Main("scale", "", func(ctx context.Context, dir string) error { return run(ctx, dir, o) })
}

// run builds, starts, measures and prints. What it started has ended when it returns.
func run(ctx context.Context, dir string, o options) error {
	if err := launch.Build(ctx, dir, "cmd/lockstep"); err != nil {
		return err
	}
	fmt.Printf("%s, settling %v\n", lab.Environment(), o.settle)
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

// measureSize measures one number of keys in a cluster of its own.
func measureSize(ctx context.Context, o options, dir string, keys int) error {
	data := filepath.Join(dir, fmt.Sprint("data-", keys))
	c, err := lab.StartDev(ctx, lab.DevOptions{Dir: dir, BasePort: o.basePort, Kept: data,
		Env: []string{"GODEBUG=gctrace=1"}}) // the nodes log it
	if err != nil {
		return err
	}
	defer c.Close()
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	n, restarted := subject{c, (leader + 1) % len(c.Nodes), data}, subject{c, (leader + 2) % len(c.Nodes), data}
	before, err := n.memory()
	if err != nil {
		return err
	}
	start := time.Now()
	if err := c.CreateKeys(ctx, c.Nodes[n.at], keys); err != nil {
		return err
	}
	created := time.Now()
	fmt.Printf("\n%d keys, created in %.1f s\n", keys, created.Sub(start).Seconds())
	row := func(what string, before, after int64) {
		fmt.Printf("  %-21s %7.1f MiB: %6d bytes a key\n", what, mib(after), (after-before)/int64(keys))
	}
	row("log file", 0, n.largest("*.db"))
	row("snapshot", 0, n.largest("snapshots/*.snap"))
	if err := restarted.restarts(ctx, o.restarts); err != nil {
		return err
	}
	for made := 0; made < o.changes; {
		portion := max(o.changes/10, 1)
		if err := n.change(ctx, portion); err != nil {
			return err
		}
		made, created = made+portion, time.Now()
		fmt.Printf("after %d changes the log file has %.1f MiB\n", made, mib(n.largest("*.db")))
		if err := restarted.restarts(ctx, 1); err != nil {
			return err
		}
	}
	if o.settle == 0 {
		return nil
	}
	if err := n.forget(ctx, keys+o.changes, created); err != nil {
		return err
	}
	if err := pause(ctx, o.settle); err != nil {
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
