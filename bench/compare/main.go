// Command compare measures the cost of Lockstep's operations side by side with baselines, on the same machine at the
// same time. Each row of its table is one request and names the row that it is compared with; rows.go describes them.
//
// The command builds bench/floor and Lockstep, and starts them as separate processes. It then loads the servers with
// one row after another, for several rounds. The order rotates, so that drift in the machine's speed affects all rows
// equally. The command prints every round, the medians, and the medians of the ratios within each round. The main
// result is the server's CPU time per request, which includes the node's background work (heartbeats, lease polls and
// gossip).
//
//	go run ./bench/compare
//	go run ./bench/compare -rows 'encrypt,encrypt-tls,sign-*' -rounds 9 -duration 8s
//	go run ./bench/compare -earlier -rows 'encrypt,secret'   # beside the previous release
//	go run ./bench/compare -env-file dev.env   # use a running 'lockstep dev --vault --env-file' cluster
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/internal/testutil/released"
)

// options are the command's flags.
type options struct {
	rows        string
	rounds      int
	connections int
	warmUp      time.Duration
	duration    time.Duration
	basePort    int
	envFile     string
	bao         string
	release     int // the earlier release that is the baseline, or 0
}

func main() {
	var o options
	flag.StringVar(&o.rows, "rows", "*", "rows to measure beside their baselines, separated by commas; "+
		"* matches any text. The rows are:\n"+strings.Join(names(allRows), ", "))
	flag.IntVar(&o.rounds, "rounds", 5, "measured rounds")
	flag.IntVar(&o.connections, "connections", 16, "keep-alive connections")
	flag.DurationVar(&o.warmUp, "warm-up", 300*time.Millisecond, "load before each measurement")
	flag.DurationVar(&o.duration, "duration", time.Second, "each measurement")
	flag.IntVar(&o.basePort, "base-port", 28000, "first of the 253 ports that the servers may use")
	flag.StringVar(&o.envFile, "env-file", "",
		"use the running cluster that wrote this file, except for rows that need other settings")
	flag.StringVar(&o.bao, "bao", os.Getenv("LOCKSTEP_BAO"), "OpenBao's program, for the row "+baoRow)
	previous := flag.Bool("earlier", false, "compare each row with the previous release instead of its baseline")
	flag.Parse()
	if *previous {
		o.release = released.Last
	}

	lab.Main("compare", "", func(ctx context.Context, dir string) error { return run(ctx, dir, o) })
}

// run starts the servers, measures and prints the results. It stops everything that it started before it returns.
func run(ctx context.Context, dir string, o options) error {
	if o.rounds < 1 {
		return errors.New("-rounds must be at least 1")
	}
	rows, err := selectRows(o.rows, o.release)
	if err != nil {
		return err
	}
	if rows, err = o.available(rows); err != nil {
		return err
	}
	servers := &servers{dir: dir, options: o}
	defer servers.stop()
	if err := servers.start(ctx, rows); err != nil {
		return err
	}
	targets := make([]target, len(rows))
	for i, r := range rows {
		if targets[i], err = newTarget(ctx, r, servers.running[r.server]); err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
	}
	fmt.Printf("%s, %d connections, %d rounds of %v after %v warm-up\n\n", lab.Environment(), o.connections, o.rounds,
		o.duration, o.warmUp)
	results := newTable(rows)
	for round := range o.rounds {
		for i := range targets {
			t := targets[o.turn(round, i, len(targets))]
			m, err := t.measure(ctx, o)
			if err != nil {
				return fmt.Errorf("round %d, %s: %w", round+1, t.row.name, err)
			}
			results.add(t.row.name, m)
			fmt.Printf("round %d  %s\n", round+1, formatMeasurement(t.row.name, m))
		}
	}
	fmt.Print("\n", results)
	return nil
}

// available drops OpenBao's row if there is no program, unless -rows names that row.
func (o options) available(rows []row) ([]row, error) {
	if o.bao != "" {
		return rows, nil
	}
	if slices.Contains(strings.Split(o.rows, ","), baoRow) {
		return nil, errors.New("the row " + baoRow + " needs -bao PROGRAM")
	}
	return slices.DeleteFunc(rows, func(r row) bool { return r.server == openBao }), nil
}

// turn returns which of n rows is measured at position i of a round.
func (o options) turn(round, i, n int) int {
	if o.release != 0 {
		return i ^ (round % 2) // The two rows of a pair stay together, and alternate in going first.
	}
	return (round + i) % n
}
