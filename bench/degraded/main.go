//go:build linux

// Command degraded measures the median latency of each class of operation while one follower of three nodes has a
// fault. Each node has its own network namespace and file system. It needs root, iproute2, nftables and e2fsprogs.
//
//	go run ./bench/degraded
//	go run ./bench/degraded -faults killed,slow -leader -duration 20s
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/chaos/processes"
	"github.com/lockstep-kms/lockstep/integration/netns"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

const settle = 3 * time.Second // from a fault to its measurement

var (
	program  = flag.String("program", "", "absolute path of the lockstep binary; default: built from the source")
	chosen   = flag.String("faults", "killed,stopped,frozen,sealed,cut-off,full,slow", "faults to measure")
	atLeader = flag.Bool("leader", false, "call the leader instead of the healthy follower")
	duration = flag.Duration("duration", 3*time.Second, "length of one measurement")
	basePort = flag.Int("base-port", 28000, "API port of the cluster's first node")
)

// cluster is the cluster under measurement.
type cluster struct {
	*lab.Cluster
	network    *netns.Network
	dirs       [3]string
	disks      [3]func(chaos.Disk) error
	operations []operation
	faulty     int // the follower that gets the fault
}

// column holds the samples of each operation, just before a fault and during it.
type column struct {
	fault             string
	healthy, degraded []samples
}

func main() {
	flag.Parse()
	lab.Main("degraded", "", run)
}

func run(ctx context.Context, dir string) (err error) {
	c := new(cluster)
	names := strings.Split(*chosen, ",")
	for _, name := range names {
		if _, ok := c.faults(ctx)[name]; !ok {
			return fmt.Errorf("-faults: %q is not one of %s", name, flag.Lookup("faults").DefValue)
		}
	}
	if c.network, err = netns.New(len(c.disks)); err != nil {
		return err
	}
	defer c.network.Close()
	if *program == "" {
		err = launch.Build(ctx, dir, "cmd/lockstep")
	} else {
		err = os.Symlink(*program, filepath.Join(dir, "lockstep"))
	}
	if err != nil {
		return err
	}
	data, sweep, err := processes.TempDir()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, sweep()) }()
	var hosts []lab.Host
	for i, h := range c.network.Hosts {
		hosts = append(hosts, lab.Host{IP: h.IP.String(), Start: h.Start, Dial: h.Dial})
		c.dirs[i] = filepath.Join(data, fmt.Sprint("node-", i))
		if c.disks[i], err = processes.MountDisk(c.dirs[i]); err != nil {
			return err
		}
	}
	dev := lab.DevOptions{Dir: dir, DataDir: data, BasePort: *basePort, KMIP: true, Vault: true}
	if c.Cluster, err = lab.StartDev(ctx, dev); err != nil {
		return err
	}
	defer c.Close()
	if c.operations, err = c.prepare(ctx, dir); err != nil {
		return err
	}
	if err := c.MoveToHosts(ctx, hosts); err != nil {
		return err
	}
	fmt.Printf("%s\n\nThe faulty follower, after each measurement:\n", lab.Environment())
	var columns []column
	for _, name := range names {
		col, err := c.compare(ctx, name)
		if err != nil {
			return errors.Join(c.report(columns), fmt.Errorf("%s: %w", name, err))
		}
		columns = append(columns, col)
	}
	return c.report(columns)
}

// compare measures the cluster without and with a fault, and makes it healthy again.
func (c *cluster) compare(ctx context.Context, name string) (col column, err error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return col, err
	}
	c.faulty = (leader + 1) % len(c.Nodes)
	called := (leader + 2) % len(c.Nodes)
	if *atLeader {
		called = leader
	}
	col = column{fault: name, healthy: c.measure(ctx, called)}
	f, begun := c.faults(ctx)[name], time.Now()
	defer func() { err = errors.Join(err, c.repair(ctx)) }()
	if err := f.inject(); err != nil {
		return col, err
	}
	for time.Since(begun) < settle { // A node notices a bad disk only when it writes.
		_, err := c.CreateKey(ctx, c.Nodes[called])
		if err = errors.Join(err, lab.Pause(ctx, 50*time.Millisecond)); err != nil {
			return col, err
		}
	}
	if !f.holds() {
		return col, errors.New("the fault did not take effect")
	}
	col.degraded = c.measure(ctx, called)
	if h, err := c.Health(ctx, c.Nodes[leader]); err != nil {
		return col, err
	} else if !h.Leader || !f.holds() {
		return col, errors.New("the leader changed or the fault ended; run again")
	}
	fmt.Printf("  %-8s %.69s\n", name, c.condition(ctx))
	return col, nil
}

// report prints the table. An operation with a failed call gets no ratio, and is in the error.
func (c *cluster) report(columns []column) (failures error) {
	if len(columns) == 0 {
		return nil
	}
	fmt.Printf("\nMedian latency from %v after the fault, as a ratio to that before it:\n\n%24s", settle, "healthy")
	for _, col := range columns {
		fmt.Printf("%8s", col.fault)
	}
	for i, op := range c.operations {
		var healthy []time.Duration
		var cells string
		for _, col := range columns {
			before, during := col.healthy[i], col.degraded[i]
			healthy = append(healthy, before.took...)
			if err := cmp.Or(before.err, during.err); err != nil {
				failures = errors.Join(failures, fmt.Errorf("%s, %s: %w", col.fault, op.name, err))
				cells += "  failed"
			} else if ratio := median(during.took) / median(before.took); ratio < 10 {
				cells += fmt.Sprintf("%8.2f", ratio)
			} else {
				cells += fmt.Sprintf("%8.0f", ratio)
			}
		}
		fmt.Printf("\n%-15s%6.2f ms%s", op.name, median(healthy), cells)
	}
	fmt.Printf("\n\n%-24s", "fewest calls in a median")
	for _, col := range columns {
		fewest := len(col.healthy[0].took)
		for i := range c.operations {
			fewest = min(fewest, len(col.healthy[i].took), len(col.degraded[i].took))
		}
		fmt.Printf("%8d", fewest)
	}
	fmt.Println()
	return failures
}

// median is in milliseconds.
func median(took []time.Duration) float64 { return 1000 * lab.Summarize(took).P50.Seconds() }
