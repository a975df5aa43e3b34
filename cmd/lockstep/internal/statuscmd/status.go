package statuscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

func (c *commands) status() *cobra.Command {
	cmd := &cobra.Command{
		Use: "status", Short: "Show the cluster's status and any problems", Args: cobra.NoArgs,
		Long: `Shows each node's role, health, lease, lag, audit log, disks, keys and backups, and warns about
problems. The lease is how long a node may still serve without the leader. Health checks need no credentials. To
include the details that come from the nodes' metrics, pass --metrics-token. Development nodes do not require this
token. If you have permission to list the cluster members, the command also shows the sites and warns about members
that are missing from --addr. Operators need no token for notices about disks and certificates.
The exit status is 1 if no node can serve cryptographic requests. For just health and
unseal progress, use 'lockstep operator status'.`,
		Example: "  lockstep status\n  LOCKSTEP_METRICS_TOKEN=... lockstep status -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := c.collectReport(cmd.Context())
			if err != nil {
				return err
			}
			hidden := c.addSites(cmd.Context(), r)
			r.Judge(time.Now())
			members := c.members(cmd.Context(), r)
			r.JudgeUnasked(members)
			r.JudgeVoters(members)
			c.addCollected(cmd.Context(), r, members)
			err = c.Print(r, func(w io.Writer) {
				printReport(w, r)
				if hidden != "" {
					fmt.Fprintf(w, "\n? not checked: %s\n", hidden)
				}
				if members == nil && r.Sites == nil && r.Members == 0 {
					fmt.Fprint(w, "\n"+membersUnknownNote)
				}
			})
			if err != nil {
				return err
			}
			if !r.Serves {
				return errors.New("no node can serve cryptographic requests")
			}
			return nil
		},
	}
	return c.addFlags(cli.Calls(cmd, "Health", "SealStatus", "Metrics", "ReadMembers", "ListSites", "GetClusterStatus"))
}

const membersUnknownNote = `Only these addresses were queried, so other members may be down. List every node
in --addr, or use an identity that may run 'lockstep operator members'.
`

// membersTimeout limits the wait for the member list. It is long because a node without a known leader first searches
// for the leader.
const membersTimeout = 8 * time.Second

// members returns the cluster's members, or nil if they are unavailable. If the user has configured no credentials, it
// sends no request: the request would be refused, and each refusal is recorded in the audit trail.
func (c *commands) members(ctx context.Context, r *status.Report) []kms.Member {
	cfg, err := c.ClientConfig()
	if err != nil || cfg.AccessKeyID == "" && cfg.Session == nil && len(cfg.TLS.Certificates) == 0 {
		return nil
	}
	var unsealed []string
	for _, n := range r.Nodes {
		if h := n.Health; h != nil && !n.LeftBehind && h.Initialized && !h.Sealed && (h.Site == "" || h.CanWrite) {
			unsealed = append(unsealed, n.Addr)
		}
	}
	if len(unsealed) == 0 {
		return nil
	}
	to, err := c.ConnectTo(unsealed)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, membersTimeout)
	defer cancel()
	answer, err := to.Members(ctx)
	if err != nil {
		return nil
	}
	return answer.Members
}

// addCollected adds the notices about disks and certificates, unless the metrics of all members were read.
func (c *commands) addCollected(ctx context.Context, r *status.Report, members []kms.Member) {
	unread := func(n *status.Reported) bool { return n.Health != nil && n.Sample == nil }
	complete := len(members) <= len(r.Nodes) && !slices.ContainsFunc(r.Nodes, unread) && r.MergeAdvice() == ""
	if members == nil || !r.Writes || complete {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, membersTimeout)
	defer cancel()
	if to, err := c.ConnectTo(bestAddrs(r)); err == nil {
		if s, err := to.GetClusterStatus(ctx); err == nil { // Otherwise they stay in r.Unchecked.
			r.JudgeCollected(s)
		}
	}
}

// missesLeader is false for an empty or quarantined node, which has no leader even in a healthy cluster.
func missesLeader(h *wire.HealthAnswer) bool {
	return h != nil && h.Initialized && !status.IsQuarantined(h) && h.Reason != "" && (h.LeaderName == "" || h.CutOff)
}

