// Package statuscmd holds the commands that give an overview of a cluster. 'lockstep status' prints the overview once,
// and 'lockstep top' updates it live.
//
// Both query each address from the command line separately. Health and seal status need no identity, and the metrics
// need the nodes' metrics_token. Unavailable information is left out, and the output says so.
//
// The most important invariant is that an unresponsive node is always shown as such, never as healthy.
package statuscmd

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// commands builds the commands of this package.
type commands struct {
	*cli.App
	token string // value of --metrics-token
	// impatient limits the wait for other nodes once a node reports that it has no leader.
	impatient bool
}

// Commands returns the status and top commands.
func Commands(a *cli.App) []*cobra.Command {
	c := &commands{App: a}
	return []*cobra.Command{c.status(), c.top()}
}

func (c *commands) addFlags(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringVar(&c.token, "metrics-token", "", "the nodes' metrics_token (LOCKSTEP_METRICS_TOKEN)")
	return c.ClientFlags(cmd)
}

// QueryNodes concurrently queries every address from the command line for its health and seal status.
func QueryNodes(ctx context.Context, a *cli.App) ([]status.Node, error) {
	all, err := queryAll(a, func(c *client.Client, addr string) status.Node { return queryNode(ctx, a, c, addr) })
	for i, n := range all {
		all[i].LeftBehind = slices.ContainsFunc(all, func(o status.Node) bool { return o.Health.Supersedes(n.Health) })
	}
	return all, err
}

func queryNode(ctx context.Context, a *cli.App, c *client.Client, addr string) status.Node {
	n := status.Node{Addr: addr}
	health, err := c.Health(ctx)
	if err == nil {
		n.SealStatus, err = c.SealStatus(ctx)
	}
	if err != nil {
		n.Error = cli.OneLine(err)
		if q, err := http.NewRequest(http.MethodGet, addr, nil); err == nil {
			via, _ := http.ProxyFromEnvironment(q)
			n.Proxied = via != nil
		}
		return n
	}
	a.NoteLevels(health.Level)
	n.Health = health
	return n
}

// queryAll calls ask concurrently for every address from the command line, and returns the results in the order of the
// addresses.
func queryAll[T any](a *cli.App, ask func(c *client.Client, addr string) T) ([]T, error) {
	addrs := a.Addrs()
	all := make([]T, len(addrs))
	var wg sync.WaitGroup
	defer wg.Wait()
	for i, addr := range addrs {
		c, err := a.ConnectTo([]string{addr})
		if err != nil {
			return nil, err
		}
		wg.Go(func() { all[i] = ask(c, addr) })
	}
	wg.Wait()
	return all, nil
}

// fetchMetrics fetches and parses the metrics of one address.
func (c *commands) fetchMetrics(ctx context.Context, to *client.Client) (*status.Sample, error) {
	text, err := to.Metrics(ctx, c.FlagOrEnv(c.token, "LOCKSTEP_METRICS_TOKEN", ""))
	if err != nil {
		return nil, err
	}
	return status.Parse(text, time.Now())
}

// formatLag formats how far a node's state lags behind the cluster's. It returns "-" if the node does not know its lag.
func formatLag(h *client.Health) string {
	if h.LagSeconds < 0 {
		return "-"
	}
	return formatSeconds(h.LagSeconds)
}

// PrintNodes prints the status that each node reports.
func PrintNodes(w io.Writer, all []status.Node) {
	cli.Row(w, "ADDRESS", "NAME", "STATE", "LEADS", "CRYPTO", "WRITES", "INDEX", "LAG", "FIPS", "VERSION", "REASON")
	cli.Spare(w, "FIPS", "INDEX", "LAG", "VERSION", "WRITES", "LEADS")
	for _, n := range all {
		h := n.Health
		if h == nil {
			cli.Row(w, n.Addr, "-", n.State(), "-", "-", "-", "-", "-", "-", "-", n.Error)
			continue
		}
		cli.Row(w, n.Addr, h.Name, n.State(), h.Leader, h.CanServeCrypto, h.CanWrite, h.AppliedIndex, formatLag(h),
			h.FIPS, h.Version, h.Reason)
	}
	for _, n := range all {
		if h := n.Health; h != nil && h.Warning != "" {
			fmt.Fprintf(w, "\n%s: %s\n", h.Name, h.Warning)
		}
	}
}
