package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
)

const (
	allTriggers = "double,tenfold,pause,kill" // kill comes last, because the node stays down
	threads     = 8                           // of each client

	// A storm has ended if goodShare of the calls take at most goodTime, from recoveryGoal after the trigger on.
	goodShare    = 0.9
	goodTime     = time.Second
	recoveryGoal = 10 // seconds

	// The load rises for rampUp seconds. A faster start would be a storm itself.
	rampUp = 10
	warmUp = rampUp + 5
)

// storm holds the flags of -storm.
type storm struct {
	enabled, spread        bool
	triggers, language     string
	clients, rate, observe int
	quota, baoShare        float64
}

func (s *storm) isModelled() bool { return s.language == "model" || s.language == "eager" }

// trigger is a disturbance of a cluster that keeps its majority.
type trigger struct {
	seconds int
	load    float64 // as a multiple of the usual load
	begin   func(pids []int)
	end     func(pids []int)
}

var triggers = map[string]trigger{
	"double":  {seconds: 10, load: 2},
	"tenfold": {seconds: 10, load: 10},
	"pause":   {5, 1, signalAll(syscall.SIGSTOP), signalAll(syscall.SIGCONT)},
	"kill":    {load: 1, begin: func(pids []int) { signalAll(syscall.SIGKILL)(pids[:1]) }},
}

func signalAll(signal syscall.Signal) func(pids []int) {
	return func(pids []int) {
		for _, pid := range pids {
			_ = syscall.Kill(pid, signal) // A node that has ended shows in the results.
		}
	}
}

// stormTarget is a cluster of three nodes, with an encryption that its clients may request.
type stormTarget struct {
	name         string
	urls         []string
	pids         []int
	rate         float64
	path, header string
	token        string    // in header
	cluster      *lockstep // nil for OpenBao
}

func (b *bench) runStorm(ctx context.Context) (err error) {
	s := &b.storm
	fmt.Printf("%d %s clients with %d threads, %d calls a second, %g cores for each node\n", s.clients, s.language,
		threads, s.rate, s.quota)
	fmt.Println("\nserver    trigger  recovery  elections  % within 1 s, from the end of the trigger")
	starters := []func(context.Context) (*stormTarget, error){b.lockstepTarget}
	if b.bao != "" && s.isModelled() {
		starters = append(starters, b.baoTarget)
	}

	for range b.rounds {
		for _, start := range starters {
			err = errors.Join(err, b.stormRound(ctx, start))
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}
	}
	return err
}

// stormRound applies each trigger to one new cluster.
func (b *bench) stormRound(ctx context.Context, start func(context.Context) (*stormTarget, error)) (missed error) {
	defer b.stop()
	t, err := start(ctx)
	if err != nil {
		return err
	}
	for _, pid := range t.pids {
		remove, err := lab.LimitCPU(pid, b.storm.quota)
		if err != nil {
			return err
		}
		b.stops = append(b.stops, remove)
	}

	for name := range strings.SplitSeq(allTriggers, ",") {
		if checkNames(name, b.storm.triggers) == nil {
			missed = errors.Join(missed, b.measureStorm(ctx, t, name))
		}
	}
	return missed
}

func (b *bench) measureStorm(ctx context.Context, t *stormTarget, name string) error {
	before, err := t.cluster.term(ctx)
	if err != nil {
		return err
	}
	callers, err := b.startCallers(ctx, t)
	if err != nil {
		return err
	}
	shares := b.storm.play(ctx, t, triggers[name], callers)
	callers.close()

	after := shares[warmUp+triggers[name].seconds:]
	recovery := recoveryTime(after)
	elections := "-"
	if now, err := t.cluster.term(ctx); err == nil && t.cluster != nil {
		elections = fmt.Sprint(now - before)
	}

	text := fmt.Sprint(recovery, " s")
	if recovery == len(after) {
		text = "never"
	}
	fmt.Printf("%-9s %-8s %8s %10s ", t.name, name, text, elections)
	for _, second := range []int{0, 2, 4, 6, 8, 10, len(after) - 1} {
		fmt.Printf(" %3.0f", 100*after[second])
	}
	fmt.Println()

	switch {
	case shares[warmUp-2] < goodShare:
		return fmt.Errorf("%s was overloaded before the trigger %s: lower -storm-rate", t.name, name)
	case t.cluster != nil && recovery > recoveryGoal:
		return fmt.Errorf("%s: no recovery within %d s", name, recoveryGoal)
	case t.cluster != nil && name == "double" && elections != "0":
		return errors.New("double load caused an election")
	}
	return nil
}

// recoveryTime returns the second from which all are good.
func recoveryTime(shares []float64) int {
	for second, share := range slices.Backward(shares) {
		if share < goodShare {
			return second + 1
		}
	}
	return 0
}

// play starts calls on a fixed schedule. It returns, for each second, the share of its calls that succeeded in time.
// A call whose client has no free thread counts as failed.
func (s *storm) play(ctx context.Context, t *stormTarget, g trigger, c callers) (shares []float64) {
	shares = make([]float64, warmUp+g.seconds+s.observe)
	good, all := make([]atomic.Int64, len(shares)), make([]int, len(shares))
	busy := make([]atomic.Int32, s.clients)
	var calls sync.WaitGroup
	began := time.Now()
	for second := range shares {
		rate := t.rate * min(1, math.Pow(float64(second+1)/rampUp, 2))
		if second >= warmUp && second < warmUp+g.seconds {
			rate *= g.load
		}
		if second == warmUp && g.begin != nil {
			g.begin(t.pids)
		}
		if second == warmUp+g.seconds && g.end != nil {
			g.end(t.pids)
		}

		all[second] = int(rate)
		for i := 0; i < all[second] && ctx.Err() == nil; i++ {
			due := began.Add(time.Duration((float64(second) + float64(i)/rate) * float64(time.Second)))
			time.Sleep(time.Until(due))
			client := rand.N(s.clients)
			if busy[client].Load() >= threads {
				continue
			}

			busy[client].Add(1)
			calls.Go(func() {
				defer busy[client].Add(-1)
				if c.call(client) && time.Since(due) <= goodTime {
					good[second].Add(1)
				}
			})
		}
	}

	calls.Wait()
	for second := range shares {
		shares[second] = float64(good[second].Load()) / float64(all[second])
	}
	return shares
}

func (b *bench) lockstepTarget(ctx context.Context) (*stormTarget, error) {
	l, err := b.startLockstep(ctx, 1)
	if err != nil {
		return nil, err
	}

	t := &stormTarget{name: "lockstep", urls: l.urls, rate: float64(b.storm.rate), cluster: l, token: l.tokens[0],
		path: "/v1/keys/" + l.keyID(0) + "/encrypt", header: "Authorization: Bearer "}
	for _, n := range l.Nodes {
		t.pids = append(t.pids, n.PID)
	}
	return t, nil
}

func (b *bench) baoTarget(ctx context.Context) (*stormTarget, error) {
	f, bao, err := b.startBaoNodes(ctx, nodes)
	if err != nil {
		return nil, err
	}

	t := &stormTarget{name: "bao", pids: bao.PIDs, rate: b.storm.baoShare * float64(b.storm.rate), token: f.tokens[0],
		path: "/v1/transit/encrypt/" + f.name(0), header: "X-Vault-Token: "}
	for i := range nodes {
		t.urls = append(t.urls, fmt.Sprint("https://127.0.0.1:", b.basePort+i))
	}
	return t, nil
}