// collectReport queries every address for its health, seal status and metrics.
func (c *commands) collectReport(ctx context.Context) (*status.Report, error) {
	healthCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	nodes, err := queryAll(c.App, func(to *client.Client, addr string) *status.Reported {
		n := &status.Reported{Node: queryNode(healthCtx, c.App, to, addr)}
		if c.impatient && missesLeader(n.Health) {
			// A machine that is off does not refuse connections, so they would last until --timeout.
			time.AfterFunc(siteHealthTimeout, func() { cancel(context.DeadlineExceeded) })
		}
		if n.Health != nil { // Do not wait a second time for a node that does not respond.
			var err error
			n.Sample, err = c.fetchMetrics(ctx, to)
			if code := kms.CodeOf(err); code == kms.CodeUnauthenticated || code == kms.CodeNotFound {
				n.SampleError = "the metrics need the node's metrics_token (--metrics-token, LOCKSTEP_METRICS_TOKEN)"
			} else if err != nil {
				n.SampleError = cli.OneLine(err)
			}
			n.Metrics = status.Summarize(n.Sample)
		}
		return n
	})
	r := &status.Report{Nodes: nodes, Findings: []status.Finding{}}
	r.MarkLeftBehind()
	return r, err
}

func printReport(w io.Writer, r *status.Report) {
	state := "not serving requests"
	switch {
	case r.Serves && r.Writes:
		state = "serving requests and accepting writes"
	case r.Serves:
		state = "serving requests, but not accepting writes"
	case !slices.ContainsFunc(r.Nodes, func(n *status.Reported) bool { return n.Health != nil }):
		state = "unknown, because no address responds"
	}
	cli.Row(w, "CLUSTER", state)
	cli.Row(w, "LEADER", r.Leader)
	if r.Keys != nil {
		total, parts := 0, []string{}
		for _, s := range slices.Sorted(maps.Keys(r.Keys)) {
			total += r.Keys[s]
			parts = append(parts, fmt.Sprintf("%d %s", r.Keys[s], s))
		}
		cli.Row(w, "KEYS", strings.TrimSuffix(fmt.Sprintf("%d (%s)", total, strings.Join(parts, ", ")), " ()"))
	}
	if r.OldKeys > 0 {
		cli.Row(w, "REKEY", fmt.Sprintf("%s %s still to be re-encrypted", text.Count(r.OldKeys, "record"),
			text.Plural(r.OldKeys, "is", "are")))
	}
	if l := r.Level; l != nil && l.Next != 0 {
		PrintLevelRows(w, l)
	} else if l != nil { // The way back matters only during an upgrade. 'lockstep operator level' always shows it.
		cli.Row(w, "LEVEL", l.Taken)
	}
	cli.Row(w, "BACKUP", formatBackup(r.Backup, r.BackupUnknown(), time.Now()))
	if a := r.Approvals; a != nil {
		cli.Row(w, "APPROVALS", fmt.Sprintf("%d of %d approvers must sign", a.Required, a.Approvers))
	}
	if text := r.Unsealing(); text != "" {
		cli.Row(w, "AUTO-UNSEAL", text)
	}
	fmt.Fprintln(w)
	row := SiteRows(w, r.HasSites())
	row("NODE", "SITE", "ADDRESS", "STATE", "LEADS", "CRYPTO", "WRITES", "LEASE", "LAG", "INDEX", "AUDIT",
		"DISK LASTS", "VERSION")
	cli.Spare(w, "INDEX", "LEADS", "DISK LASTS", "LEASE", "VERSION", "LAG", "AUDIT")
	hidden := false
	for _, n := range r.Nodes {
		h := n.Health
		if h == nil {
			row("-", "-", n.Addr, n.State(), "-", "-", "-", "-", "-", "-", "-", "-", "-")
			continue
		}
		lease, trail, left := "-", "-", "-"
		if t := n.Metrics; t != nil {
			lease, trail, left = formatSeconds(t.LeaseSeconds), t.Audit(), t.DaysLeft()
		} else {
			hidden = true
		}
		if s := n.Collected; s != nil {
			left = cmp.Or(s.DiskLasts, left)
		}
		row(h.Name, h.Site, n.Addr, n.State(), h.Leader, h.CanServeCrypto, h.CanWrite, lease, formatLag(h),
			h.AppliedIndex, trail, left, h.Version)
	}
	AppendSites(w, r.Sites)
	if len(r.Findings) > 0 {
		fmt.Fprintln(w)
		for _, f := range r.Findings {
			fmt.Fprintf(w, "! %s\n", f.Text())
		}
	}
	if advice := r.MergeAdvice(); advice != "" {
		fmt.Fprintf(w, "\n%s\n", strings.Join(cli.Wrap("Lost changes: "+cli.Cell(advice), 80), "\n"))
	}
	for _, gap := range r.GrowthGaps() {
		fmt.Fprintf(w, "\n? not checked: %s\n", gap)
	}
	if hidden {
		fmt.Fprint(w, "\nLeases, audit log, keys and approvals come from the nodes' metrics, which need their "+
			"metrics_token (--metrics-token, LOCKSTEP_METRICS_TOKEN).\n")
	}
}

// formatSeconds uses larger units beyond an hour, which the lease of a site may last.
func formatSeconds(s float64) string {
	if s > time.Hour.Seconds() {
		return status.Span(s)
	}
	return fmt.Sprintf("%.1fs", s)
}
