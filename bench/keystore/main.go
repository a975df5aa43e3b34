// Command keystore measures what a key in an external key store costs beside an ordinary key, and how fast ordinary
// keys are while callers wait for a proxy that hangs.
//
// One node serves the keys. A second Lockstep is its proxy, over TLS on loopback, and SIGSTOP makes that proxy hang.
// The cases take turns, and each figure is the median of the rounds.
//
//	go run ./bench/keystore
//	go run ./bench/keystore -callers 2000 -program /usr/bin/lockstep
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

// options are the command's flags.
type options struct {
	rounds, callers, basePort int
	duration                  time.Duration
	program                   string
}

const (
	warmUp = 200 * time.Millisecond
	// backOff is the pause before each call to the hanging proxy. Without it, callers that are refused at once would
	// measure a flood of requests, not a hang.
	backOff = 500 * time.Millisecond
)

func main() {
	var o options
	flag.IntVar(&o.rounds, "rounds", 3, "how often each case is measured")
	flag.DurationVar(&o.duration, "duration", time.Second, "length of one measurement")
	flag.IntVar(&o.callers, "callers", 256, "callers of the external key while the proxy hangs")
	flag.StringVar(&o.program, "program", "", "absolute path of the lockstep binary; default: built from the source")
	flag.IntVar(&o.basePort, "base-port", 29000, "API port of the node; the proxy's is 10 higher")
	flag.Parse()
	lab.Main("keystore", "", func(ctx context.Context, dir string) error { return run(ctx, dir, o) })
}

// run builds the program, measures and prints the results. It stops everything that it started before it returns.
func run(ctx context.Context, dir string, o options) (err error) {
	switch {
	case o.rounds < 1 || o.callers < 1 || o.duration <= 0:
		return errors.New("-rounds, -callers and -duration must be positive")
	case o.program == "":
		err = launch.Build(ctx, dir, "cmd/lockstep")
	default:
		err = os.Symlink(o.program, filepath.Join(dir, "lockstep"))
	}
	if err != nil {
		return err
	}
	b := &bench{options: o}
	defer b.close()
	if err := b.start(ctx, dir); err != nil {
		return err
	}
	if err := b.createKeys(ctx); err != nil {
		return err
	}
	fmt.Println(lab.Environment())
	fmt.Printf("%-36s %10s %9s %9s %9s\n", "", "a second", "p50 µs", "p99 µs", "CPU µs")
	for _, c := range []struct {
		title, other  string
		first, second measurement
	}{
		{"Encrypt, 1 connection", "external key", b.load(b.ordinary.encrypt, 1), b.load(b.external.encrypt, 1)},
		{"Decrypt, 16 connections", "external key", b.load(b.ordinary.decrypt, 16), b.load(b.external.decrypt, 16)},
		{"Encrypt, 16 connections", "ordinary key, the proxy hangs", b.load(b.ordinary.encrypt, 16), b.whileHanging},
	} {
		fmt.Println(c.title)
		if err := b.compare(c.other, c.first, c.second); err != nil {
			return err
		}
	}
	fmt.Printf("%d callers of the hanging proxy got their errors after\n  %s\n", o.callers, lab.Summarize(b.waits))
	return nil
}

// measurement measures one case once.
type measurement func() (*lab.Result, error)

func (b *bench) load(request lab.Request, connections int) measurement {
	node := b.node.Nodes[0]
	return lab.Load{Address: node.Address(), Request: request, Status: http.StatusOK, Connections: connections,
		WarmUp: warmUp, Duration: b.duration, PIDs: []int{node.PID}}.Run
}

// compare measures an ordinary key and another case in turns, and prints both with their ratios.
func (b *bench) compare(name string, ordinary, other measurement) error {
	var figures [2][4][]float64
	for range b.rounds {
		for i, measure := range []measurement{ordinary, other} {
			r, err := measure()
			if err != nil {
				return err
			}
			if r.Failed > 0 || r.Requests == 0 {
				return fmt.Errorf("%d of %d requests failed: %s", r.Failed, r.Sent, r.FirstError)
			}
			for j, value := range []float64{r.PerSecond, r.P50, r.P99, r.CPU} {
				figures[i][j] = append(figures[i][j], value)
			}
		}
	}
	row := func(name string, decimals int, value func(column int) float64) {
		fmt.Printf("  %-35s", name)
		for j := range figures[0] {
			fmt.Printf(" %9.*f", decimals, value(j))
		}
		fmt.Println()
	}
	row("ordinary key", 0, func(j int) float64 { return lab.Median(figures[0][j]) })
	row(name, 0, func(j int) float64 { return lab.Median(figures[1][j]) })
	row("ratio", 2, func(j int) float64 { return lab.Median(figures[1][j]) / lab.Median(figures[0][j]) })
	return nil
}

// whileHanging measures the ordinary key while the proxy is stopped and callers keep asking for the external key.
func (b *bench) whileHanging() (*lab.Result, error) {
	proxy := b.proxy.Nodes[0].PID
	if err := syscall.Kill(proxy, syscall.SIGSTOP); err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error)
	for i := range b.callers {
		go func() { ended <- b.callInVain(ctx, backOff*time.Duration(i)/time.Duration(b.callers)) }()
	}
	time.Sleep(backOff)
	r, err := b.load(b.ordinary.encrypt, 16)()
	stop()
	for range b.callers {
		if e := <-ended; err == nil {
			err = e
		}
	}
	err = errors.Join(err, syscall.Kill(proxy, syscall.SIGCONT))
	time.Sleep(time.Second) // The proxy works off its backlog, which would slow the next case down.
	return r, err
}

// callInVain asks for the external key until ctx ends, first after the given pause, and records how long it waited.
func (b *bench) callInVain(ctx context.Context, pause time.Duration) error {
	conn, err := lab.Dial(b.node.Nodes[0].Address())
	if err != nil {
		return err
	}
	defer conn.Close()
	for time.Sleep(pause); ctx.Err() == nil; time.Sleep(backOff) {
		start := time.Now()
		status, _, err := conn.Do(b.external.encrypt, callTimeout)
		if err != nil {
			return err
		}
		if status == http.StatusOK {
			return errors.New("the external key encrypted without its proxy")
		}
		b.mu.Lock()
		b.waits = append(b.waits, time.Since(start))
		b.mu.Unlock()
	}
	return nil
}
