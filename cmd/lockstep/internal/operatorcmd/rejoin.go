package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/backupcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/keyshares"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/transport"
)

const siteRejoinHelp = `Brings back the nodes of SITE after a failover to another site. First start those nodes with
their old data directories. Keys and secrets that exist only on those nodes are copied to the cluster. Access that was
revoked on those nodes is also revoked in the cluster, and you can undo each of these revocations. The nodes then join
as non-voters.`

func (a commands) siteRejoin(help string) *cobra.Command {
	var r ceremony.RejoinSiteRequest
	g := &keyshares.Collector{App: a.App, Yes: &r.Yes}
	cmd := &cobra.Command{
		Use: "rejoin SITE [SHARE...]", Short: "Bring back a site after a failover to another site",
		Args: cli.AtLeast("SITE"),
		Long: help + `

The command also applies the other changes that were made on the returning nodes. However, a change that grants
access, destroys data or causes a conflict is only recorded for your review, as an "open item". --yes does not accept
open items: see 'lockstep operator open-item --help'. Open items do not change the exit status.

The command reads the threshold number of key shares and lists the changes. Use the shares
that were valid on the returning nodes. You can safely interrupt the command and run it again. The exit status is 1 if
any node has not yet joined or still has unmerged data. Unmerged data of a node with an older log is only an open item.

Each returning node keeps a copy of its data from before the rejoin (its "saved state"). The copy is deleted 30 days
after you merge it, or 30 days after you abandon it with --give-up. Keys that exist only in an abandoned copy are
then lost permanently.`,
		Example: `  lockstep operator site rejoin a --dry-run
  lockstep operator site rejoin a --unseal --yes < shares.txt`,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			ctx := cmd.Context()
			// A share in place of the site must not be sent in a path.
			if r.Site = args[0]; r.Site != sitename.None && !transport.ValidName(r.Site) {
				return cli.UsageErrorf("the first argument must be the name of the site to rejoin")
			}
			q := ceremony.CollectRequest{Ceremony: ceremony.KindRejoin, Site: r.Site, GiveUp: r.GiveUp, Drill: r.DryRun}
			r.KeyShares, err = g.Shares(ctx, c, args[1:], q, func() (int, error) {
				ask := &ceremony.RejoinSiteRequest{Site: r.Site, GiveUp: r.GiveUp, DryRun: true}
				asked, err := c.RejoinSite(ctx, ask, client.NoTimeout())
				if kms.CodeOf(err) == kms.CodeSealed {
					return 0, errors.New("the nodes at these addresses are sealed. Send the command to the nodes " +
						"that took over in the failover. You do not need to unseal the nodes that are rejoining")
				}
				if err != nil {
					return 0, err
				}
				return asked.Threshold, nil
			})
			if err != nil {
				return err
			}
			var meta client.Meta
			answer, err := a.rejoin(ctx, c, &r, &meta)
			if err != nil {
				return err
			}
			unsealed := answer.Done && g.Unseal(ctx, meta.Addr, r.KeyShares)
			advice := backupcmd.OpenItemAdvice(answer.Merges...)
			if err := a.Print(answer, func(w io.Writer) { printRejoin(w, answer, advice, unsealed) }); err != nil {
				return err
			}
			return checkRejoined(&r, answer)
		},
	}
	f := cmd.Flags()
	f.BoolVar(&r.DryRun, "dry-run", false, "list what would change, and change nothing")
	f.BoolVar(&r.Yes, "yes", false, "do not ask for confirmation")
	f.StringSliceVar(&r.GiveUp, "give-up", nil, "abandon any data on this `NODE` that cannot be merged; repeatable")
	return g.AddUnsealFlag(g.AddFlags(cli.Calls(cmd, "RejoinSite")))
}

// rejoin asks for the rejoin, and again once the user has agreed to its changes.
func (a commands) rejoin(ctx context.Context, c *client.Client, r *ceremony.RejoinSiteRequest, meta *client.Meta) (
	*ceremony.RejoinSiteAnswer, error) {
	for {
		done := a.PrintIfSlow("Waiting for the returning nodes. If interrupted, run the command again.")
		answer, err := c.RejoinSite(ctx, r, client.NoTimeout(), client.WithMeta(meta))
		done()
		if responseLost(err) && !r.DryRun {
			return nil, fmt.Errorf("the rejoin may have begun, and repeating the command is safe: %w", err)
		}
		if err != nil || answer.Done || r.DryRun || !a.CanAsk() {
			return answer, err
		}
		agreed, err := a.ConfirmChanges(func(w io.Writer) { printRejoinChanges(w, answer) }, "", "continue")
		if err != nil {
			return nil, err
		}
		if !agreed {
			return nil, errors.New("nothing was changed")
		}
		r.Agreed = answer.List
	}
}

