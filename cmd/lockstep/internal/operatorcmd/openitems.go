package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/backupcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// openItemBatch keeps a request within its timeout, because each item needs its own commit.
const openItemBatch = 200

type closeMethod = cli.Method[ceremony.OpenItemsRequest, ceremony.OpenItemsAnswer]

func (a commands) operatorOpenItem() *cobra.Command {
	return cli.Group("open-item", "Review changes that were not merged after a failover",
		`After a failover or recovery, the nodes that did not take part may have changes that the cluster lacks. These
changes are merged when the nodes rejoin. A change that is not merged automatically is recorded for your review as an
"open item". The item stays open until you accept it, repeat the change manually, or dismiss it.`,
		a.openItemList(),
		cli.Calls(a.openItemClose("accept", "Apply open items", (*client.Client).AcceptOpenItems,
			`Applies open items that grant access, such as new credentials and permissions. An open item is a change
that was not merged automatically when nodes rejoined after a failover or recovery. Review each item first, because
the person who made the change may no longer be authorized. Some items cannot be accepted, and --all skips them.
Make those changes manually, or dismiss the items.
The LockstepOperator policy does not allow this command.`),
			"AcceptOpenItems", "ListOpenItems"),
		cli.Calls(a.openItemClose("dismiss", "Close open items without applying them",
			(*client.Client).DismissOpenItems,
			`Closes open items without applying them. An open item is a change that was not merged automatically when
nodes rejoined after a failover or recovery. If you dismiss an item that revokes access, that access remains
allowed.`), "DismissOpenItems", "ListOpenItems", "ListSites"))
}

func (a commands) openItemList() *cobra.Command {
	return cli.Calls(&cobra.Command{
		Use: "list", Short: "List changes that a rejoin did not apply, in all accounts", Args: cobra.NoArgs,
		Example: "  lockstep operator open-item list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			q := new(ceremony.ListOpenItemsRequest)
			page := cli.Page{Limit: new(int), Marker: &q.Marker}
			return cli.List(cmd.Context(), a.App, (*client.Client).ListOpenItems, q, page,
				func(p *ceremony.ListOpenItemsAnswer) (*[]ceremony.OpenItem, *string) {
					return &p.Items, &p.NextMarker
				},
				func(w io.Writer, items []ceremony.OpenItem) {
					fmt.Fprintf(w, "The cluster has %s.\n", text.Count(len(items), "open item"))
					if len(items) > 0 {
						backupcmd.ListOpenItems(w, "CHANGED ON THE NODES LEFT BEHIND (THERE), BUT NOT HERE", items)
						fmt.Fprint(w, backupcmd.OpenItemCommands)
					}
				})
		},
	}, "ListOpenItems")
}

