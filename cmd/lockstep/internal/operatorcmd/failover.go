package operatorcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/keyshares"
	"github.com/lockstep-kms/lockstep/internal/dial"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// failoverCommand is one run of 'operator site failover'.
type failoverCommand struct {
	keyshares.Collector
	site       string
	drill, yes bool
}

const siteFailoverHelp = `Promotes the nodes of the surviving SITE to voters. The command requires the threshold
number of key shares and the address of a node at SITE. It works without a leader and without credentials. No node is
stopped or sealed.

First make sure that the other site is down. If that site is running but disconnected, it keeps serving and changing
its own copy of the data until the network recovers. The command refuses to fail over if any reachable node still has
a leader.

After the failover, the cluster lacks any changes that had not been replicated to SITE, including revocations. The
command shows the time range of the changes that may be missing. Nodes that do not participate
in the failover are reported as "left behind". Keep their data directories, so that you can recover the missing
changes later with 'lockstep operator site rejoin SITE --unseal'.`

func (a commands) siteFailover(help string) *cobra.Command {
	f := &failoverCommand{}
	f.Collector = keyshares.Collector{App: a.App, Yes: &f.yes}
	cmd := &cobra.Command{
		Use: "failover SITE [SHARE...]", Short: "Fail over to a site when the voters are lost",
		Args: cli.Between(1, 33, "SITE"),
		Long: help + `

--drill checks the shares and shows what would happen, even on a healthy cluster.`,
		Example: "  lockstep operator site failover b --drill\n  lockstep operator site failover b --unseal",
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.site = args[0]; cli.HasShare(f.site) {
				return cli.UsageErrorf("SITE must come before the shares: specify the site to fail over to")
			}
			return f.run(cmd.Context(), args[1:])
		},
	}
	cmd.Flags().BoolVar(&f.drill, "drill", false, "check the shares and show what would happen; change nothing")
	cmd.Flags().BoolVar(&f.yes, "yes", false, "do not ask for confirmation")
	f.AddUnsealFlag(f.AddFlags(cli.Calls(cmd, "FailoverSite", "Health")))
	cmd.Long = strings.Replace(cmd.Long, keyshares.AtAnyNode, "at the same\nnode", 1)
	return cmd
}

func (f *failoverCommand) run(ctx context.Context, shares []string) error {
	survivor, err := f.findSurvivor(ctx)
	if err != nil {
		return err
	}
	c := survivor.client
	q := ceremony.FailoverRequest{Site: f.site, Drill: true}
	if q.KeyShares, err = f.readThreshold(ctx, c, shares); err != nil {
		return err
	}
	if f.CanAsk() {
		fmt.Fprintln(f.Progress(), "Checking whether any node has a leader...")
	}
	plan, err := c.FailoverSite(ctx, q)
	if err != nil {
		return err
	}
	if plan.Refusal == "" {
		plan.Refusal = f.leaderInSight(ctx, plan)
	}
	if f.drill {
		return f.Print(plan, func(w io.Writer) { f.printDrill(w, plan) })
	}
	if plan.Refusal != "" {
		return errors.New(plan.Refusal)
	}
	if err := f.confirm(ctx, plan); err != nil {
		return err
	}
	q.Drill, q.Survivors = false, plan.Survivors
	done, err := c.FailoverSite(ctx, q)
	if responseLost(err) {
		return fmt.Errorf("the failover may have begun, and repeating the command is safe: %w", err)
	} else if err != nil {
		return err
	}
	if f.Unseal(ctx, survivor.addr, q.KeyShares) {
		done.Sealed = nil
	}
	return f.Print(done, func(w io.Writer) { f.printDone(w, done) })
}

// probedNode is a node that has responded to a health check.
type probedNode struct {
	*wire.HealthAnswer
	addr   string
	client *client.Client
}

