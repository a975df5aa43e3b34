// Command kmip measures the processor time that a follower spends on a KMIP Get, beside the read of a secret at the
// REST door. Both use TLS, and return 32 bytes. With -objects it measures Locate by name instead.
//
//	go run ./bench/kmip -pykmip pykmip-server
//	go run ./bench/kmip -objects 100000
package main

import (
	"context"
	"encoding/base64"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

// options are the command's flags.
type options struct {
	program, pykmip           string
	objects, rounds, basePort int
	duration                  time.Duration
}

const fewObjects = 100

func main() {
	var o options
	flag.StringVar(&o.program, "program", "", "absolute path of the lockstep binary; default: built from the source")
	flag.StringVar(&o.pykmip, "pykmip", "", "PyKMIP's server, to measure beside Lockstep")
	flag.IntVar(&o.objects, "objects", 0, "measure Locate by name among 100 objects and among this many")
	flag.IntVar(&o.rounds, "rounds", 5, "rounds, in each of which every row is measured once")
	flag.DurationVar(&o.duration, "duration", time.Second, "length of one measurement")
	flag.IntVar(&o.basePort, "base-port", 28900, "API port of the cluster's first node")
	flag.Parse()
	lab.Main("kmip", "", func(ctx context.Context, dir string) error { return run(ctx, dir, o) })
}

func run(ctx context.Context, dir string, o options) (err error) {
	switch {
	case o.rounds < 1 || o.objects != 0 && o.objects <= fewObjects:
		return fmt.Errorf("-rounds is at least 1, and -objects is more than %d", fewObjects)
	case o.program == "":
		err = launch.Build(ctx, dir, "cmd/lockstep")
	default:
		err = os.Symlink(o.program, filepath.Join(dir, "lockstep"))
	}
	if err != nil {
		return err
	}
	fmt.Println(lab.Environment())
	c, err := lab.StartDev(ctx, lab.DevOptions{Dir: dir, BasePort: o.basePort, KMIP: true,
		Env: []string{fmt.Sprint("LOCKSTEP_LIMITS_MAX_KEYS_PER_ACCOUNT=", 2*max(o.objects, fewObjects))}})
	if err != nil {
		return err
	}
	defer c.Close()
	l := lab.Load{Exchange: lab.KMIPExchange, Connections: 16, WarmUp: o.duration / 5, Duration: o.duration}
	if l.TLS, err = c.EnrollKMIP(ctx, filepath.Join(dir, "client")); err != nil {
		return err
	}
	if o.objects > 0 {
		return measureLocate(ctx, c, l, o)
	}
	return measureGet(ctx, c, l, dir, o)
}

// atFollower returns a follower, and the load that fetches a key from it.
func atFollower(ctx context.Context, c *lab.Cluster, l lab.Load) (lab.Node, lab.Load, error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return lab.Node{}, l, err
	}
	i := (leader + 1) % len(c.Nodes)
	l.Address = c.KMIPAddress(i)
	l.PIDs = []int{c.Nodes[i].PID}
	l, err = getting(l)
	return c.Nodes[i], l, err
}

func measureGet(ctx context.Context, c *lab.Cluster, l lab.Load, dir string, o options) error {
	cert, err := lab.NewCertificate(dir)
	if err != nil {
		return err
	}
	if err := c.RestartWithTLS(ctx, cert); err != nil {
		return err
	}
	node, get, err := atFollower(ctx, c, l)
	if err != nil {
		return err
	}
	secret, err := url.Parse(node.URL + "/v1/secrets/kv%2Fbench/value")
	if err != nil {
		return err
	}
	body := fmt.Sprintf(`{"value":%q}`, base64.StdEncoding.EncodeToString([]byte(`{"password":"0123456789abcdefg"}`)))
	if err := c.Call(ctx, http.MethodPost, secret.String(), body, new(struct{})); err != nil {
		return err
	}
	rest := lab.Load{Address: secret.Host, TLS: cert.Client, Status: http.StatusOK, PIDs: get.PIDs,
		Request:     lab.FormatRequest(http.MethodGet, secret, "", c.Root().Header()),
		Connections: l.Connections, WarmUp: l.WarmUp, Duration: l.Duration}
	rows := []row{{"a secret at REST", rest}, {"Get", get}, {"Get, new connection", reconnecting(get)}}
	if o.pykmip != "" {
		l.Connections = 4 // The server's backlog holds only five connections.
		stop, err := startPyKMIP(ctx, dir, o, cert, &l)
		if err != nil {
			return err
		}
		defer stop()
		rows = append(rows, row{"PyKMIP", l}, row{"PyKMIP, new connection", reconnecting(l)})
	}
	return compare(o, rows...)
}

func reconnecting(l lab.Load) lab.Load {
	l.Reconnect = true
	return l
}

// measureLocate shows Get beside each size, because the machine's speed may change while the objects are made.
func measureLocate(ctx context.Context, c *lab.Cluster, l lab.Load, o options) error {
	_, get, err := atFollower(ctx, c, l)
	if err != nil {
		return err
	}
	made := 0
	for _, count := range []int{fewObjects, o.objects} {
		if err := fill(get, made, count); err != nil {
			return err
		}
		made = count
		const prime = 7919 // Its multiples spread the requests over all names.
		locate := numbered(get, lab.KMIPRequest(opLocate, named(blank)), func(n int) int { return n * prime % count })
		if err := compare(o, row{"Get", get}, row{fmt.Sprint("Locate among ", count), locate}); err != nil {
			return err
		}
	}
	return nil
}

// fill registers the keys of a range of numbers. It repeats a part that fails, as writes may on a busy machine.
func fill(l lab.Load, from, to int) error {
	l = numbered(l, registerKey(blank), func(n int) int { return from + n - 1 })
	l.Connections = 128
	for failures := 0; from < to; {
		l.Limit = min(to-from, 10_000)
		if _, err := measure(row{"Register", l}); err == nil {
			from += l.Limit
		} else if failures++; failures > 3 {
			return err
		} else {
			fmt.Fprintln(os.Stderr, err)
		}
	}
	return nil
}

type row struct {
	name string
	load lab.Load
}

func measure(r row) (*lab.Result, error) {
	result, err := r.load.Run()
	if err == nil && (result.Failed > 0 || result.Requests == 0) {
		err = fmt.Errorf("%s: %d requests succeeded and %d failed: %s", r.name, result.Requests, result.Failed,
			result.FirstError)
	}
	return result, err
}

// compare measures the rows in turn, and prints their medians. A ratio is to the first row in the same round.
func compare(o options, rows ...row) error {
	figures := make([]struct{ cpu, ratio, rate []float64 }, len(rows))
	for round := range o.rounds {
		for i := range rows {
			r, err := measure(rows[i])
			if err != nil {
				return err
			}
			f := &figures[i]
			f.cpu = append(f.cpu, r.CPU)
			f.ratio = append(f.ratio, r.CPU/figures[0].cpu[round])
			f.rate = append(f.rate, r.PerSecond)
		}
	}
	fmt.Printf("\n%-22s  %10s  %10s  ratio of CPU (rounds)\n", "", "server CPU", "requests/s")
	for i, f := range figures {
		fmt.Printf("%-22s  %7.0f µs  %10.0f  %.2f (%.2f to %.2f)\n", rows[i].name, lab.Median(f.cpu),
			lab.Median(f.rate), lab.Median(f.ratio), slices.Min(f.ratio), slices.Max(f.ratio))
	}
	return nil
}
