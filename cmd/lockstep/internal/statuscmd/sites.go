package statuscmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/dial"
	"github.com/lockstep-kms/lockstep/kms"
)

// siteHealthTimeout limits how long 'site status' waits for the nodes' health. A lost site may never respond.
const siteHealthTimeout = 3 * time.Second

// SitesCommand returns the 'operator site status' command.
func SitesCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use: "status", Short: "Show the sites and their replication lag", Args: cobra.NoArgs,
		Long: `Shows the nodes, number of voters, replication lag and revocation bound of each site. The revocation
bound is how long a site keeps serving requests while it is disconnected. The output also shows which site is required
for a quorum, and any action that you need to take.

The command also works at a disconnected site, until the site's revocation bound has passed. After that, use
'lockstep status'.`,
		Example: "  lockstep operator site status\n  lockstep operator site status -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			r := new(status.Report)
			if err := fetchHealth(cmd.Context(), a, r); err != nil {
				return err
			}
			if err := fetchSites(cmd.Context(), a, r); cli.IsTransient(err) {
				return fmt.Errorf("no node can list the sites; run 'lockstep doctor' for advice: %w", err)
			} else if err != nil {
				return err
			}
			isCutOff := func(n *status.Reported) bool { return n.Health != nil && n.Health.CutOff }
			if r.Sites.Leader == "" && !slices.ContainsFunc(r.Nodes, isCutOff) { // The leader was lost just now.
				if err := fetchHealth(cmd.Context(), a, r); err != nil {
					return err
				}
			}
			r.JudgeSites(time.Now())
			r.JudgeVoters(nil)
			return a.Print(r.Sites, func(w io.Writer) { printSiteStatus(w, r) })
		},
	}
	return cli.Calls(cmd, "Health", "SealStatus", "ListSites")
}

// fetchHealth sets r.Nodes, without their metrics.
func fetchHealth(ctx context.Context, a *cli.App, r *status.Report) (err error) {
	ctx, cancel := dial.WithTimeout(ctx, siteHealthTimeout)
	defer cancel()
	r.Nodes, err = queryAll(a, func(to *client.Client, addr string) *status.Reported {
		return &status.Reported{Node: queryNode(ctx, a, to, addr)}
	})
	r.MarkLeftBehind()
	return err
}

func printSiteStatus(w io.Writer, r *status.Report) {
	switch {
	case status.HasNamedSites(r.Sites):
	case r.HasSites():
		fmt.Fprintln(w, "A node's site is listed once the node has joined: see 'lockstep operator status'.")
		return
	default:
		fmt.Fprintln(w, "No node has a site. Give each node a site setting, and restart one at a time.")
		return
	}
	PrintSites(w, r.Sites)
	if r.Sites.Leader == "" {
		r.WarnLeaderless()
	}
	for _, f := range r.Findings {
		fmt.Fprintf(w, "\n! %s\n  %s\n", f.Text(), f.Advice())
	}
}

// bestAddrs returns the addresses of the nodes that know most: those that reach a leader, else those that serve, else
// those that respond, else all. It leaves out those that were left behind.
func bestAddrs(r *status.Report) []string {
	var writing, serving, responding, all []string
	for _, n := range r.Nodes {
		switch h := n.Health; {
		case n.LeftBehind:
		case h == nil:
			all = append(all, n.Addr)
		case h.CanWrite:
			writing = append(writing, n.Addr)
		case h.CanServeCrypto:
			serving = append(serving, n.Addr)
		default:
			responding = append(responding, n.Addr)
		}
	}
	for _, addrs := range [][]string{writing, serving, responding} {
		if len(addrs) > 0 {
			return addrs
		}
	}
	return all
}

// fetchSites sets r.Sites.
func fetchSites(ctx context.Context, a *cli.App, r *status.Report) error {
	to, err := a.ConnectTo(bestAddrs(r))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, membersTimeout)
	defer cancel()
	r.Sites, err = to.ListSites(ctx)
	return err
}