// probe returns the nodes that respond, the furthest first. It asks all at once, because a lost site may hang.
func (f *failoverCommand) probe(ctx context.Context, addrs []string) ([]probedNode, error) {
	ctx, cancel := dial.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	nodes, errs := make([]probedNode, len(addrs)), make([]error, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		nodes[i].addr = addr
		if nodes[i].client, errs[i] = f.ConnectTo([]string{addr}); errs[i] == nil {
			wg.Go(func() { nodes[i].HealthAnswer, errs[i] = nodes[i].client.Health(ctx) })
		}
	}
	wg.Wait()
	nodes = slices.DeleteFunc(nodes, func(n probedNode) bool { return n.HealthAnswer == nil })
	slices.SortFunc(nodes, func(a, b probedNode) int {
		return cmp.Or(cmp.Compare(b.Epoch, a.Epoch), cmp.Compare(b.AppliedIndex, a.AppliedIndex),
			cmp.Compare(b.Members, a.Members), // A node that has lost its whole state knows no members, nor the shares.
			strings.Compare(a.Name, b.Name))
	})
	if len(nodes) == 0 {
		return nil, fmt.Errorf("no node responds; give the address of a node of %s with --addr: %w",
			sitename.Or(f.site, "the cluster"), errors.Join(errs...))
	}
	return nodes, nil
}

// findSurvivor prefers a sound node of the site. Any other node can still say why a failover is not possible.
func (f *failoverCommand) findSurvivor(ctx context.Context) (*probedNode, error) {
	nodes, err := f.probe(ctx, f.Addrs())
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(nodes, func(n probedNode) bool {
		return n.Site == sitename.Stored(f.site) && n.Initialized &&
			!slices.Contains([]string{"quarantined", "disk", "stopping", string(kms.CodeAuditBlocked)}, n.Reason)
	})
	return &nodes[max(i, 0)], nil
}

// leaderInSight returns a refusal if this machine reaches a node that has a leader, although the survivors reach none.
// If nodes that would be left behind respond without a leader, it gives them the time for an election.
func (f *failoverCommand) leaderInSight(ctx context.Context, plan *ceremony.FailoverAnswer) string {
	const electionTime = 4 * time.Second
	addrs := slices.Compact(slices.Sorted(slices.Values(slices.Concat(f.Addrs(), plan.LeftBehindAddrs))))
	for began := time.Now(); ; {
		nodes, _ := f.probe(ctx, addrs) // If no node responds, the failover itself fails.
		mayElect := false
		for _, n := range nodes {
			// Nodes that were started empty may have formed a cluster without keys, which is no rival.
			if n.LeaderName != "" && n.Initialized {
				return fmt.Sprintf("this machine can reach %s, whose leader is %s, so the other nodes are up. If %s "+
					"is only cut off from those nodes, wait for the network to recover, or stop the other nodes first",
					n.Name, n.LeaderName, sitename.Or(f.site, plan.From))
			}
			mayElect = mayElect || slices.Contains(plan.LeftBehind, n.Name)
		}
		if !mayElect || time.Since(began) > electionTime || !tick.Wait(ctx, 200*time.Millisecond) {
			return ""
		}
	}
}

// unfitShare lists the errors after which a holder may type another share.
var unfitShare = []kms.Code{kms.CodeInvalidShare, kms.CodeShareOtherCluster, kms.CodeShareSuperseded,
	kms.CodeShareWrong}

// readThreshold returns the key shares, or the ticket that stands for them.
func (f *failoverCommand) readThreshold(ctx context.Context, c *client.Client, args []string) (
	[]kms.SensitiveString, error) {
	q := ceremony.CollectRequest{Ceremony: ceremony.KindFailover, Site: f.site, Drill: f.drill}
	if !f.CanAsk() || f.Collect || len(args) > 0 {
		return f.Shares(ctx, c, args, q, func() (int, error) { return 0, nil })
	}
	f.SayRecipients(ctx, c)
	// The node checks each share as it is typed. It also tells the threshold only then, if it has heard no leader since
	// its start.
	var all []kms.SensitiveString
	for need := 1; len(all) < need; {
		if len(all) > 0 {
			fmt.Fprintf(f.Err, "%d of %d. ", len(all)+1, need)
		}
		given, err := keyshares.Read(f.App, nil)
		if err != nil {
			return nil, err
		}
		q.KeyShares, q.Preview = given, true
		switch seen, err := c.CollectKeyShares(ctx, q); {
		case slices.Contains(unfitShare, kms.CodeOf(err)):
			fmt.Fprintln(f.Err, cli.OneLine(err))
		case err != nil:
			return nil, err
		default:
			given = slices.DeleteFunc(given, func(s kms.SensitiveString) bool { return slices.Contains(all, s) })
			if all, need = append(all, given...), seen.Threshold; len(given) == 0 {
				fmt.Fprintln(f.Err, "That share was already submitted.")
			}
		}
	}
	return all, nil
}