func checkRejoined(r *ceremony.RejoinSiteRequest, answer *ceremony.RejoinSiteAnswer) error {
	var names []string
	for _, d := range answer.Unfinished {
		names = append(names, d.Name)
	}
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	switch {
	case !answer.Done && !r.DryRun:
		return errors.New("nothing was changed: add --yes to confirm these changes")
	case len(names) > 0:
		return fmt.Errorf("the rejoin is not complete: see the details listed for %s", strings.Join(names, ", "))
	}
	return nil
}

func printRejoinChanges(w io.Writer, answer *ceremony.RejoinSiteAnswer) {
	added, joined, givenUp := "WOULD ADD", "WOULD BE MEMBERS", "WOULD GIVE UP WHAT IS NOT MERGED OF"
	if answer.Done {
		added, joined, givenUp = "ADDED", "MEMBERS AGAIN", "GIVEN UP"
	}
	for _, m := range answer.Merges {
		if !m.At.IsZero() { // Otherwise no state could be read.
			fmt.Fprintf(w, "The state left behind%s is from %s.\n", sitename.At(answer.Site), m.At.Format(time.RFC3339))
		}
		if len(m.Added)+len(m.Repeated) == 0 {
			fmt.Fprint(w, "Nothing is added or revoked in this run. To list revocations from earlier runs:\n  "+
				"lockstep audit search --event RepeatRevocation -o json\n")
		}
		if m.Unreadable > 0 {
			fmt.Fprintf(w, "%s of that state cannot be decrypted.\n", text.Count(m.Unreadable, "record"))
		}
		left := atOldSite(m.Left)
		m.Added = atOldSite(m.Added)
		m.Left = nil
		backupcmd.PrintMergeDifferences(w, &m, added)
		backupcmd.ListDifferences(w, "NOT MERGED", left, m.OthersLeft)
	}
	if len(answer.Merges) == 0 {
		fmt.Fprintf(w, "Nothing is merged from %s now.\n", sitename.Or(answer.Site, "the nodes left behind"))
	}
	for _, list := range []struct {
		heading string
		names   []string
	}{{givenUp, answer.GivenUp}, {joined, answer.Joined}} {
		if len(list.names) > 0 {
			fmt.Fprintf(w, "\n%s\n  %s\n", list.heading, cli.Cell(strings.Join(list.names, ", ")))
		}
	}
	backupcmd.ListDifferences(w, "NOT FINISHED", answer.Unfinished, 0)
}

// atOldSite rewords the texts of a merge, which call its source a backup.
func atOldSite(all []ceremony.Difference) []ceremony.Difference {
	words := strings.NewReplacer("in the backup", "in the old state", "the backup", "the old state")
	all = slices.Clone(all)
	for i := range all {
		all[i].How = words.Replace(all[i].How)
	}
	return all
}

func printRejoin(w io.Writer, answer *ceremony.RejoinSiteAnswer, advice string, unsealed bool) {
	printRejoinChanges(w, answer)
	if !answer.Done {
		fmt.Fprint(w, "\nNothing was changed.\n")
		return
	}
	fmt.Fprint(w, advice)
	for _, name := range answer.GivenUp {
		if !slices.Contains(answer.Joined, name) {
			fmt.Fprintf(w, "\nStart %[1]s with an empty data directory. If its machine is gone, run:\n"+
				"  lockstep operator remove %[1]s\n", cli.Cell(name))
		}
	}
	if len(answer.Joined) > 0 && !unsealed {
		fmt.Fprint(w, "\nTo unseal the sealed nodes:\n  lockstep operator unseal --cluster\n")
	}
	if len(answer.Joined) > 0 && answer.Site != sitename.None {
		fmt.Fprintf(w, "\nTo make the rejoined nodes the voters:\n  lockstep operator site switchover %s\n",
			answer.Site)
	}
}
