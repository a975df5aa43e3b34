// Command restore measures recovery from the loss of every disk. It creates keys in a 'lockstep dev' cluster, saves a
// backup, restarts the nodes with empty data directories, and restores the backup with the commands from the manual. It
// ends when every node has decrypted a ciphertext from before the loss.
//
//	go run ./bench/restore
//	go run ./bench/restore -keys 1000000
package main

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/internal/testutil/launch"
)

func main() {
	keys := flag.Int("keys", 100_000, "keys in the backup")
	basePort := flag.Int("base-port", 28900, "API port of the cluster's first node")
	flag.Parse()
	lab.Main("restore", "", func(ctx context.Context, dir string) error { return run(ctx, dir, *keys, *basePort) })
}

// run builds the programs, starts them, measures and prints the results. It stops everything that it started before it
// returns.
func run(ctx context.Context, dir string, keys, basePort int) error {
	if err := launch.Build(ctx, dir, "cmd/lockstep"); err != nil {
		return err
	}
	c, err := lab.StartDev(ctx, lab.DevOptions{Dir: dir, BasePort: basePort})
	if err != nil {
		return err
	}
	defer c.Close()
	fmt.Printf("%s, %d keys\n", lab.Environment(), keys)
	file := filepath.Join(dir, "lockstep.backup")
	var ciphertext string
	operator := func(args ...string) func() error {
		return func() error { return c.RunCLI(ctx, append([]string{"operator"}, args...)...) }
	}
	for _, step := range []struct {
		name string
		do   func() error
	}{
		{"create the keys", func() error { return c.CreateKeys(ctx, c.Nodes[0], keys-1) }},
		{"encrypt with the last", func() (err error) { ciphertext, err = encrypt(ctx, c); return err }},
		{"snapshot save", operator("snapshot", "save", file)},
		{"snapshot verify", operator("snapshot", "verify", file)},
		{"start empty nodes", func() error { return c.RestartWithEmptyDisks(ctx) }},
		{"snapshot restore", operator("snapshot", "restore", file)},
		{"unseal --cluster", operator("unseal", "--cluster")},
		{"every node decrypts", func() error { return decrypt(ctx, c, ciphertext) }},
	} {
		start := time.Now()
		peak, err := peakMemory(slices.Clone(c.Nodes), step.do)
		if err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		last := maxNodeMemory(c.Nodes)
		fmt.Printf("  %-22s %7.1f s, at most %5d MB and then %5d MB in the largest node\n", step.name,
			time.Since(start).Seconds(), max(peak, last)/1e6, last/1e6)
	}
	info, err := os.Stat(file)
	if err == nil {
		fmt.Printf("  the backup has %d MB\n", info.Size()/1e6)
	}
	return err
}

// peakMemory runs do, and returns the highest maxNodeMemory that it saw meanwhile.
func peakMemory(nodes []lab.Node, do func() error) (peak int64, err error) {
	done := make(chan error, 1)
	go func() { done <- do() }()
	for samples := time.Tick(100 * time.Millisecond); ; {
		select {
		case <-samples:
			peak = max(peak, maxNodeMemory(nodes))
		case err := <-done:
			return peak, err
		}
	}
}

// maxNodeMemory returns the highest resident anonymous memory of any node.
func maxNodeMemory(nodes []lab.Node) (bytes int64) {
	for _, n := range nodes {
		if m, err := lab.MemoryOf(n.PID); err == nil {
			bytes = max(bytes, m.Anonymous)
		}
	}
	return bytes
}

const plaintext = "YmVmb3Jl"

func encrypt(ctx context.Context, c *lab.Cluster) (string, error) {
	key, err := c.CreateKey(ctx, c.Nodes[0])
	if err != nil {
		return "", err
	}
	var answer struct{ Ciphertext string }
	err = c.Call(ctx, http.MethodPost, c.Nodes[0].URL+"/v1/keys/"+key+"/encrypt", `{"plaintext":"`+plaintext+`"}`, &answer)
	return answer.Ciphertext, err
}

func decrypt(ctx context.Context, c *lab.Cluster, ciphertext string) error {
	if err := c.AwaitReady(ctx); err != nil {
		return err
	}
	for _, n := range c.Nodes {
		var answer struct{ Plaintext string }
		if err := c.Call(ctx, http.MethodPost, n.URL+"/v1/decrypt", `{"ciphertext":"`+ciphertext+`"}`, &answer); err != nil {
			return err
		}
		if answer.Plaintext != plaintext {
			return fmt.Errorf("%s decrypts to %q", n.URL, answer.Plaintext)
		}
	}
	return nil
}
