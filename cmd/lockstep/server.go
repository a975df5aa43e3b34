package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockstep-kms/lockstep/server"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/settings"
)

// ballastSize is the size of an allocation that is never touched. It uses no physical memory, but the garbage collector
// counts it, and so lets this much garbage accumulate before it runs. A node with few keys has a live heap of only a
// few MiB. Without the ballast, the collector would run dozens of times a second under load and use a seventh of all
// CPU time. More cores make garbage faster, and each collection stops them all twice, so the size grows with them.
func ballastSize() int64 { return int64(max(4, runtime.GOMAXPROCS(0))) * 8 << 20 }

func newServerCommand() *cobra.Command {
	var path string
	var check, exitWithStdin bool
	cmd := &cobra.Command{
		Use:   "server --config FILE",
		Short: "Run one node",
		Long: `Runs one node until it is interrupted. When interrupted, the node starts failing its health check so
that load balancers move traffic away. It keeps serving for the time set by stop_delay, and then shuts down cleanly. A
second signal skips the wait.

Flags override LOCKSTEP_* environment variables, which override the YAML file. For a list of settings, see
docs/reference/configuration.md. An unknown setting in the file is an error.

--check validates the configuration and certificates without starting the node. On Linux, it checks that the owner of
the data directory can read them. It fails if a voter runs a release that cannot work with this one. For a
development node, it also lists the differences from a production node. You can safely use --check while the node is
running.

On SIGHUP the node reopens its audit file and checks for renewed certificates.`,
		Example: `  lockstep server --config /etc/lockstep/config.yaml
  lockstep server --config /etc/lockstep/config.yaml --check
  LOCKSTEP_LOG_LEVEL=debug lockstep server --config node.yaml --log-format json`,
		Args: cobra.NoArgs,
	}
	flags := cmd.Flags()
	flags.StringVar(&path, "config", "", "YAML file with this node's settings")
	flags.BoolVar(&check, "check", false, "validate the configuration and exit")
	flags.BoolVar(&exitWithStdin, "exit-with-stdin", false, "stop when standard input is closed")
	_ = flags.MarkHidden("exit-with-stdin")
	all := config.Settings()
	for _, s := range all {
		help := s.Help + " (" + s.Env + ")"
		if s.Bool {
			flags.Bool(s.Flag, false, help)
		} else {
			flags.String(s.Flag, "", help)
		}
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		load := func() (config.Node, error) { return config.Load(path, os.LookupEnv, changedFlags(flags, all)) }
		cfg, err := load()
		if err != nil {
			return err
		}
		if check {
			return checkConfig(cmd.Context(), cmd.OutOrStdout(), cfg, path)
		}
		ctx, cancel := context.WithCancel(cmd.Context())
		defer cancel()
		stops := make(chan os.Signal, 2)
		signal.Notify(stops, os.Interrupt, syscall.SIGTERM)
		defer signal.Stop(stops)
		if exitWithStdin {
			go func() {
				_, _ = io.Copy(io.Discard, os.Stdin)
				cancel()
			}()
		}
		hangups := make(chan os.Signal, 1)
		// Register before the node starts, so that an early SIGHUP does not kill it.
		signal.Notify(hangups, syscall.SIGHUP)
		defer signal.Stop(hangups)
		// The ballast counts against the memory limit, so a small limit gets a small ballast.
		ballast := make([]byte, min(ballastSize(), debug.SetMemoryLimit(-1)/16))
		defer runtime.KeepAlive(ballast)
		go paceGarbage(ctx, uint64(len(ballast)))
		for {
			s, err := server.New(cfg, server.TestHooks{Version: version})
			if err != nil {
				return err
			}
			s.WatchConfig(path, load)
			if err := runNode(ctx, s, hangups, stops, cancel); !errors.Is(err, server.ErrRestart) {
				return err
			}
			if ctx.Err() != nil {
				return nil
			}
		}
	}
	return cmd
}

// runNode runs a node until it stops, and passes it the signals meanwhile. The function stop ends ctx.
func runNode(ctx context.Context, s *server.Server, hangups, stops chan os.Signal, stop func()) error {
	running, end := context.WithCancel(context.Background())
	defer end()
	serving, endServing := context.WithCancel(ctx)
	defer endServing()
	go onHangup(serving, hangups, func() { s.ReopenAudit(); s.Renew() })
	go handleStopSignals(running.Done(), stops, stop, s.StopNow)
	return s.Run(ctx)
}

// handleStopSignals calls stop() on the first signal and hurry() on the second. It then stops catching signals, so that
// a third kills the process. Closing the channel ended makes it return early.
func handleStopSignals(ended <-chan struct{}, signals chan os.Signal, stop, hurry func()) {
	for _, then := range []func(){stop, hurry} {
		select {
		case <-signals:
			then()
		case <-ended:
			return
		}
	}
	signal.Stop(signals)
}

// onHangup calls handle for each signal until ctx ends.
func onHangup(ctx context.Context, hangups <-chan os.Signal, handle func()) {
	for {
		select {
		case <-hangups:
			handle()
		case <-ctx.Done():
			return
		}
	}
}

func changedFlags(flags *pflag.FlagSet, all []settings.Setting) map[string]string {
	given := map[string]string{}
	for _, s := range all {
		if f := flags.Lookup(s.Flag); f.Changed {
			given[s.Flag] = f.Value.String()
		}
	}
	return given
}

func checkConfig(ctx context.Context, out io.Writer, cfg config.Node, path string) error {
	denied, accessChecked, err := server.CheckAccess(cfg, path)
	if err != nil {
		return err
	}
	warnings, err := server.Check(cfg)
	if err != nil {
		return err
	}
	if err := server.CheckVoters(ctx, cfg); err != nil {
		return err
	}

	fmt.Fprintf(out, "%s: the configuration is valid\n", cfg.Name)
	for _, text := range append(warnings, denied...) {
		fmt.Fprintf(out, "warning: %s\n", text)
	}
	if cfg.Dev {
		fmt.Fprintln(out, "development node: the API uses plain HTTP, on loopback only, and serves metrics without a\n"+
			"token. 'lockstep dev' stores the key shares in a file next to the data.")
		fmt.Fprintln(out, "Auditing, leases, authorization and mutual TLS between nodes work as in production.")
	}
	if cfg.AllowUnlockedMemory {
		fmt.Fprintln(out, "warning: allow_unlocked_memory is set; key memory may be swapped to disk")
	}
	fmt.Fprintln(out, "not checked: the stored data, ports, whether audit sinks accept records,")
	fmt.Fprintln(out, "and whether keys exist in a region that the regions setting omits")
	if !accessChecked {
		fmt.Fprintln(out, "not checked: whether the node's user can read its files")
	}
	return nil
}
