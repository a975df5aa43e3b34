// Package dev starts a cluster of real servers on this machine, and initializes and unseals it.
//
// The child processes exit when the parent ends, for whatever reason. The env file exists only while the cluster is
// ready. A dev node differs from a production node in only two ways: it serves plain HTTP on loopback, and its key
// shares are stored in a file.
package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
	"github.com/lockstep-kms/lockstep/internal/nonblock"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

const defaultPort = 8200 // API port of the first node

// options are the flags of 'lockstep dev'.
type options struct {
	nodes     int // number of voters, until runDev adds the replicas to it
	replicas  int
	sites     int
	basePort  int
	dataDir   string
	envFile   string
	accountID string
	regions   []string
	kmip      bool
	vault     bool
	// vaultOptional is set if --vault was not given. The cluster then does without ports that it cannot have.
	vaultOptional bool
}

// Command returns 'lockstep dev'.
func Command() *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Start a cluster on this machine, initialized and unsealed",
		Long: `Starts real 'lockstep server' processes on loopback, initializes and unseals them, prints example
commands, and runs until it is interrupted. Auditing, leases, authorization and mutual TLS between nodes work as
in production. Unlike in production, the API uses plain HTTP on loopback, and the key shares are stored in a
file next to the data.

To change the nodes' backup, key_store, limits, log or raft settings, set environment variables such as
LOCKSTEP_LOG_LEVEL.

The Vault API is also served if its ports are free. Use --vault to make the
command fail if those ports are in use, or --vault=false to disable the Vault
API.

The --sites flag simulates a cluster that spans several locations, called sites
and named a, b, c and so on. With two sites, site "a" has the voting nodes and
site "b" has the same number of non-voting replicas. With three or more sites,
the voters are spread over all sites. If you use --sites, the file that
--env-file writes also sets LOCKSTEP_SITE_A_ADDR, LOCKSTEP_SITE_A_PIDS and so
on.

To keep the cluster's data, specify a folder with --data. Running the command
again with the same folder restarts and unseals that cluster.`,
		Example: `  lockstep dev
  lockstep dev --data ./devdata --env-file ./devdata/env
  lockstep dev --sites 2
  lockstep dev restart 0`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.resolveLayout(cmd.Flags().Changed); err != nil {
				return err
			}
			o.vaultOptional = !cmd.Flags().Changed("vault")
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
			defer stop()
			out := nonblock.New(cmd.OutOrStdout(), nil) // The cluster keeps running even if nobody reads its output.
			defer out.Close()
			return runDev(ctx, o, out)
		},
	}
	f := cmd.Flags()
	f.IntVar(&o.nodes, "nodes", 3, "number of nodes, 1 to 7")
	f.IntVar(&o.replicas, "replicas", 0, "number of additional non-voting nodes, up to 50")
	f.IntVar(&o.sites, "sites", 0, "number of sites to spread the nodes over")
	f.StringVar(&o.dataDir, "data", "", "folder for persistent data (default: a temporary folder)")
	f.StringVar(&o.envFile, "env-file", "", "write addresses, access key and shares to this file (mode 0600) when the cluster is ready")
	f.StringVar(&o.accountID, "account-id", "000000000000", "12-digit ID of the operator account")
	f.StringSliceVar(&o.regions, "regions", []string{"us-east-1"}, "regions to serve; the first is the default")
	f.BoolVar(&o.vault, "vault", true, "serve the Vault HTTP API on each node's API port plus 200")
	f.BoolVar(&o.kmip, "kmip", false, "serve KMIP on each node's API port plus 300")
	cmd.PersistentFlags().IntVar(&o.basePort, "base-port", defaultPort,
		"API port of the first node; its peer port is this port plus 100")

	cmd.AddCommand(unsealCommand(&o),
		nodesCommand(&o, "kill", "Kill node N (0-based) of the running dev cluster, and keep its data"),
		nodesCommand(&o, "restart", "Start node N (0-based) of the running dev cluster again and unseal it"))
	return cmd
}

func (o *options) check() error {
	switch all := o.nodes + o.replicas; {
	case o.nodes < 1 || o.nodes > 7:
		return cli.UsageErrorf("--nodes must be between 1 and 7")
	case o.replicas < 0 || o.replicas > 50:
		return cli.UsageErrorf("--replicas must be between 0 and 50")
	case o.sites < 0 || o.sites > 7:
		return cli.UsageErrorf("--sites must be between 1 and 7")
	case o.sites > max(o.nodes, 2):
		return cli.UsageErrorf("each of %d sites needs a voter: add --nodes %[1]d", o.sites)
	case o.sites == 2 && o.replicas == 0:
		return cli.UsageErrorf("with --sites 2, site b consists of the replicas: --replicas must be at least 1")
	case o.basePort < 1024 || o.basePort+100+all > 65535:
		return cli.UsageErrorf("--base-port must be between 1024 and %d", 65535-100-all)
	case o.kmip && o.basePort+300+all > 65535:
		return cli.UsageErrorf("with --kmip, --base-port must be between 1024 and %d", 65535-300-all)
	case o.vault && !o.vaultOptional && o.basePort+200+all > 65535:
		return cli.UsageErrorf("with --vault, --base-port must be between 1024 and %d", 65535-200-all)
	}
	return nil
}

