// Command change measures the processor time of a change on three nodes, side by side with other systems: creating a
// key beside a put of 600 bytes at etcd's HTTP gateway, and writing a secret beside OpenBao with an audit file. All
// requests go to the leader. These are the cases:
//
//   - keys creates keys.
//
//   - secret writes small new secrets.
//
//   - versions writes secrets that have 200 versions, and keeps them all. OpenBao keeps its default of 10.
//
//   - capped is like versions, but with a limit of 200, so that each write also destroys the oldest version.
//
//   - large writes new secrets of 512 KiB, and also reports the bytes that each node writes. It needs root.
//
//     go run ./bench/change
//     go run ./bench/change -bao /usr/bin/bao -program /usr/bin/lockstep
//     go run ./bench/change -etcd ” -cases keys -program /usr/bin/lockstep
//     go run ./bench/change -bao /usr/bin/bao -cases versions,large
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
)

// options are the command's flags.
type options struct {
	rounds, changes, basePort int
	etcd, bao, program        string
	cases                     []string

	versions int           // that a secret has before it is measured
	settle   time.Duration // how long the nodes get to finish their writes before the bytes are counted
}

var allCases = []string{"keys", "secret", "versions", "capped", "large"}

func main() {
	o := options{versions: 200, settle: 2 * time.Second}
	cases := flag.String("cases", "keys,secret", "cases to measure, of "+strings.Join(allCases, ","))
	flag.IntVar(&o.rounds, "rounds", 5, "measured rounds")
	flag.IntVar(&o.changes, "changes", 500,
		"changes of one client in a round; 16 clients make four times as many, and the case large a twentieth")
	flag.IntVar(&o.basePort, "base-port", 29200, "first of the 300 ports that the servers may use")
	flag.StringVar(&o.etcd, "etcd", "etcd", "etcd's program, which Debian has in etcd-server; empty to do without")
	flag.StringVar(&o.bao, "bao", os.Getenv("LOCKSTEP_BAO"), "OpenBao's program, the baseline for secrets")
	flag.StringVar(&o.program, "program", "", "absolute path of another lockstep binary to measure as well")
	flag.Parse()
	o.cases = strings.Split(*cases, ",")

	lab.Main("change", "", func(ctx context.Context, dir string) error {
		s := &servers{options: o, ctx: ctx, dir: dir}
		defer s.stop()
		return run(s)
	})
}

// blank is the place in a request that gets the number of each change. Its digits are valid base64 too.
const blank = "000000000000"

// target is one kind of change at one cluster.
type target struct {
	name, url, body, header string
	status                  int
	pids                    []int // Lockstep and OpenBao have the leader first.
	sent                    uint64
	names                   uint64 // if not 0, the changes cycle through this many numbers
}

func run(s *servers) error {
	if s.rounds < 1 || s.changes < 1 {
		return errors.New("-rounds and -changes must be at least 1")
	}
	for _, name := range s.cases {
		if !slices.Contains(allCases, name) {
			return fmt.Errorf("-cases: %q is not one of %s", name, strings.Join(allCases, ","))
		}
	}

	if err := s.start(); err != nil {
		return err
	}
	fmt.Printf("%s, medians of %d rounds\n", lab.Environment(), s.rounds)
	for _, v := range s.vaults {
		fmt.Printf("%s: processes %v, the leader first\n", v.name, v.pids) // for a profiler
	}

	for _, name := range s.cases {
		if err := s.measure(name); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (s *servers) measure(name string) error {
	switch name {
	case "keys":
		if err := compare(s.options, name, s.keys, 1); err != nil {
			return err
		}
		return compare(s.options, name, s.keys, 16)
	case "secret":
		return compare(s.options, name, s.secretWrites(name, smallValue), 1)
	case "large":
		return s.measureLarge()
	}
	return s.measureVersions(name)
}

// compare prints each target's cost, and its ratio to that of the first. The order rotates, so that drift in the
// machine's speed affects all alike. The first round warms the servers up.
func compare(o options, name string, targets []*target, clients int) error {
	fmt.Printf("\n%s, clients: %d; ratios to the first, with their range\n", name, clients)
	results := make([][]*lab.Result, len(targets))
	for round := range o.rounds + 1 {
		for turn := range targets {
			i := (round + turn) % len(targets)
			r, err := targets[i].load(clients, o.changes*min(clients, 4))
			if err != nil {
				return fmt.Errorf("%s: %w", targets[i].name, err)
			}
			if round > 0 {
				results[i] = append(results[i], r)
			}
		}
	}
	for i, t := range targets {
		show := func(unit string, of func(*lab.Result) float64) {
			var values, ratios []float64
			for round, r := range results[i] {
				values = append(values, of(r))
				ratios = append(ratios, of(r)/of(results[0][round]))
			}
			fmt.Printf("    %7.0f %-20s %.2f (%.2f to %.2f)\n", lab.Median(values), unit, lab.Median(ratios),
				slices.Min(ratios), slices.Max(ratios))
		}
		fmt.Println(" ", t.name)
		show("µs CPU of all nodes", func(r *lab.Result) float64 { return r.CPU })
		show("µs latency", func(r *lab.Result) float64 { return r.P50 })
		show("per second", func(r *lab.Result) float64 { return r.PerSecond })
	}
	return nil
}

func (t *target) load(clients, changes int) (r *lab.Result, err error) {
	l := lab.Load{Status: t.status, Connections: clients, Limit: changes, PIDs: t.pids}
	if l.Address, l.Request, err = lab.NewRequest(t.url, t.body, t.header); err != nil {
		return nil, err
	}
	if at := bytes.Index(l.Request, []byte(blank)); at >= 0 {
		l.Vary = func(q lab.Request, n uint64) { copy(q[at:], t.number(t.sent+n)) }
	}
	if r, err = l.Run(); err == nil && r.Failed > 0 {
		err = errors.New(r.FirstError)
	}
	t.sent += uint64(changes)
	return r, err
}

// number returns what takes the place of blank in change n.
func (t *target) number(n uint64) string {
	if t.names > 0 {
		n %= t.names
	}
	return fmt.Sprintf("%0*d", len(blank), n)
}
