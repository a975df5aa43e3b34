package dev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
)

var targetPattern = regexp.MustCompile(`^([0-9]+|[a-g])$`)

// nodesCommand returns a subcommand that asks the running dev cluster to do something to nodes or whole sites.
func nodesCommand(o *options, verb, short string) *cobra.Command {
	return &cobra.Command{
		Use: verb + " N...", Short: short, Args: cli.AtLeast("N"),
		Long: short + ". If the cluster was started with 'lockstep dev --sites', you can specify a site name to " +
			"select all nodes at that site.",
		RunE: func(cmd *cobra.Command, args []string) error {
			for _, arg := range args {
				if !targetPattern.MatchString(arg) {
					return cli.UsageErrorf("%q is not a node number; the first node is 0", arg)
				}
			}
			answer, err := sendControlRequest(cmd.Context(), o.basePort, verb+" "+strings.Join(args, " "))
			if err != nil {
				return err
			}
			fmt.Fprintln(cmd.OutOrStdout(), answer)
			return nil
		},
	}
}

// resolveNodes returns the nodes that a list of numbers and sites names, in order and without duplicates.
func (d *cluster) resolveNodes(targets []string) (all []int, err error) {
	for _, target := range targets {
		switch n, err := strconv.Atoi(target); {
		case err == nil && n >= 0 && n < d.opts.nodes:
			all = append(all, n)
		case err == nil:
			return nil, fmt.Errorf("there is no node %d; the nodes are 0 to %d", n, d.opts.nodes-1)
		case len(d.nodesAt(target)) == 0:
			return nil, fmt.Errorf("there is no site %s; specify a site name or a node from 0 to %d",
				target, d.opts.nodes-1)
		default:
			all = append(all, d.nodesAt(target)...)
		}
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

// kill ends nodes without warning, and returns once their data directories are free.
func (d *cluster) kill(nodes []int) (string, error) {
	var waits []chan struct{}
	var errs []error
	d.mu.Lock()
	for _, i := range nodes {
		if n := d.nodes[i]; n.cmd == nil {
			continue
		} else if err := n.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
			errs = append(errs, err)
		} else {
			waits = append(waits, n.done)
		}
	}
	d.mu.Unlock()
	for _, done := range waits {
		<-done
	}
	return nodeNames(nodes) + text.Plural(len(nodes), " is down", " are down"),
		errors.Join(append(errs, d.writeEnv())...)
}

// restart starts those of the nodes that are down, and unseals them. It starts all before it waits for any, because
// they may need each other for a majority.
func (d *cluster) restart(ctx context.Context, nodes []int) (string, error) {
	if down := slices.DeleteFunc(slices.Clone(nodes), d.isRunning); len(down) > 0 {
		nodes = down // If all of them run, start reports that.
	}
	for _, n := range nodes {
		if err := d.start(n); err != nil {
			return "", err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 45*time.Second)
	defer cancel()
	for _, n := range nodes {
		if err := d.unsealNode(ctx, n); err != nil {
			return "", errors.Join(err, d.writeEnv())
		}
	}
	if err := d.writeEnv(); err != nil {
		return "", err
	}
	behind := d.leftBehind(ctx)
	if slices.ContainsFunc(nodes, func(n int) bool { return slices.Contains(behind, n) }) {
		return d.wayBack(behind), nil
	}
	answer := nodeNames(nodes) + text.Plural(len(nodes), " is", " are") + " up again and unsealed"
	d.printEvent("%s", answer)
	return answer, nil
}
