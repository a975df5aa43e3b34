// Command failover repeatedly kills the leader of a three-node cluster with SIGKILL. It measures how long writes are
// unavailable, and how the crypto operations on the survivors are affected.
//
// It builds and starts 'lockstep dev'. In every round, connections to both survivors encrypt and decrypt continuously,
// from before the kill until after it. Every crypto response other than 200, and every broken connection, counts as a
// failure.
//
// Once the leader is dead, one connection to each survivor starts creating keys. The command reports the time from the
// kill to the first successful write on either survivor, and the time until both have succeeded. It then restarts the
// node with 'lockstep dev restart'.
//
//	go run ./bench/failover
//	go run ./bench/failover -rounds 50
package main

import (
	"context"
	"flag"
	"fmt"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

// options are the command's flags.
type options struct {
	rounds      int
	connections int
	loadBefore  time.Duration
	loadAfter   time.Duration
	basePort    int
}

func main() {
	var o options
	flag.IntVar(&o.rounds, "rounds", 20, "leaders killed")
	flag.IntVar(&o.connections, "connections", 4, "crypto connections to each survivor")
	flag.DurationVar(&o.loadBefore, "lead", time.Second, "crypto load before the kill")
	flag.DurationVar(&o.loadAfter, "trail", time.Second, "crypto load after the first write on both survivors")
	flag.IntVar(&o.basePort, "base-port", 28400, "API port of the cluster's first node")
	flag.Parse()
	lab.Main("failover", "", func(ctx context.Context, dir string) error { return run(ctx, dir, o) })
}

// run builds and starts the cluster, runs the rounds and prints the results. It stops the cluster before it returns.
func run(ctx context.Context, dir string, o options) error {
	if err := launch.Build(ctx, dir, "cmd/lockstep"); err != nil {
		return err
	}
	cluster, err := lab.StartDev(ctx, lab.DevOptions{Dir: dir, BasePort: o.basePort})
	if err != nil {
		return err
	}
	defer cluster.Close()
	fmt.Printf("%s, %d rounds, %d crypto connections to each survivor\n\n", lab.Environment(), o.rounds, o.connections)
	var all []round
	for i := range o.rounds {
		r, err := measureRound(ctx, o, cluster)
		if err != nil {
			return fmt.Errorf("round %d: %w", i+1, err)
		}
		all = append(all, r)
		fmt.Printf("round %2d  %v\n", i+1, r)
	}
	fmt.Print("\n", summary(all))
	return nil
}

// round holds the measurements for one kill of the leader.
type round struct {
	firstWrite, writesOnBoth time.Duration // time from the kill to the first write on either survivor, and on both
	operations               int           // crypto operations on the survivors
	failed                   int
	firstError               string
	refusedWrites            int           // failed writes before the first success
	slowest                  time.Duration // latency of the slowest crypto operation
	restartTime              time.Duration // time from 'lockstep dev restart' until the node serves
}

// String formats the round, with times in milliseconds.
func (r round) String() string {
	text := fmt.Sprintf("next write after %6.0f ms (on both %6.0f ms, %d refused before)  crypto on survivors: %d, failed %d, slowest %.0f ms  restart %.0f ms",
		milliseconds(r.firstWrite), milliseconds(r.writesOnBoth), r.refusedWrites, r.operations, r.failed,
		milliseconds(r.slowest), milliseconds(r.restartTime))
	if r.firstError != "" {
		text += "\n          first failure: " + r.firstError
	}
	return text
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// measureRound kills the leader once and restarts it.
func measureRound(ctx context.Context, o options, c *lab.Cluster) (r round, err error) {
	if err := c.AwaitReady(ctx); err != nil {
		return r, err
	}
	leader, err := c.Leader(ctx)
	if err != nil {
		return r, err
	}
	survivors := c.Others(leader)
	crypto, err := startCrypto(ctx, c, survivors, o.connections)
	if err != nil {
		return r, err
	}
	if err = lab.Pause(ctx, o.loadBefore); err == nil {
		if err = c.Kill(leader); err == nil {
			if err = r.awaitWrites(ctx, c, survivors); err == nil {
				err = lab.Pause(ctx, o.loadAfter)
			}
		}
	}
	crypto.stop(&r)
	if err != nil {
		return r, err
	}
	start := time.Now()
	err = c.Restart(ctx, leader)
	r.restartTime = time.Since(start)
	return r, err
}

// summary formats the statistics over all rounds.
func summary(all []round) string {
	var one, both, restarts []time.Duration
	operations, failed := 0, 0
	for _, r := range all {
		one, both, restarts = append(one, r.firstWrite), append(both, r.writesOnBoth), append(restarts, r.restartTime)
		operations, failed = operations+r.operations, failed+r.failed
	}
	return fmt.Sprintf("next write on a survivor    %v\nnext write on each          %v\nrestart until it serves     %v\ncrypto operations on survivors: %d, failed %d\n",
		lab.Summarize(one), lab.Summarize(both), lab.Summarize(restarts), operations, failed)
}