func (a commands) openItemClose(verb, short string, method closeMethod, help string) *cobra.Command {
	var all, yes bool
	cmd := &cobra.Command{
		Use: verb + " [ID...]", Short: short, Long: help, Args: cobra.ArbitraryArgs,
		Example: fmt.Sprintf("  %[1]s 5d41402abc4b2a76\n  %[1]s --all", "lockstep operator open-item "+verb),
		RunE: func(cmd *cobra.Command, ids []string) error {
			if all == (len(ids) > 0) {
				return cli.UsageErrorf("specify either --all or IDs from 'lockstep operator open-item list'")
			}
			c, err := a.Connect()
			skipped := 0
			if err == nil && all {
				ids, skipped, err = a.confirmAllItems(cmd.Context(), c, verb, yes)
			}
			if err != nil {
				return err
			}
			done, meta, err := a.closeItems(cmd.Context(), c, method, slices.Compact(slices.Sorted(slices.Values(ids))))
			if err != nil && len(done.Closed) == 0 {
				return err
			}
			if err == nil && len(done.Failed) > 0 {
				err = fmt.Errorf("could not %s %s", verb, text.Count(len(done.Failed), "item"))
			}
			if err == nil && verb == "dismiss" && len(done.Closed) > 0 && a.remarkUnmerged(cmd.Context(), c) != nil {
				a.Warn("Could not check whether any node still has unmerged data: see 'lockstep doctor'.")
			}
			return errors.Join(err, a.PrintChanged(done, meta, func(w io.Writer) {
				for _, item := range done.Closed {
					fmt.Fprintf(w, "- %s\n", cli.Cell(item.ID+" "+item.What+" "+item.Name))
				}
				fmt.Fprintf(w, "%s %sed.\n", text.Count(len(done.Closed), "open item"), verb)
				if skipped > 0 {
					fmt.Fprintf(w, "%d cannot be accepted: see 'lockstep operator open-item list'.\n", skipped)
				}
				for _, item := range done.Failed {
					name := strings.TrimSpace(item.ID + " " + item.What + " " + item.Name)
					fmt.Fprintf(w, "! %s\n  %s\n", cli.Cell(name), cli.Cell(item.How))
				}
			}))
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, verb+" all items, after listing them and asking for confirmation")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return a.WriteFlags(cmd)
}

// remarkUnmerged says how to finish a rejoin once no open item is left. Dismissing an item abandons no node's data.
func (a commands) remarkUnmerged(ctx context.Context, c *client.Client) error {
	open, err := c.ListOpenItems(ctx, &ceremony.ListOpenItemsRequest{})
	if err != nil || len(open.Items) > 0 {
		return err
	}
	all, err := c.ListSites(ctx)
	if err != nil {
		return err
	}
	for _, s := range all.Sites {
		if len(s.Unmerged) == 0 {
			continue
		}
		rejoin := sitename.Rejoin(s.Name) + " --unseal"
		a.Warn("No open item is left, but the old data of " + strings.Join(s.Unmerged, ", ") + " is not " +
			"completely merged. Giving it up loses every key, secret version and revocation that exists only there, " +
			"including those that you dismissed. The saved states are then deleted after 30 days.")
		if len(s.LeftBehind) > 0 {
			a.Warn("The data of " + strings.Join(s.LeftBehind, ", ") + " may never have been read. Unless the " +
				"disks are lost, first start those nodes and run '" + rejoin + "'.")
		}
		a.Warn("To list the unmerged data, and give it up after a confirmation, run '" + rejoin + " --give-up " +
			strings.Join(s.Unmerged, ",") + "'.")
	}
	return nil
}

// confirmAllItems returns the IDs that --all stands for. Consent does not extend to items that are recorded later.
func (a commands) confirmAllItems(ctx context.Context, c *client.Client, verb string, yes bool) (
	ids []string, skipped int, _ error) {
	var items []ceremony.OpenItem
	q := new(ceremony.ListOpenItemsRequest)
	next := func(page *ceremony.ListOpenItemsAnswer) string { return page.NextMarker }
	for page, err := range cli.Pages(ctx, c, (*client.Client).ListOpenItems, q, &q.Marker, next) {
		if err != nil {
			return nil, 0, err
		}
		for _, item := range page.Items {
			if item.Acceptable || verb == "dismiss" {
				items = append(items, item)
				ids = append(ids, item.ID)
			} else {
				skipped++
			}
		}
	}
	if yes || len(ids) == 0 {
		return ids, skipped, nil
	}
	action := verb + " " + text.Count(len(ids), "item")
	preview := func(w io.Writer) { backupcmd.ListOpenItems(w, "WOULD "+strings.ToUpper(verb), items) }
	agreed, err := a.ConfirmChanges(preview, "", action)
	if !a.CanAsk() {
		err = a.Print(&ceremony.ListOpenItemsAnswer{Items: items}, preview)
	}
	if err == nil && !agreed {
		err = errors.New("nothing was changed: add --yes to " + action)
	}
	return ids, skipped, err
}

// closeItems sends the IDs in batches. An item may depend on one in a later batch, so failures are retried while there
// is progress. It returns what was done even with an error, and the Meta of the last change.
func (a commands) closeItems(ctx context.Context, c *client.Client, method closeMethod, ids []string) (
	done *ceremony.OpenItemsAnswer, last *client.Meta, err error) {
	done = &ceremony.OpenItemsAnswer{Closed: []ceremony.OpenItem{}}
	last = &client.Meta{}
	for {
		done.Failed = []ceremony.OpenItem{}
		for batch := range slices.Chunk(ids, openItemBatch) {
			opts, meta, err := a.WriteOptions()
			if err != nil {
				return done, last, err
			}
			answer, err := method(c, ctx, &ceremony.OpenItemsRequest{IDs: batch}, opts...)
			if err != nil {
				return done, last, err
			}
			if len(answer.Closed) > 0 {
				last = meta
			}
			done.Closed = append(done.Closed, answer.Closed...)
			done.Failed = append(done.Failed, answer.Failed...)
		}
		if len(ids) <= openItemBatch || len(done.Failed) >= len(ids) {
			return done, last, nil
		}
		ids = nil
		for _, item := range done.Failed {
			ids = append(ids, item.ID)
		}
	}
}
