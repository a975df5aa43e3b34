package keyshares

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// AtAnyNode is the part of the help that a command replaces if only one node can collect its shares.
const AtAnyNode = "at any\nnode"

// collectHelp is appended to the help text of every ceremony command.
const collectHelp = `

With --collect, each share holder runs the same command with their own share, ` + AtAnyNode +
	`. The operation runs as soon as enough shares have been submitted.
The person who submits the last share gets the result.`

// Collector obtains the key shares for a ceremony command. By default one person enters all shares. With
// --collect, each holder runs the command and submits one share, and the cluster collects them.
type Collector struct {
	*cli.App
	Collect   bool // the flag --collect
	preview   bool
	unseal    bool
	unlisted  bool  // the cluster refused to list its members; asking again could trigger a back-off
	Yes       *bool // the command's --yes flag; nil if it has none
	hasTicket bool  // whether the cluster has collected enough shares and returned a ticket in their place

	recipients []string // what SayRecipients printed last
}

// AddFlags adds the --collect and --preview flags and their help text to a ceremony command. Call it after cli.Calls,
// because it extends the annotation that cli.Calls sets.
func (g *Collector) AddFlags(cmd *cobra.Command) *cobra.Command {
	cmd.Long += collectHelp
	cmd.Flags().BoolVar(&g.Collect, "collect", false, "submit only your own key share; the operation runs when "+
		"enough holders have submitted their shares")
	cmd.Flags().BoolVar(&g.preview, "preview", false,
		"show what --collect would do; you must enter your share, but it does not count toward the threshold")
	cmd.Annotations[cli.OperationKey] += " CollectKeyShares"
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		g.Collect = g.Collect || g.preview
		if g.Collect && g.unseal {
			return cli.UsageErrorf("--unseal needs all the shares, so it cannot be used with --collect or --preview: " +
				"omit it, and have each holder run 'lockstep operator unseal --cluster' afterwards")
		}
		err := run(cmd, args)
		switch {
		case errors.Is(err, errMoreSharesNeeded):
			return nil
		case err != nil && g.hasTicket && kms.CodeOf(err) != kms.CodeNotFound:
			return fmt.Errorf("%w. The shares are kept for an hour: any holder can run the command again", err)
		}
		return err
	}
	return cmd
}

// errMoreSharesNeeded makes a command exit successfully while its ceremony is still waiting for more shares.
var errMoreSharesNeeded = errors.New("more shares are needed")

// Shares returns the key shares for a ceremony's request. Without --collect, it prompts for all the shares. The
// callback need says how many are required.
//
// With --collect, it submits one share to the cluster. If that share reaches the threshold, the result is a ticket,
// which takes the place of the collected shares in the request. Otherwise it prints the progress and returns
// errMoreSharesNeeded.
func (g *Collector) Shares(ctx context.Context, c *client.Client, args []string, q ceremony.CollectRequest,
	need func() (int, error)) (shares []kms.SensitiveString, err error) {
	if !g.Collect {
		n, err := need()
		if err != nil {
			return nil, err
		}
		g.SayRecipients(ctx, c)
		return ReadEnough(g.App, args, n)
	}
	if _, _, err := g.WriteOptions(); err != nil { // Validate the options before the share is submitted.
		return nil, err
	}
	if q.KeyShares, err = ReadEnough(g.App, args, 1); err != nil {
		return nil, err
	}
	asks := g.CanAsk()
	if asks = asks && (g.Yes == nil || !*g.Yes); asks && !g.preview {
		if q.AgreedTerms, err = g.confirmTerms(ctx, c, q); err != nil {
			return nil, err
		}
	}
	q.Preview = g.preview
	answer, err := c.CollectKeyShares(ctx, q)
	if err != nil {
		return nil, err
	}
	if answer.Ticket == "" {
		if err := g.Print(answer, func(w io.Writer) { g.printProgress(w, answer) }); err != nil {
			return nil, err
		}
		return nil, errMoreSharesNeeded
	}
	if !asks {
		g.showTerms(answer)
	}
	g.hasTicket = true
	return []kms.SensitiveString{answer.Ticket}, nil
}

// ThresholdFunc returns a function that asks the cluster for the threshold of its current key shares.
func ThresholdFunc(ctx context.Context, c *client.Client) func() (int, error) {
	return func() (int, error) {
		now, err := c.ClusterSealStatus(ctx)
		if err != nil {
			return 0, err
		}
		return now.Threshold, nil
	}
}

// confirmTerms shows a share holder the terms of the ceremony, meaning its parameters, and asks for confirmation on the
// terminal. It returns the confirmed terms, or an error if the holder declines.
func (g *Collector) confirmTerms(ctx context.Context, c *client.Client, q ceremony.CollectRequest) (
	[]ceremony.Term, error) {
	q.Preview = true
	answer, err := c.CollectKeyShares(ctx, q)
	if err != nil {
		return nil, err
	}
	g.showTerms(answer)
	agreed, err := g.Confirm("", "submit your share for this operation")
	if err != nil {
		return nil, err
	}
	if !agreed {
		return nil, errors.New("your share was not counted")
	}
	return answer.Terms, nil
}

// showTerms prints a ceremony's parameters and progress. It writes to standard error, because standard output is
// reserved for the ceremony's result.
func (g *Collector) showTerms(answer *ceremony.CollectAnswer) {
	w := tabwriter.NewWriter(g.Err, 0, 0, 2, ' ', 0)
	PrintCollection(w, &answer.Collection)
	if answer.Warning != "" {
		cli.Row(w, "WARNING", cli.Advice(w, answer.Warning))
	}
	_ = w.Flush() // If standard error fails, there is nowhere to report it.
	fmt.Fprintln(g.Err)
}

func (g *Collector) printProgress(w io.Writer, answer *ceremony.CollectAnswer) {
	PrintCollection(w, &answer.Collection)
	if answer.ID != "" {
		cli.Row(w, "COLLECTION ID", answer.ID)
	}
	if answer.Warning != "" {
		cli.Row(w, "WARNING", cli.Advice(w, answer.Warning))
	}
	if g.preview {
		fmt.Fprint(w, "\nThis preview did not count your share toward the threshold.\n")
	} else {
		fmt.Fprint(w, "\nYour share was counted. The other holders must run the same command.\n")
	}
}

// PrintCollection prints a ceremony's terms and progress.
func PrintCollection(w io.Writer, c *ceremony.Collection) {
	cli.Row(w, "CEREMONY", string(c.Ceremony))
	for _, term := range c.Terms {
		cli.Row(w, strings.ToUpper(term.Name), term.Value)
	}
	cli.Row(w, "PROGRESS", fmt.Sprintf("%d of %s", c.Progress, text.Count(c.Threshold, "share")))
	if c.ExpiresAt != nil {
		cli.Pairs(w, "SUBMITTED", "share "+FormatNumbers(c.Submitted), "HELD BY", c.Node, "EXPIRES", *c.ExpiresAt)
	}
}
