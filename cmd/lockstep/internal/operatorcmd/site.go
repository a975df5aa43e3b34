package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/statuscmd"
	"github.com/lockstep-kms/lockstep/internal/dial"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

const switchoverPollInterval = 250 * time.Millisecond

func (a commands) operatorSite() *cobra.Command {
	return cli.Group("site", "Show the sites, and change which site has the voters",
		`A site is a group of nodes that may fail together, such as a data center. To assign a node to a site, set
'site' in the node's configuration. Use 'switchover' to move the voter roles to another site while the cluster has a
leader. Use 'failover' if the site with the voters is lost.`,
		statuscmd.SitesCommand(a.App), a.siteBound(), a.siteSwitchover(),
		a.siteFailover(siteFailoverHelp), a.siteRejoin(siteRejoinHelp))
}

func (a commands) siteBound() *cobra.Command {
	var r kms.SetSiteBoundRequest
	cmd := &cobra.Command{
		Use: "bound SITE DURATION", Short: "Set how long a disconnected site keeps serving requests",
		Long: `Sets a site's revocation bound to a duration from 1s to 7d. The bound is how long the site's nodes
keep serving cryptographic requests while the site is disconnected. During that time, the nodes still accept keys and
credentials that were revoked after the site was disconnected. Specify 'default' to use the cluster's
revocation_bound setting.

Set the bound before an outage. A site that is already disconnected keeps its previous bound until it reconnects.`,
		Example: "  lockstep operator site bound b 3d\n  lockstep operator site bound b default",
	}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpSetSiteBound, (*client.Client).SetSiteBound), &r,
		func(args []string) error {
			r.Site, r.Bound = args[0], args[1]
			if _, err := kms.ParseSiteBound(r.Bound); err != nil {
				return cli.UsageErrorf("DURATION must be from 1s to 7d (such as 90m or 3d) or the word 'default', "+
					"not %q", r.Bound)
			}
			return nil
		},
		func(w io.Writer, answer *kms.SitesAnswer) {
			s := siteNamed(answer, r.Site)
			fmt.Fprintf(w,
				"If disconnected, site %s keeps serving for %s. A revocation may take that long to apply there.\n",
				r.Site, status.Span(s.BoundSeconds))
			if s.Away {
				fmt.Fprintln(w, "The site is unreachable, and keeps its previous bound until it reconnects.")
			}
		})
}

// siteNamed returns the zero Site if the response lacks the name.
func siteNamed(answer *kms.SitesAnswer, name string) kms.Site {
	if i := slices.IndexFunc(answer.Sites, func(s kms.Site) bool { return s.Name == name }); i >= 0 {
		return answer.Sites[i]
	}
	return kms.Site{}
}

func (a commands) siteSwitchover() *cobra.Command {
	var within time.Duration
	var yes bool
	cmd := &cobra.Command{
		Use: "switchover SITE", Short: "Move the voter and leader roles to a site", Args: cli.Exactly("SITE"),
		Long: `Makes the nodes of SITE the voters, even if they are configured as replicas, and waits until one
of them is the leader. The nodes of all other sites keep serving without a vote. No requests or
writes are lost.

The cluster must have a leader, and the nodes at SITE must be healthy and unsealed. The cluster finishes the switch by
itself, so the command is safe to interrupt and to repeat. To go back, switch over to the former site.

If the number of voters would drop below three, the command asks for confirmation. In scripts, pass --yes.`,
		Example: "  lockstep operator site switchover b",
		RunE: func(cmd *cobra.Command, args []string) error {
			if within <= 0 {
				return cli.UsageErrorf("--within must be positive")
			}
			c, err := a.Connect()
			if err != nil {
				return err
			}
			site := args[0]
			answer, err := a.beginSwitchover(cmd.Context(), c, site, yes)
			switch code := kms.CodeOf(err); {
			case responseLost(err):
				return fmt.Errorf("the switch may have begun, and repeating the command is safe: %w", err)
			case code == kms.CodeNoQuorum, code == kms.CodeCannotConfirm, code == kms.CodeNoLease:
				return fmt.Errorf("a switchover needs a leader; if the site with the voting nodes is lost, see "+
					"'lockstep operator site failover --help': %w", err)
			case err != nil:
				return err
			}
			up := countUp(answer)
			if answer, err = a.awaitSwitchover(cmd.Context(), c, site, answer, within); err != nil {
				return err
			}
			answer = awaitReports(cmd.Context(), c, answer, up)
			return a.Print(answer, func(w io.Writer) {
				fmt.Fprintf(w, "Site %s is the voting site, and %s is the leader.\n\n", site, answer.Leader)
				statuscmd.PrintSites(w, answer)
			})
		},
	}
	cmd.Flags().DurationVar(&within, "within", 5*time.Minute, "stop waiting after this long; the switchover "+
		"continues in the background")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation, even if fewer than three voters would "+
		"remain")
	return cli.Calls(cmd, "SwitchoverSite", "ListSites")
}