// runDev runs a dev cluster from start to shutdown.
func runDev(ctx context.Context, o options, out io.Writer) (err error) {
	if err := o.check(); err != nil {
		return err
	}
	o.nodes += o.replicas
	begin := time.Now()
	d, err := newCluster(o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	if o.envFile != "" {
		// The env file signals readiness, so remove any file left from an earlier run.
		if err := outfile.Remove(o.envFile); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("removing the old env file: %w", err)
		}
	}

	fmt.Fprintf(out, "Starting %s in %s\n", text.Count(o.nodes, "node"), d.dir)
	if d.vaultErr != nil {
		fmt.Fprintf(out, "The Vault API is off: %v.\n", d.vaultErr)
	}
	if err := d.startAll(); err != nil {
		return err
	}
	if err := d.bringUp(ctx, out); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		if d.temporary { // The logs are removed with the directory.
			return err
		}
		return fmt.Errorf("%w (the nodes' logs are in %s)", err, filepath.Join(d.dir, "node-*", "server.log"))
	}
	if err := d.openControl(ctx); err != nil {
		return err
	}
	d.ready.Store(true)
	if err := d.writeEnv(); err != nil {
		return err
	}
	if o.sites > 1 {
		d.printSitesWelcome(ctx, out, time.Since(begin))
	} else {
		d.printWelcome(out, time.Since(begin))
	}
	d.printEvents(ctx, out)
	fmt.Fprintln(out, "\nStopping the nodes.")
	return nil
}

// bringUp initializes the cluster and unseals every node. It skips the initialization if dev.json already has shares.
func (d *cluster) bringUp(parent context.Context, out io.Writer) error {
	ctx, cancel := context.WithTimeout(parent, time.Minute)
	defer cancel()
	if d.secrets.Load() == nil {
		if err := d.initialize(ctx); err != nil {
			return err
		}
	}
	for {
		// The shares go to one node, which relays them to the others, including nodes that were not up yet. If a node
		// stays sealed anyway, the next iteration sends the shares again.
		if n, sealed := d.firstSealed(ctx); sealed {
			err := d.unseal(ctx, n)
			if err != nil && ctx.Err() != nil {
				return err
			}
			if kms.CodeOf(err) == kms.CodeShareSuperseded && ctx != parent {
				if err := d.openControl(parent); err != nil {
					return err
				}
				fmt.Fprintf(out, "The nodes are sealed: %s\n", d.supersededAdvice())
				ctx = parent // Drop the timeout while waiting for the user.
			}
		}
		if d.allReady(ctx) {
			return nil
		}
		if err := d.pause(ctx, 50*time.Millisecond); err != nil {
			if died := d.firstExitError(); died != nil {
				return died
			}
			return fmt.Errorf("the cluster did not become ready: %s", d.notReadyReasons())
		}
	}
}

func (d *cluster) initialize(ctx context.Context) error {
	c := d.client(0)
	for again := false; ; again = true { // Retries set Again, because an earlier response may have been lost.
		threshold, shares := 3, 5
		if d.opts.nodes == 1 {
			threshold, shares = 1, 1
		}
		answer, err := c.Init(ctx, client.InitRequest{Shares: shares, Threshold: threshold, Again: again})
		if err == nil {
			secrets := secrets{Threshold: threshold, AccessKeyID: answer.AccessKeyID, SecretAccessKey: string(answer.SecretAccessKey)}
			for _, share := range answer.Shares {
				secrets.Shares = append(secrets.Shares, string(share))
			}
			return errors.Join(d.saveLayout(), d.saveSecrets(secrets))
		}
		if died := d.firstExitError(); died != nil {
			return died
		}
		if ended := d.pause(ctx, 50*time.Millisecond); ended != nil {
			return fmt.Errorf("the cluster could not be initialized: %w", errors.Join(ended, err))
		}
	}
}

// unseal submits a threshold of shares to node n. It is not an error if the node already has a share from an earlier
// call.
func (d *cluster) unseal(ctx context.Context, n int) error {
	c, s := d.client(n), d.secrets.Load()
	for _, share := range s.Shares[:s.Threshold] {
		_, err := c.Unseal(ctx, client.UnsealRequest{Share: kms.SensitiveString(share), Cluster: d.opts.nodes > 1})
		if err != nil && kms.CodeOf(err) != kms.CodeShareDuplicate {
			return err
		}
	}
	return nil
}

// pause waits for the given time or until ctx ends. It fails immediately if a node has died.
func (d *cluster) pause(ctx context.Context, wait time.Duration) error {
	if err := d.firstExitError(); err != nil {
		return err
	}
	t := time.NewTimer(wait)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.C:
		return nil
	}
}

// selfCommand returns the command with which the user can run this program again.
func selfCommand(executable string) string {
	if strings.Contains(executable, string(filepath.Separator)+"go-build") {
		return "go run ./cmd/lockstep"
	}
	if found, err := exec.LookPath("lockstep"); err == nil {
		onPath, _ := os.Stat(found)
		if self, _ := os.Stat(executable); os.SameFile(onPath, self) {
			return "lockstep"
		}
	}
	if runtime.GOOS == "windows" {
		return "& '" + executable + "'" // quoted for PowerShell, so that any path works
	}
	return executable
}
