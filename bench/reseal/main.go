// Command reseal measures how re-encrypting every record after a rekey affects the latency of encrypt requests.
//
// It creates keys in a 'lockstep dev' cluster and sends encrypt requests through a follower. It measures their p99
// latency in rounds, first while records are being re-encrypted after a rekey, and then while the cluster is otherwise
// idle.
//
//	go run ./bench/reseal
//	go run ./bench/reseal -keys 500000
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

// options are the command's flags.
type options struct {
	keys          int
	connections   int
	roundDuration time.Duration
	idleRounds    int
	basePort      int
}

func main() {
	var o options
	flag.IntVar(&o.keys, "keys", 20_000, "keys, of two records each")
	flag.IntVar(&o.connections, "connections", 4, "connections that encrypt")
	flag.DurationVar(&o.roundDuration, "round", 3*time.Second, "each round")
	flag.IntVar(&o.idleRounds, "quiet", 10, "rounds after the last record")
	flag.IntVar(&o.basePort, "base-port", 28700, "API port of the cluster's first node")
	flag.Parse()
	lab.Main("reseal", "", func(ctx context.Context, dir string) error { return run(ctx, dir, o) })
}

// run builds and starts the programs, takes the measurements and prints them. It stops everything that it started
// before it returns.
func run(ctx context.Context, dir string, o options) error {
	if err := launch.Build(ctx, dir, "cmd/lockstep"); err != nil {
		return err
	}
	c, err := lab.StartDev(ctx, lab.DevOptions{Dir: dir, BasePort: o.basePort})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.AwaitReady(ctx); err != nil {
		return err
	}
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	through := c.Others(leader)[0]
	if err := c.CreateKeys(ctx, through, o.keys); err != nil {
		return err
	}
	return measure(ctx, o, c, through)
}

// recordsLeft returns the number of records that still have to be re-encrypted.
func recordsLeft(ctx context.Context, c *lab.Cluster) (int, error) {
	var status struct {
		OldKeys struct {
			Records int `json:"records"`
		} `json:"old_keys"`
	}
	err := c.Call(ctx, http.MethodGet, c.Nodes[0].URL+"/v1/sys/rekey", "", &status)
	return status.OldKeys.Records, err
}

// rekey replaces the cluster's key shares and keyring, which makes the cluster start re-encrypting every record.
func rekey(ctx context.Context, c *lab.Cluster) error {
	shares := func(all []string) string {
		text, _ := json.Marshal(all) // Marshalling strings cannot fail.
		return string(text)
	}
	var made struct {
		Shares []string `json:"shares"`
	}
	if err := c.Call(ctx, http.MethodPost, c.Nodes[0].URL+"/v1/sys/rekey", `{"shares":3,"threshold":2,"key_shares":`+shares(c.Shares())+`}`, &made); err != nil {
		return err
	}
	return c.Call(ctx, http.MethodPost, c.Nodes[0].URL+"/v1/sys/rekey/finish", `{"key_shares":`+shares(made.Shares)+`}`, new(struct{}))
}

func measure(ctx context.Context, o options, c *lab.Cluster, through lab.Node) error {
	key, err := c.CreateKey(ctx, through)
	if err != nil {
		return err
	}
	_, request, err := lab.NewRequest(through.URL+"/v1/keys/"+key+"/encrypt", `{"plaintext":"MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="}`, c.Root().Header())
	if err != nil {
		return err
	}
	round := func() (float64, error) {
		r, err := lab.Load{Address: through.Address(), Request: request, Status: http.StatusOK,
			Connections: o.connections, WarmUp: o.roundDuration / 6, Duration: o.roundDuration}.Run()
		switch {
		case err != nil:
			return 0, err
		case r.Failed > 0:
			return 0, fmt.Errorf("%d requests failed: %s", r.Failed, r.FirstError)
		}
		return r.P99 / 1000, ctx.Err()
	}
	var quiet, busy []float64
	if err := rekey(ctx, c); err != nil {
		return err
	}
	all, err := recordsLeft(ctx, c)
	if err != nil {
		return err
	}
	var began time.Time
	for before := all; before > 0; {
		p99, err := round()
		if err != nil {
			return err
		}
		now, err := recordsLeft(ctx, c)
		if err != nil {
			return err
		}
		if now < before && before < all && now > 0 { // Re-encryption ran for the whole round.
			if busy = append(busy, p99); len(busy)%20 == 0 {
				fmt.Printf("%d of %d records left; p99 so far %.2f ms\n", now, all, lab.Median(busy))
			}
		}
		if began.IsZero() && now < all {
			began = time.Now().Add(-o.roundDuration)
		}
		before = now
	}
	took := time.Since(began)
	// Measure the idle cluster after the rekey, not before. Before the rekey the nodes are still slow from creating
	// the keys, which would make the cost of re-encryption look smaller than it is.
	for range o.idleRounds {
		p99, err := round()
		if err != nil {
			return err
		}
		quiet = append(quiet, p99)
	}
	if len(busy) == 0 {
		return errors.New("all records were sealed anew within a round: take more keys")
	}
	fmt.Printf("%s\n%d records sealed anew in about %v\n", lab.Environment(), all, took.Round(time.Second))
	fmt.Printf("p99 of encrypt, %d connections, rounds of %v: quiet %.2f ms (%d rounds), meanwhile %.2f ms (%d rounds), ratio %.2f\n",
		o.connections, o.roundDuration, lab.Median(quiet), len(quiet), lab.Median(busy), len(busy),
		lab.Median(busy)/lab.Median(quiet))
	return nil
}
