// Command fleet measures a cluster that many callers use over TLS. Each role has four inline policies, a key and a
// secret. The roles' sessions call in random order, while an administrator writes 10 unrelated secrets a second.
//
// By default it compares the CPU time of a request at the node that serves it. With -soak it runs the fleet at a fixed
// rate with logins, key rotations and a rolling restart, and fails if a call fails or a node keeps growing.
//
// Each session has its own connection in the rows fleet (REST), aws, vault and bao. The other rows use REST over shared
// connections.
//
//	go run ./bench/fleet -bao /usr/bin/bao
//	go run ./bench/fleet -rows shared,fleet -operations encrypt
//	go run ./bench/fleet -reconnect
//	go run ./bench/fleet -deploy
//	go run ./bench/fleet -neighbor
//	go run ./bench/fleet -sizes
//	go run ./bench/fleet -storm -rounds 5
//	go run ./bench/fleet -soak 30m
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

// bench holds the flags, and what the servers of a run share.
type bench struct {
	roles, sessions, rounds, connections, rate, basePort int
	duration, soak                                       time.Duration
	rows, operations, program, bao, tokenType            string
	reconnect, sizes, deploy, neighbor                   bool
	pods, noisy                                          int
	haproxy                                              string
	issuerDelay                                          time.Duration

	storm storm

	settle   time.Duration // how long an election may take to show after a burst
	noisyKey string        // type of the key that the noisy client signs with

	dir      string
	cert     lab.Certificate
	clusters int // started so far
	stops    []func()
}

func main() {
	b := bench{settle: 2 * time.Second, noisyKey: "rsa-4096"}
	flag.IntVar(&b.roles, "roles", 500, "roles of the fleet")
	flag.IntVar(&b.sessions, "sessions", 5000, "sessions of the fleet")
	flag.StringVar(&b.rows, "rows", allRows, "rows to measure; large has ten times the sessions, keys and secrets")
	flag.StringVar(&b.operations, "operations", allOperations, "operations to measure")
	flag.IntVar(&b.rounds, "rounds", 7, "measured rounds")
	flag.DurationVar(&b.duration, "duration", 1500*time.Millisecond, "length of a row's turn in a round")
	flag.IntVar(&b.connections, "connections", 16, "requests in flight, and connections where sessions share them")
	flag.DurationVar(&b.soak, "soak", 0, "run a soak test of this length instead of the rounds")
	flag.IntVar(&b.rate, "rate", 500, "encryptions and reads a second in a soak test")
	flag.IntVar(&b.basePort, "base-port", 29200, "first of the 300 ports that the servers may use")
	flag.StringVar(&b.program, "program", "", "lockstep binary to measure, instead of building one")
	flag.StringVar(&b.bao, "bao", os.Getenv("LOCKSTEP_BAO"), "OpenBao's program, for the row bao")
	flag.StringVar(&b.tokenType, "bao-tokens", "batch",
		"type of OpenBao's tokens: batch or service; with -reconnect, service also makes Lockstep store its tokens")
	flag.BoolVar(&b.reconnect, "reconnect", false, "measure all clients connecting and logging in at once")
	flag.BoolVar(&b.sizes, "sizes", false, "measure encryptions of up to 512 KiB")
	flag.BoolVar(&b.deploy, "deploy", false, "measure pods logging in at once with OIDC tokens, without retries")
	flag.IntVar(&b.pods, "pods", 1000, "pods of -deploy")
	flag.DurationVar(&b.issuerDelay, "issuer-delay", 150*time.Millisecond, "of each response of the issuer in -deploy")
	flag.StringVar(&b.haproxy, "haproxy", "haproxy", "HAProxy's program for -deploy; if empty, its row is left out")
	flag.BoolVar(&b.neighbor, "neighbor", false, "measure a quiet client's latency alone and beside a noisy one")
	flag.IntVar(&b.noisy, "noisy", 200, "concurrent RSA signatures of the noisy client in -neighbor")
	flag.BoolVar(&b.storm.enabled, "storm", false, "measure the recovery from reconnect storms; needs root")
	flag.StringVar(&b.storm.triggers, "storm-triggers", allTriggers, "what starts a storm")
	flag.StringVar(&b.storm.language, "storm-language", "model", "kind of client: one of "+allLanguages)
	flag.IntVar(&b.storm.clients, "storm-clients", 750, "clients, each with 8 threads")
	flag.IntVar(&b.storm.rate, "storm-rate", 1050, "encryptions a second of all clients together")
	flag.BoolVar(&b.storm.spread, "storm-spread", false, "let each client try the nodes in a random order")
	flag.Float64Var(&b.storm.quota, "storm-quota", 0.1, "cores of each node")
	flag.IntVar(&b.storm.observe, "storm-seconds", 20, "how long to go on after a trigger has ended")
	flag.Float64Var(&b.storm.baoShare, "storm-bao-share", 0.3, "part of the rate that OpenBao gets")
	flag.Parse()
	lab.Main("fleet", "", b.run)
}

func (b *bench) run(ctx context.Context, dir string) (err error) {
	if min(b.roles, b.sessions, b.rounds, b.connections, b.rate, b.pods, b.noisy) < 1 || b.duration <= 0 {
		return errors.New("counts and durations must be positive")
	}
	if b.soak != 0 && b.soak < time.Minute {
		return errors.New("-soak must be at least 1m")
	}
	if err := errors.Join(checkNames(b.rows, allRows), checkNames(b.operations, allOperations)); err != nil {
		return err
	}
	if err := checkNames(b.tokenType, "batch,service"); err != nil {
		return err
	}
	s := b.storm
	if err := errors.Join(checkNames(s.triggers, allTriggers), checkNames(s.language, allLanguages)); err != nil {
		return err
	}
	if s.clients < 1 || s.rate < 100 || s.observe <= recoveryGoal {
		return errors.New("a storm needs a client, a rate of at least 100, and more than 10 seconds")
	}
	modes := []bool{b.soak != 0, b.reconnect, b.sizes, b.deploy, b.neighbor, s.enabled}
	if len(slices.DeleteFunc(modes, func(chosen bool) bool { return !chosen })) > 1 {
		return errors.New("choose one of -soak, -reconnect, -sizes, -deploy, -neighbor and -storm")
	}

	switch {
	case b.deploy:
		b.sessions = b.pods
	case b.neighbor, s.enabled:
		b.roles = 2
		b.sessions = 2
	}

	b.dir = dir
	if b.program == "" {
		b.program, err = filepath.Join(dir, "lockstep"), launch.Build(ctx, dir, "cmd/lockstep")
	} else {
		b.program, err = filepath.Abs(b.program)
	}
	if err != nil {
		return err
	}
	if b.cert, err = lab.NewCertificate(dir); err != nil {
		return err
	}
	defer b.stop()
	fmt.Printf("%s\n%d roles and %d sessions over TLS\n", lab.Environment(), b.roles, b.sessions)
	if b.bao == "" && b.soak == 0 {
		fmt.Println("OpenBao is left out, because -bao is not set")
	}
	switch {
	case b.soak != 0:
		return b.runSoak(ctx)
	case b.reconnect:
		return b.runReconnect(ctx)
	case b.sizes:
		return b.runSizes(ctx)
	case b.deploy:
		return b.runDeploy(ctx)
	case b.neighbor:
		return b.runNeighbor(ctx)
	case s.enabled:
		return b.runStorm(ctx)
	}
	return b.compare(ctx)
}

func (b *bench) stop() {
	for _, stop := range b.stops {
		stop()
	}
	b.stops = nil
}