// addSites sets r.Sites if the nodes have sites. If the sites cannot be listed, it returns the reason.
func (c *commands) addSites(ctx context.Context, r *status.Report) (hidden string) {
	what := "which nodes were left behind: "
	if r.HasSites() {
		what = "how far each site is behind: "
	}
	switch {
	case !r.ListsSites():
		return ""
	case !c.HasIdentity():
		return what + "this check requires credentials"
	case !slices.ContainsFunc(r.Nodes, func(n *status.Reported) bool {
		return n.Health != nil && !n.LeftBehind && n.Health.CanServeCrypto
	}):
		return what + "no node is serving requests"
	}
	if err := fetchSites(ctx, c.App, r); err != nil {
		return what + cli.OneLine(err)
	}
	return ""
}

// PrintSites prints a table of the sites, and which of them the majority depends on.
func PrintSites(w io.Writer, all *kms.SitesAnswer) {
	cli.Row(w, "SITE", "STATE", "UP", "VOTES", "BEHIND", "BOUND", "NODES")
	for _, s := range all.Sites {
		cli.Row(w, s.Name, status.SiteState(all, s), status.SiteUp(all, s), s.Voters, status.Behind(s),
			status.Span(s.BoundSeconds), cli.JoinWords(status.SiteNodes(s)))
	}
	fmt.Fprintln(w, cli.Cell(status.SiteTolerance(all)))
}

// AppendSites is like PrintSites, for a table that follows other output. It prints nothing if there are no sites.
func AppendSites(w io.Writer, all *kms.SitesAnswer) {
	if status.HasNamedSites(all) {
		fmt.Fprintln(w)
		PrintSites(w, all)
	}
}

// SiteRows returns a function that writes the rows of a table of nodes. The second cell of each row is the node's
// site, which is left out unless hasSites is true.
func SiteRows(w io.Writer, hasSites bool) func(cells ...any) {
	return func(cells ...any) {
		if !hasSites {
			cells = slices.Delete(cells, 1, 2)
		}
		cli.Row(w, cells...)
	}
}

// siteActivity is what 'lockstep top' shows of a site. The fields are those of kms.Site, with counts for the lists.
type siteActivity struct {
	Name          string  `json:"name"`
	Up            int     `json:"up"`
	Critical      bool    `json:"critical"`
	BehindEntries int64   `json:"behind_entries"`
	BehindSeconds float64 `json:"behind_seconds"`
	LeftBehind    int     `json:"left_behind_nodes"`
	Unfenced      int     `json:"unfenced_nodes"`
}

// sitesOf returns the sites in a leader's metrics, and nil for any other node.
func sitesOf(s *status.Sample) (all []siteActivity) {
	s.Each("lockstep_site_members_healthy", func(m *dto.Metric) {
		name := status.Label(m, "site")
		of := func(metric string) float64 {
			if v, ok := s.Value("lockstep_site_"+metric, "site", name); ok {
				return v
			}
			return -1
		}
		all = append(all, siteActivity{Name: name, Up: int(status.Number(m)), Critical: of("critical") == 1,
			BehindEntries: int64(of("behind_entries")), BehindSeconds: of("behind_seconds"),
			LeftBehind: int(of("left_behind_nodes")), Unfenced: int(of("unfenced_nodes"))})
	})
	return all
}

func printSiteActivity(w io.Writer, all []siteActivity) {
	if len(all) == 0 {
		return
	}
	fmt.Fprintln(w)
	cli.Row(w, "SITE", "UP", "BEHIND", "MAJORITY NEEDS IT", "LEFT BEHIND", "MAY SERVE")
	for _, s := range all {
		behind := status.Behind(kms.Site{BehindEntries: s.BehindEntries, BehindSeconds: s.BehindSeconds,
			Away: s.Up == 0})
		cli.Row(w, s.Name, s.Up, behind, s.Critical, s.LeftBehind, s.Unfenced)
	}
}
