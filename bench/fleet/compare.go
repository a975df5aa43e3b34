package main

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
)

const (
	allRows       = "one,fleet,large,vault,bao"
	allOperations = "encrypt,read"
	writeInterval = time.Second / 10
)

// baselines names the row that each row is compared with.
var baselines = map[string]string{"fleet": "one", "large": "fleet", "vault": "fleet", "bao": "vault"}

func checkNames(list, known string) error {
	for name := range strings.SplitSeq(list, ",") {
		if !slices.Contains(strings.Split(known, ","), name) {
			return fmt.Errorf("%q is not one of %s", name, known)
		}
	}
	return nil
}

// row is one operation of one set of callers.
type row struct {
	name, operation string
	fleet           *fleet
	load            lab.Load
	requests        []lab.Request // one for each session

	cpu, rate, p50, p99 []float64 // by round
}

func (b *bench) compare(ctx context.Context) error {
	rows, err := b.prepare(ctx)
	if err != nil {
		return err
	}
	fmt.Printf("medians of %d rounds of %v over %d connections\n", b.rounds, b.duration, b.connections)
	// The order alternates, so that drift in the machine's speed affects a row and its baseline alike.
	order := slices.Clone(rows)
	for range b.rounds {
		for _, r := range order {
			if err := r.measure(ctx); err != nil {
				return fmt.Errorf("%s, %s: %w", r.name, r.operation, err)
			}
		}
		slices.Reverse(order)
	}
	printRows(rows)
	return nil
}

// prepare starts the servers that the selected rows need, and sends each row's requests once.
func (b *bench) prepare(ctx context.Context) (rows []*row, err error) {
	names, fleets := strings.Split(b.rows, ","), map[string]*fleet{}
	if b.bao == "" && slices.Contains(names, "bao") {
		fmt.Println("the row bao is left out, because -bao is not set")
		names = slices.DeleteFunc(names, func(name string) bool { return name == "bao" })
	}
	for _, name := range names {
		var l *lockstep
		switch {
		case fleets[name] != nil:
		case name == "bao":
			fleets[name], err = b.startBao(ctx)
		case name == "large":
			if l, err = b.startLockstep(ctx, 10, b.basePort+10); err == nil {
				fleets[name] = l.fleet
			}
		default:
			if l, err = b.startLockstep(ctx, 1, b.basePort); err == nil {
				fleets["one"], fleets["fleet"], fleets["vault"] = l.fleet, l.fleet, l.fleet
			}
		}
		if err != nil {
			return nil, fmt.Errorf("setting up the row %s: %w", name, err)
		}
		fmt.Printf("%s: process %d\n", name, fleets[name].pid) // for a profiler
	}
	for operation := range strings.SplitSeq(b.operations, ",") {
		for _, name := range names {
			r := &row{name: name, operation: operation, fleet: fleets[name], load: lab.Load{TLS: b.cert.Client,
				Status: http.StatusOK, Connections: b.connections, WarmUp: b.duration / 10, Duration: b.duration,
				PIDs: []int{fleets[name].pid}}}
			if err := r.warmUp(); err != nil {
				return nil, fmt.Errorf("%s, %s: %w", name, operation, err)
			}
			rows = append(rows, r)
		}
	}
	return rows, nil
}

// addRequest formats the request of session i.
func (r *row) addRequest(i int) error {
	f := r.fleet
	header := "Authorization: Bearer "
	encrypt, read := f.restURL+"/v1/keys/"+f.keyID(i)+"/encrypt", f.restURL+"/v1/secrets/kv%2F"+f.name(i)+"/value"
	if r.name == "vault" || r.name == "bao" {
		header = "X-Vault-Token: "
		encrypt, read = f.vaultURL+"/v1/transit/encrypt/"+f.name(i), f.vaultURL+"/v1/kv/data/"+f.name(i)
	}
	method, target, body := http.MethodGet, read, ""
	if r.operation == "encrypt" {
		method, target = http.MethodPost, encrypt
		body = `{"plaintext":"` + base64.StdEncoding.EncodeToString([]byte(secretValue)) + `"}`
	}
	u, err := url.Parse(target)
	if err == nil {
		r.load.Address = u.Host
		r.requests = append(r.requests, lab.FormatRequest(method, u, body, header+f.tokens[i]))
	}
	return err
}

func (r *row) warmUp() error {
	sessions := len(r.fleet.tokens)
	if r.name == "one" {
		sessions = 1
	}
	for i := range sessions {
		if err := r.addRequest(i); err != nil {
			return err
		}
	}
	_, err := r.send(sessions, func(n uint64) lab.Request { return r.requests[n-1] })
	return err
}

// send sends limit requests, or for the length of a turn if limit is 0.
func (r *row) send(limit int, pick func(uint64) lab.Request) (*lab.Result, error) {
	r.load.Limit, r.load.Pick = limit, pick
	result, err := r.load.Run()
	if err == nil && (result.Failed > 0 || result.Requests == 0) {
		err = errors.New(cmp.Or(result.FirstError, "no request was served"))
	}
	return result, err
}

func (r *row) measure(ctx context.Context) error {
	writes := &stream{name: "write", interval: writeInterval, call: func(n int) error {
		return r.fleet.admin.Call(ctx, "/v1/kv/data/"+unrelated(n), secretBody, nil)
	}}
	stop := func() {}
	if r.name != "one" {
		stop = start(ctx, writes)
	}
	result, err := r.send(0, func(uint64) lab.Request { return r.requests[rand.IntN(len(r.requests))] })
	stop()
	if err := cmp.Or(ctx.Err(), err, writes.err); err != nil {
		return err
	}
	r.cpu, r.rate = append(r.cpu, result.CPU), append(r.rate, result.PerSecond)
	r.p50, r.p99 = append(r.p50, result.P50/1000), append(r.p99, result.P99/1000)
	return nil
}

func printRows(rows []*row) {
	for i, r := range rows {
		if i == 0 || rows[i-1].operation != r.operation {
			fmt.Printf("\n%-8s CPU µs  requests/s  p50 ms  p99 ms  CPU ratio (rounds)\n", r.operation)
		}
		fmt.Printf("  %-6s %6.1f %11.0f %7.2f %7.2f", r.name, lab.Median(r.cpu), lab.Median(r.rate),
			lab.Median(r.p50), lab.Median(r.p99))
		for _, base := range rows {
			if base.operation != r.operation || base.name != baselines[r.name] {
				continue
			}
			ratios := slices.Clone(r.cpu)
			for round := range ratios {
				ratios[round] /= base.cpu[round]
			}
			fmt.Printf("  %.2f × %-5s (%.2f to %.2f)", lab.Median(ratios), base.name,
				slices.Min(ratios), slices.Max(ratios))
		}
		fmt.Println()
	}
}
