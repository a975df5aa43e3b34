// Command chaos runs random schedules of faults against whole clusters and prints one summary.
// integration/chaos/DESIGN.md is the manual.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/integration/chaos"
)

type options struct {
	schedules, workers        int
	seed                      uint64
	timeLimit, shortenTimeout time.Duration
	ledger, out               string
	repeat, plant             string
	unnamed                   bool
	real, careless, sites     bool
	consensus, hostile        bool
	discard, reverted         bool
}

// player runs schedules one at a time. An error means that a schedule could not be run, not that the cluster
// misbehaved.
type player interface {
	play(ctx context.Context, s chaos.Schedule) (outcome, error)
	close()
}

// outcome is the result of running one schedule. Trace holds the run's log, and is set only if the run failed.
type outcome struct {
	chaos.Result
	Trace string
}

var errViolated = errors.New("a promise was broken")

func main() {
	if os.Getenv(workerEnvVar) != "" {
		workerMain()
	}
	var o options
	flag.IntVar(&o.schedules, "schedules", 0, "how many to run (default 200, or as many as -for allows)")
	flag.DurationVar(&o.timeLimit, "for", 0, "stop after this long, such as 8h")
	flag.Uint64Var(&o.seed, "seed", 0, "the first seed (default 1, or the next one by the ledger)")
	flag.IntVar(&o.workers, "workers", runtime.NumCPU(), "schedules at a time")
	flag.StringVar(&o.ledger, "ledger", "", "`file` in which runs of the same code add up")
	flag.StringVar(&o.out, "out", "chaos-failures", "`directory` for schedules that fail, and their traces")
	flag.StringVar(&o.repeat, "repeat", "", "run the schedule in this `file` until it fails")
	flag.DurationVar(&o.shortenTimeout, "shorten", 2*time.Minute, "time for shortening the first failure of each rule")
	flag.BoolVar(&o.real, "real", false, "run real processes in network namespaces, in real time; needs root on Linux")
	flag.BoolVar(&o.careless, "careless", false, "play only schedules in which the operator slips")
	flag.BoolVar(&o.sites, "sites", false, "play only schedules of clusters that span sites")
	flag.BoolVar(&o.unnamed, "unnamed", false, "play only failovers and rejoins of clusters without sites")
	flag.BoolVar(&o.hostile, "hostile", false, "play only schedules with approvals on and a hostile administrator")
	flag.BoolVar(&o.discard, "discard", false, "play only schedules in which a rekey discards the old keyring")
	flag.BoolVar(&o.consensus, "consensus", false, "play schedules of consensus alone, on nodes without an API")
	flag.BoolVar(&o.reverted, "reverted", false, "play only schedules of consensus in which a majority is reverted")
	flag.StringVar(&o.plant, "plant", "", "check that planted bugs are caught: all, or comma-separated `names`")
	flag.Parse()
	if flag.NArg() > 0 || o.workers < 1 || o.schedules < 0 {
		flag.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o)
	if stop(); err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		os.Exit(1)
	}
}

// scheduleGenerator returns the function that generates the schedule for a seed.
func (o options) scheduleGenerator() func(seed uint64) chaos.Schedule {
	switch {
	case o.reverted:
		return chaos.Reverted
	case o.consensus:
		return chaos.Consensus
	case o.discard:
		return chaos.Discarding
	case o.hostile:
		return chaos.Hostile
	case o.unnamed:
		return chaos.Unnamed
	case o.sites:
		return chaos.Sites
	case o.careless:
		return chaos.Careless
	}
	return chaos.Random
}

func run(ctx context.Context, o options) error {
	if o.hostile && (o.careless || o.sites || o.unnamed || o.consensus) {
		return errors.New("-hostile cannot be combined with -careless, -sites, -unnamed or -consensus")
	}
	if o.discard && (o.careless || o.sites || o.unnamed || o.consensus || o.hostile) {
		return errors.New("-discard has schedules of its own: leave out the other kinds")
	}
	if o.reverted && (o.careless || o.sites || o.unnamed || o.hostile || o.discard || o.real) {
		return errors.New("-reverted has simulated schedules of its own: leave out the other kinds and -real")
	}
	if o.unnamed && (o.careless || o.sites || o.consensus) {
		return errors.New("-unnamed has schedules of its own: leave out -careless, -sites and -consensus")
	}
	if o.careless && o.sites {
		return errors.New("-sites has a careless operator of its own: leave out -careless")
	}
	if o.consensus && (o.careless || o.sites || o.real) {
		return errors.New("-consensus has sites of its own, and runs only in simulation: " +
			"leave out -careless, -sites and -real")
	}
	if o.plant != "" {
		return runPlanted(ctx, o)
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	s := search{options: o, schedule: o.scheduleGenerator(), newPlayer: func() player {
		return &worker{binary: self}
	}}
	if o.schedules == 0 && o.timeLimit == 0 {
		s.schedules = 200
	}
	if o.repeat != "" {
		text, err := os.ReadFile(o.repeat)
		if err != nil {
			return err
		}
		kept, err := chaos.Parse(string(text))
		if err != nil {
			return fmt.Errorf("%s: %w", o.repeat, err)
		}
		s.schedule, s.firstOnly, o.ledger = func(uint64) chaos.Schedule { return kept }, true, ""
	}
	ledger, err := openLedger(o)
	if err != nil {
		return err
	}
	if s.seed, err = ledger.firstSeed(o.seed); err != nil {
		return err
	}
	if o.real {
		env, remove, err := prepareReal()
		if err != nil {
			return err
		}
		defer remove()
		s.newPlayer = func() player { return &worker{binary: self, env: env} }
	}
	done, err := s.run(ctx)
	err = errors.Join(err, ledger.add(done))
	if ledger.print(os.Stdout); len(done.Failed) > 0 {
		return errors.Join(err, errViolated)
	}
	return err
}
