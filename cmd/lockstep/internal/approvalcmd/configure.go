package approvalcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/keyshares"
	"github.com/lockstep-kms/lockstep/internal/approver"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

const sharesHelp = "\n\nThe command requires as many key shares as it takes to unseal a node. It reads the shares " +
	"from hidden prompts, standard input or arguments."

func (a commands) enable() *cobra.Command {
	cmd := &cobra.Command{Use: "enable --approver NAME=FILE... [SHARE...]", Args: keyshares.Args,
		Short: "Turn approvals on, or replace the approvers",
		Long: `Turns approvals on, so that destroying a key or secret requires signatures from
approvers. If approvals are already on, the command replaces all approvers and
discards the pending requests and signatures.

Some settings destroy data automatically, such as a limit on the number of
versions of a secret, or an expiry date for imported key material. Any such
settings that already exist stay in effect and do not need approval. The command
lists them for you to review before it turns approvals on.

By default, the command waits up to 30 seconds for all nodes at all sites to
apply the change, and then lists any nodes that have not confirmed it.` + sharesHelp,
		Example: `  lockstep approval enable --required 2 --approver ann=ann.pub \
    --approver bob=bob.pub --approver cy=cy.pub`}
	q := &ceremony.EnableApprovalsRequest{}
	files := cmd.Flags().StringArray("approver", nil, "an approver's SSH public key, as `NAME=FILE`; repeatable")
	cmd.Flags().IntVar(&q.Required, "required", 2, "number of approvers who must sign")
	g := a.collector(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if q.Approvers, err = a.readApprovers(*files, args); err != nil {
			return err
		}
		if q.Required < 2 || q.Required > len(q.Approvers) {
			return cli.UsageErrorf("--required must be at least 2, and at most the number of --approver flags")
		}
		c, err := a.Connect()
		if err != nil {
			return err
		}
		if err := a.reviewEnable(cmd.Context(), c, q); err != nil {
			return err
		}
		terms := ceremony.CollectRequest{Ceremony: ceremony.KindEnableApprovals, Approvers: q.Approvers,
			Required: q.Required}
		if q.KeyShares, err = a.shares(cmd, g, c, terms, "turn approvals on"); err != nil {
			return err
		}
		return a.sendEnable(cmd, c, q)
	}
	return g.AddFlags(cli.Calls(a.WriteFlags(cmd), "EnableApprovals", "ListApprovals", "ReadMembers", "SealStatus"))
}

func (a commands) readApprovers(flags, args []string) (all []ceremony.Approver, err error) {
	if slices.ContainsFunc(args, func(arg string) bool { return strings.Contains(arg, "=") }) {
		return nil, cli.UsageErrorf("--approver takes only one value: repeat --approver before each NAME=FILE")
	}
	for _, flag := range flags {
		name, file, _ := strings.Cut(flag, "=")
		if name == "" || file == "" {
			return nil, cli.UsageErrorf("--approver takes NAME=FILE, where FILE is an SSH public key")
		}
		content, err := a.ReadText(file)
		if err != nil {
			return nil, err
		}
		key, err := approver.ParseKey(string(content))
		if err != nil {
			return nil, fmt.Errorf("cannot use %s: %w", file, err)
		}
		all = append(all, ceremony.Approver{Name: name, PublicKey: approver.Format(key)})
	}
	return all, nil
}

// reviewEnable shows what q would do, and binds q to the exceptions that it showed.
func (a commands) reviewEnable(ctx context.Context, c *client.Client, q *ceremony.EnableApprovalsRequest) error {
	now, err := c.ListApprovals(ctx, &ceremony.ListApprovalsRequest{Exceptions: true})
	if err != nil {
		return err
	}
	if now.Exceptions == nil {
		return errors.New("the node did not list the retention limits and expiry dates; try another node")
	}
	q.Agreed = now.Exceptions.Digest
	w := a.review()
	printApprovers(w, q.Approvers, q.Required)
	printExceptions(w, now.Exceptions)
	if now.Enabled {
		fmt.Fprintln(w, "\nThis replaces the current approvers, and discards all requests and signatures.")
	}
	if q.Required == len(q.Approvers) {
		fmt.Fprintln(w, "\nWarning: every approver must sign. If one approver loses their SSH key, nothing\ncan be "+
			"approved until the key share holders replace that key. Consider adding\nan approver.")
	}
	return nil
}

func (a commands) sendEnable(cmd *cobra.Command, c *client.Client, q *ceremony.EnableApprovalsRequest) error {
	opts, meta, err := a.WriteOptions()
	if err != nil {
		return err
	}
	wait := cmd.Flag("wait").Value.String()
	if wait == "" {
		opts = append(opts, client.WaitAll(30*time.Second))
	}
	done := a.PrintIfSlow("Waiting for all nodes.")
	answer, err := c.EnableApprovals(cmd.Context(), q, opts...)
	done()
	if err != nil {
		return err
	}
	if answer.Exceptions == nil || answer.Exceptions.Digest != q.Agreed {
		a.Say("Warning: the retention limits and expiry dates may differ from those that you reviewed. Check them " +
			"with 'lockstep approval list --exceptions'.")
	}
	if wait != "none" {
		a.warnOfLaggingNodes(cmd.Context(), c, meta)
	}
	if wait == "" { // Only a wait that the user asked for fails the command.
		meta.Awaiting = nil
	}
	return a.PrintChanged(answer, meta, func(w io.Writer) { fmt.Fprintln(w, "Approvals are on.") })
}

