// Command create measures how many keys per second a follower of a three-node cluster can create, and how soon a key
// created on one node can be used on another.
//
// It builds and starts 'lockstep dev'. Each client is a keep-alive connection that creates keys through one follower.
// Like the Go client, the connections use Basic authentication and an idempotency key per request. Each run uses its
// own account. Error responses are counted. Retries inside a node, such as after a transaction conflict or a leader
// change, show up only as latency.
//
// Each round also runs bench/raft as a baseline. That program measures replication with only Raft and bbolt, and
// reports the disk's fsync time.
//
//	go run ./bench/create
//	go run ./bench/create -rounds 5 -clients 32,256 -uses 1000
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

// options are the command's flags.
type options struct {
	rounds       int
	clients      string
	warmUp       time.Duration
	duration     time.Duration
	commandBytes int
	firstUseKeys int
	basePort     int
}

func main() {
	var o options
	flag.IntVar(&o.rounds, "rounds", 5, "measured rounds")
	flag.StringVar(&o.clients, "clients", "32,256", "numbers of clients, comma-separated")
	flag.DurationVar(&o.warmUp, "warm-up", 2*time.Second, "load before each measurement")
	flag.DurationVar(&o.duration, "duration", 5*time.Second, "each measurement")
	flag.IntVar(&o.commandBytes, "size", lab.CreationBytes, "bytes of a command that raft alone replicates")
	flag.IntVar(&o.firstUseKeys, "uses", 1000, "keys created on one node and used on another")
	flag.IntVar(&o.basePort, "base-port", 28200, "API port of the cluster's first node")
	flag.Parse()
	lab.Main("create", "", func(ctx context.Context, dir string) error { return run(ctx, dir, o) })
}

// run builds and starts the programs, takes the measurements and prints them. It stops everything that it started
// before it returns.
func run(ctx context.Context, dir string, o options) error {
	counts, err := parseClients(o.clients)
	if err != nil {
		return err
	}
	if err := launch.Build(ctx, dir, "bench/raft", "cmd/lockstep"); err != nil {
		return err
	}
	cluster, err := lab.StartDev(ctx, lab.DevOptions{Dir: dir, BasePort: o.basePort})
	if err != nil {
		return err
	}
	defer cluster.Close()
	if err := cluster.AwaitReady(ctx); err != nil {
		return err
	}
	fmt.Printf("%s, %d rounds of %v after %v warm-up\n\n", lab.Environment(), o.rounds, o.duration, o.warmUp)
	all := newTable(counts)
	for round := range o.rounds {
		if err := measureRound(ctx, o, dir, cluster, all, round); err != nil {
			return fmt.Errorf("round %d: %w", round+1, err)
		}
	}
	fmt.Print("\n", all, "\n")
	return measureFirstUse(ctx, cluster, o.firstUseKeys)
}

func parseClients(list string) (counts []int, err error) {
	for _, text := range strings.Split(list, ",") {
		n, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil || n < 1 {
			return nil, fmt.Errorf("-clients %q is not a list of numbers", list)
		}
		counts = append(counts, n)
	}
	return counts, nil
}

// measureRound measures bare Raft and the Lockstep cluster with each client count. Which of the two goes first
// alternates from round to round.
func measureRound(ctx context.Context, o options, dir string, c *lab.Cluster, all *table, round int) error {
	for _, clients := range all.clients {
		bare := func() error {
			b, err := measureRaft(ctx, o, dir, clients)
			if err == nil {
				all.raft[clients] = append(all.raft[clients], b)
				fmt.Printf("round %d  %3d clients  raft      %v\n", round+1, clients, b)
			}
			return err
		}
		whole := func() error {
			m, err := measureCluster(ctx, o, c, clients)
			if err == nil {
				all.lockstep[clients] = append(all.lockstep[clients], m)
				fmt.Printf("round %d  %3d clients  lockstep  %v\n", round+1, clients, m)
			}
			return err
		}
		steps := []func() error{bare, whole}
		if round%2 == 1 {
			slices.Reverse(steps)
		}
		for _, step := range steps {
			if err := retryMeasurement(ctx, step); err != nil {
				return err
			}
		}
	}
	return nil
}

// maxAttempts is the number of times that a measurement is tried before the benchmark gives up.
const maxAttempts = 3

// retryMeasurement runs step, and runs it again if it fails. A measurement fails if the leader changes while it runs,
// which can happen on a busy machine.
func retryMeasurement(ctx context.Context, step func() error) (err error) {
	for range maxAttempts {
		if err = step(); err == nil || ctx.Err() != nil {
			return err
		}
		fmt.Fprintln(os.Stderr, "measured again after:", err)
	}
	return err
}

// measureRaft runs bench/raft.
func measureRaft(ctx context.Context, o options, dir string, clients int) (raftResult, error) {
	cmd := exec.CommandContext(ctx, filepath.Join(dir, "raft"), "-dir", dir, "-clients", strconv.Itoa(clients), "-size",
		strconv.Itoa(o.commandBytes),
		"-warm-up", o.warmUp.String(), "-duration", o.duration.String())
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return raftResult{}, fmt.Errorf("raft: %w", err)
	}
	var b raftResult
	err = json.Unmarshal(out, &b)
	return b, err
}

// placeholder is the part of the idempotency key that each request replaces with its own number.
const placeholder = "0000000000000000"

// measureCluster creates keys through a follower, in a new account.
func measureCluster(ctx context.Context, o options, c *lab.Cluster, clients int) (measurement, error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return measurement{}, err
	}
	account, err := c.CreateAccount(ctx)
	if err != nil {
		return measurement{}, err
	}
	followers := c.Others(leader)
	l := lab.Load{Status: http.StatusCreated, Connections: clients, WarmUp: o.warmUp, Duration: o.duration,
		PIDs: []int{c.Nodes[leader].PID, followers[0].PID, followers[1].PID}}
	l.Address, l.Request, err = lab.NewRequest(followers[0].URL+"/v1/keys", `{"description":"bench"}`, account.Header(), "Idempotency-Key: bench-"+placeholder)
	if err != nil {
		return measurement{}, err
	}
	at := bytes.Index(l.Request, []byte(placeholder))
	l.Vary = func(r lab.Request, n uint64) { copy(r[at:], fmt.Sprintf("%016x", n)) }
	before, err := c.Health(ctx, followers[0])
	if err != nil {
		return measurement{}, err
	}
	r, err := l.Run()
	if err != nil {
		return measurement{}, err
	}
	after, err := c.Health(ctx, followers[0])
	if err != nil {
		return measurement{}, err
	}
	if r.Requests == 0 {
		return measurement{}, fmt.Errorf("no key was created: %s", r.FirstError)
	}
	if now, err := c.Leader(ctx); err != nil || now != leader {
		return measurement{}, errors.Join(errors.New("the leader changed meanwhile; run again"), err)
	}
	perEntry := float64(r.Sent-r.Failed) / float64(max(after.AppliedIndex-before.AppliedIndex, 1))
	return measurement{Result: *r, keysPerEntry: perEntry, leaderCPU: r.CPUOf[l.PIDs[0]],
		followerCPU: r.CPUOf[l.PIDs[1]], otherCPU: r.CPUOf[l.PIDs[2]]}, nil
}