// beginSwitchover asks for a confirmation if the cluster wants one.
func (a commands) beginSwitchover(ctx context.Context, c *client.Client, site string, yes bool) (
	*kms.SitesAnswer, error) {
	answer, err := c.SwitchoverSite(ctx, &kms.SwitchoverSiteRequest{Site: site})
	refusal, ok := errors.AsType[*kms.Error](err)
	if !ok || refusal.Reason != kms.ReasonFewVoters {
		return answer, err
	}
	if !yes && !a.CanAsk() {
		return nil, fmt.Errorf("nothing was changed, because this switchover must be confirmed with --yes: %w", err)
	}
	if !yes {
		a.Say(refusal.Message)
		if agreed, err := a.Confirm("", "switch over"); err != nil || !agreed {
			return nil, errors.New("nothing was changed")
		}
	}
	return c.SwitchoverSite(ctx, &kms.SwitchoverSiteRequest{Site: site, Yes: true})
}

// awaitSwitchover polls until the site has the votes and leads. It prints each step that it sees.
func (a commands) awaitSwitchover(ctx context.Context, c *client.Client, site string, seen *kms.SitesAnswer,
	within time.Duration) (*kms.SitesAnswer, error) {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for printed := ""; seen.Switching || !siteNamed(seen, site).Leads; {
		if line := switchoverProgress(seen); line != printed && !a.WantsJSON() {
			fmt.Fprintln(a.Out, cli.Cell(line))
			printed = line
		}
		if !transport.Pause(ctx, switchoverPollInterval) {
			return nil, fmt.Errorf("the switch to site %s is not finished, and continues in the background: watch "+
				"it with 'lockstep operator site status', or repeat the command", site)
		}
		switch next, err := c.ListSites(ctx); {
		case err == nil:
			seen = next
		case ctx.Err() == nil && !cli.IsTransient(err):
			return nil, fmt.Errorf("the switch has begun, but its progress cannot be read: %w", err)
		}
	}
	return seen, nil
}

// awaitReports gives a new leader a moment to hear from as many nodes as were up before.
func awaitReports(ctx context.Context, c *client.Client, seen *kms.SitesAnswer, up int) *kms.SitesAnswer {
	ctx, cancel := dial.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	for countUp(seen) < up && transport.Pause(ctx, switchoverPollInterval) {
		if next, err := c.ListSites(ctx); err == nil {
			seen = next
		}
	}
	return seen
}

func countUp(seen *kms.SitesAnswer) (up int) {
	for _, s := range seen.Sites {
		up += s.Up
	}
	return up
}

func switchoverProgress(seen *kms.SitesAnswer) string {
	var votes []string
	for _, s := range seen.Sites {
		votes = append(votes, fmt.Sprintf("%d at site %s", s.Voters, s.Name))
	}
	leader := "not elected yet"
	if seen.Leader != "" {
		leader = seen.Leader
	}
	return fmt.Sprintf("Voters: %s. The leader is %s.", strings.Join(votes, ", "), leader)
}