// warnOfLaggingNodes names the nodes that lack a change. Waiting for all nodes is not enough: it skips those whose
// lease has expired, and a failover can still choose them.
func (a commands) warnOfLaggingNodes(ctx context.Context, c *client.Client, meta *client.Meta) {
	const risk = " This change would be lost in a failover or recovery that uses a node that has not applied it. " +
		"Check that 'lockstep operator members' shows every node as healthy."
	_, position, _ := strings.Cut(meta.Index, ".")
	index, invalid := strconv.ParseUint(position, 10, 64)
	all, err := c.Members(ctx)
	// The leader learns of a healthy node's progress only with its next report.
	isLate := func(m kms.Member) bool { return m.Healthy && m.AppliedIndex < index }
	for tries := 0; tries < 20 && err == nil && slices.ContainsFunc(all.Members, isLate); tries++ {
		time.Sleep(500 * time.Millisecond)
		all, err = c.Members(ctx)
	}
	if err = cmp.Or(err, invalid); err != nil {
		a.Say("Warning: could not check which nodes have the change: " + cli.OneLine(err) + "." + risk)
		return
	}
	lagging := slices.Clone(meta.Awaiting)
	for _, m := range all.Members {
		if m.AppliedIndex < index && !slices.Contains(lagging, m.Name) {
			lagging = append(lagging, m.Name)
		}
	}
	if len(lagging) > 0 {
		a.Say("Warning: not confirmed by " + cli.JoinWords(lagging) + "." + risk)
	}
}

func (a commands) disable() *cobra.Command {
	cmd := &cobra.Command{Use: "disable [SHARE...]", Short: "Turn approvals off", Args: keyshares.Args,
		Long: "Turns approvals off. Deletions that an approver has rejected are cancelled: such a key stays " +
			"disabled, and such a KMIP object is restored. The other scheduled deletions proceed on their dates." +
			sharesHelp,
		Example: "  lockstep approval disable\n  lockstep approval disable --collect"}
	g := a.collector(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := a.Connect()
		if err != nil {
			return err
		}
		a.reviewDisable(cmd.Context(), c)
		terms := ceremony.CollectRequest{Ceremony: ceremony.KindDisableApprovals}
		shares, err := a.shares(cmd, g, c, terms, "turn approvals off")
		if err != nil {
			return err
		}
		return cli.Call(cmd.Context(), a.App, c, (*client.Client).DisableApprovals,
			&ceremony.KeySharesRequest{KeyShares: shares},
			func(w io.Writer, _ *ceremony.ApprovalsAnswer) { fmt.Fprintln(w, approvalsOff) })
	}
	return g.AddFlags(cli.Calls(a.WriteFlags(cmd), "DisableApprovals", "ListApprovals", "SealStatus"))
}

// reviewDisable lists the held deletions. It cannot fail, because the key shares are the emergency override.
func (a commands) reviewDisable(ctx context.Context, c *client.Client) {
	w := a.review()
	all, err := listAll(ctx, c, false)
	if err != nil {
		fmt.Fprintln(w, "Warning: held deletions will proceed unless they were rejected, but could not\nbe listed: "+
			cli.OneLine(err))
		return
	}
	if all.Requests = slices.DeleteFunc(all.Requests, isNotHeld); len(all.Requests) == 0 {
		fmt.Fprintln(w, "No deletions are held for approval.")
		return
	}
	fmt.Fprintln(w, "Rejected deletions will be cancelled. The others will proceed, immediately if\nthey are "+
		"overdue. First cancel any deletions that you do not want.")
	printRequests(w, all)
}

func isNotHeld(p ceremony.PendingApproval) bool { return !p.Held }

func (a commands) collector(cmd *cobra.Command) *keyshares.Collector {
	return &keyshares.Collector{App: a.App, Yes: cmd.Flags().Bool("yes", false, "do not ask for confirmation")}
}

// shares asks for confirmation, and then for the key shares.
func (a commands) shares(cmd *cobra.Command, g *keyshares.Collector, c *client.Client, terms ceremony.CollectRequest,
	action string) ([]kms.SensitiveString, error) {
	if _, _, err := a.WriteOptions(); err != nil {
		return nil, err
	}
	fmt.Fprintln(a.review())
	isPreview := cmd.Flag("preview").Value.String() == "true"
	collectorAsks := g.Collect && a.CanAsk()
	if err := a.confirm(*g.Yes || isPreview || collectorAsks, action); err != nil {
		return nil, err
	}
	return g.Shares(cmd.Context(), c, cmd.Flags().Args(), terms, keyshares.ThresholdFunc(cmd.Context(), c))
}
