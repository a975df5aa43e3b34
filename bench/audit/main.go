// Command audit measures how much the audit trail adds to the cost of an encrypt request. It covers each durability
// setting, one and two sinks, and the compression of rotated files.
//
// It starts a one-node 'lockstep dev' cluster for each audit configuration. A baseline cluster writes its records to
// /dev/null, but still renders, chains and delivers them. A separate bench/load process then loads the clusters one
// after another for several rounds. The order rotates, so that drift in the machine's speed affects all clusters
// equally. The main result is the server's CPU time per request and its difference from the baseline; latencies are
// reported too.
//
//	go run ./bench/audit
//	go run ./bench/audit -rounds 7 -duration 3s
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

const body = `{"plaintext":"AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=","encryption_context":{"purpose":"bench"}}`

// variant is one audit configuration to measure.
type variant struct {
	name     string
	env      []string // environment of the node
	twoFiles bool     // add a second file sink, and require both sinks to accept each record

	cluster *lab.Cluster
	url     string
	rounds  []lab.Result
}

func variants() []*variant {
	// With this maximum size, the audit file is rotated about every ten seconds under load.
	fsync, rotated := "LOCKSTEP_AUDIT_DURABILITY=fsync", "LOCKSTEP_AUDIT_MAX_SIZE=33554432"
	return []*variant{
		{name: "nowhere", env: []string{"LOCKSTEP_AUDIT_FILE=/dev/null"}},
		{name: "write"},
		{name: "fsync", env: []string{fsync}},
		{name: "write, two files", twoFiles: true},
		{name: "fsync, two files", env: []string{fsync}, twoFiles: true},
		{name: "rotated, plain", env: []string{rotated, "LOCKSTEP_AUDIT_COMPRESS=false"}},
		{name: "compressed", env: []string{rotated}},
	}
}

func main() {
	rounds := flag.Int("rounds", 5, "measured rounds")
	connections := flag.Int("connections", 16, "keep-alive connections")
	warmUp := flag.Duration("warm-up", time.Second, "load before each measurement")
	duration := flag.Duration("duration", 3*time.Second, "each measurement")
	basePort := flag.Int("base-port", 28400, "API port of the first cluster; each has one 10 above the last")
	compression := flag.Bool("compression", false, "measure only what it costs that rotated files are compressed")
	flag.Parse()
	args := []string{"-basic", "-connections", strconv.Itoa(*connections), "-warm-up", warmUp.String(), "-duration", duration.String(), "-body", body}
	fmt.Printf("%s, %d connections, %d rounds of %v after %v warm-up\n\n", lab.Environment(), *connections, *rounds, *duration, *warmUp)
	lab.Main("audit", "", func(ctx context.Context, dir string) error {
		return run(ctx, dir, *rounds, *basePort, *compression, args)
	})
}

// run builds the programs, starts them, measures and prints the results. It stops everything that it started before it
// returns.
func run(ctx context.Context, dir string, rounds, basePort int, compression bool, args []string) error {
	if rounds < 1 {
		return errors.New("-rounds must be at least 1")
	}
	if err := launch.Build(ctx, dir, "bench/load", "cmd/lockstep"); err != nil {
		return err
	}
	fsync, err := lab.MeasureFsync(dir, 200)
	if err != nil {
		return err
	}
	fmt.Printf("fsync of this disk: %v\n\n", fsync)
	all := variants()
	if compression {
		all = all[len(all)-2:]
	}
	for i, w := range all {
		if err := w.start(ctx, dir, basePort+10*i); err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
		defer w.cluster.Close()
	}
	for round := range rounds {
		for i := range all {
			w := all[(round+i)%len(all)]
			r, err := w.load(ctx, dir, args)
			if err != nil {
				return fmt.Errorf("round %d, %s: %w", round+1, w.name, err)
			}
			w.rounds = append(w.rounds, r)
			fmt.Printf("round %d  %s\n", round+1, formatRow(w.name, r))
		}
	}
	fmt.Println()
	for _, w := range all {
		fmt.Println("median  ", formatRow(w.name, medians(w.rounds)))
	}
	fmt.Println()
	for _, w := range all[1:] {
		more := make([]float64, rounds)
		for i, r := range w.rounds {
			more[i] = r.CPU - all[0].rounds[i].CPU
		}
		fmt.Printf("%-17s %+5.1f us CPU a request over %s (rounds %+.1f to %+.1f)\n", w.name, lab.Median(more), all[0].name, slices.Min(more), slices.Max(more))
	}
	return nil
}

// start starts the variant's cluster and creates a key in it.
func (w *variant) start(ctx context.Context, dir string, port int) (err error) {
	home := filepath.Join(dir, strconv.Itoa(port))
	if err := os.Mkdir(home, 0o700); err != nil {
		return err
	}
	if err := os.Link(filepath.Join(dir, "lockstep"), filepath.Join(home, "lockstep")); err != nil {
		return err
	}
	env := w.env
	if w.twoFiles {
		env = append(env, "LOCKSTEP_AUDIT_SINKS=file:"+filepath.Join(home, "second.jsonl"), "LOCKSTEP_AUDIT_REQUIRE=2")
	}
	if w.cluster, err = lab.StartDev(ctx, lab.DevOptions{Dir: home, BasePort: port, Nodes: 1}); err != nil {
		return err
	}
	node := w.cluster.Nodes[0]
	key, err := w.cluster.CreateKey(ctx, node)
	if err != nil {
		return err
	}
	w.url = node.URL + "/v1/keys/" + key + "/encrypt"
	return w.cluster.RestartWithSettings(ctx, env...)
}

// load runs bench/load against the variant's node.
func (w *variant) load(ctx context.Context, dir string, args []string) (r lab.Result, err error) {
	root, node := w.cluster.Root(), w.cluster.Nodes[0]
	cmd := exec.CommandContext(ctx, filepath.Join(dir, "load"), append([]string{"-url", w.url, "-pid", strconv.Itoa(node.PID)}, args...)...)
	cmd.Env = append(os.Environ(), "LOCKSTEP_ACCESS_KEY_ID="+root.ID, "LOCKSTEP_SECRET_ACCESS_KEY="+root.Secret)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return r, fmt.Errorf("load: %w: %s", err, out)
	}
	if err := json.Unmarshal(out, &r); err != nil {
		return r, err
	}
	if r.Requests == 0 || r.CPU <= 0 {
		return r, errors.New("nothing was measured")
	}
	return r, nil
}

func formatRow(name string, r lab.Result) string {
	return fmt.Sprintf("%-17s %6.1f us CPU/request  %7.0f requests/s  p50 %7.0f us  p99 %7.0f us", name, r.CPU, r.PerSecond, r.P50, r.P99)
}

func medians(rounds []lab.Result) lab.Result {
	of := func(field func(lab.Result) float64) float64 {
		values := make([]float64, len(rounds))
		for i, r := range rounds {
			values[i] = field(r)
		}
		return lab.Median(values)
	}
	return lab.Result{
		PerSecond: of(func(r lab.Result) float64 { return r.PerSecond }),
		P50:       of(func(r lab.Result) float64 { return r.P50 }),
		P99:       of(func(r lab.Result) float64 { return r.P99 }),
		CPU:       of(func(r lab.Result) float64 { return r.CPU }),
	}
}