func (f *failoverCommand) confirm(ctx context.Context, plan *ceremony.FailoverAnswer) error {
	if f.yes {
		return nil
	}
	if err := f.Print(plan, func(w io.Writer) { printFailover(w, plan) }); err != nil {
		return err
	}
	if !f.CanAsk() {
		return errors.New("nothing was changed: make sure that the nodes left behind are down, and add --yes")
	}
	word := cmp.Or(sitename.Stored(f.site), "failover")
	typed, err := f.Ask("\nMake sure that the nodes left behind are down.\nType " + word + " to take over: ")
	// A slip must not send the holders for their shares again.
	for err == nil && !slices.Contains([]string{word, "cancel", "no"}, typed) {
		typed, err = f.Ask("Type " + word + " to take over, or cancel: ")
	}
	if err != nil || typed != word {
		return errors.New("nothing was changed")
	}
	if refusal := f.leaderInSight(ctx, plan); refusal != "" { // The other site may have come back during the question.
		return errors.New(refusal)
	}
	return nil
}

func printFailover(w io.Writer, a *ceremony.FailoverAnswer) {
	cli.NonZeroPairs(w, "SITE", sitename.Stored(a.Site))
	cli.Pairs(w, "SURVIVORS", strings.Join(a.Survivors, ", "), "VOTERS", strings.Join(a.Voters, ", "),
		"LEFT BEHIND", cmp.Or(strings.Join(a.LeftBehind, ", "), "no node"),
		"FURTHEST LOG", fmt.Sprintf("%s, up to index %d", a.From, a.LastIndex))
	missing := "changes after " + a.CompleteAt.Format(time.RFC3339) + ", revocations included"
	if a.HeardIndex > a.LastIndex {
		missing += fmt.Sprintf("; the cluster had reached at least index %d", a.HeardIndex)
	}
	cli.Row(w, "MAY BE MISSING", missing)
	cli.NonZeroPairs(w, "SEALED", strings.Join(a.Sealed, ", "))
	for _, warning := range a.Warnings {
		cli.Row(w, "WARNING", cli.Advice(w, warning))
	}
}

func (f *failoverCommand) printDrill(w io.Writer, a *ceremony.FailoverAnswer) {
	printFailover(w, a)
	if a.Refusal != "" {
		cli.Row(w, "REFUSED NOW", cli.Advice(w, a.Refusal))
	}
	fmt.Fprint(w, "\nThis was a drill: the shares are valid, and nothing was changed.\n")
	if a.Refusal != "" {
		return
	}
	command, flag := "failover", "--unseal"
	if f.site != sitename.None {
		command = "site failover " + f.site
	}
	if f.Collect {
		flag = "--collect"
	}
	fmt.Fprintf(w, "If the nodes left behind are down, fail over with:\n  lockstep operator %s %s\n", command, flag)
}

func (f *failoverCommand) printDone(w io.Writer, a *ceremony.FailoverAnswer) {
	next := []string{"repeat the revocations that may be missing"}
	rejoin := status.RejoinAdvice("SITE")
	if a.Site == sitename.None {
		fmt.Fprint(w, "The surviving nodes have taken over.\n\n")
		rejoin = status.RejoinAdvice(a.Site)
	} else {
		fmt.Fprintf(w, "Site %s has taken over.\n\n", a.Site)
		next = append(next, "if acknowledge_sites is 2 and only this site is left, new keys and secrets are refused "+
			"until you run 'lockstep setting put acknowledge_sites 1'")
	}
	printFailover(w, a)
	if len(a.LeftBehind) > 0 {
		next = append(next, "when the nodes left behind return, "+rejoin,
			"if their disks are lost, see the manual (docs/operations/recovery.md, When the nodes do not return)")
	}
	next = append(next, "only after the rejoin, review and release the held deletions: "+
		"'lockstep operator snapshot release --dry-run'")
	if len(a.Sealed) > 0 {
		next = slices.Insert(next, 0, "unseal the nodes: 'lockstep operator unseal --cluster'")
	}
	label := "NEXT"
	for _, step := range next {
		cli.Row(w, label, cli.Advice(w, step))
		label = "THEN"
	}
}
