package statuscmd

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/callers"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/redact"
)

// maxLines limits each list of an explanation, so that it fits one screen.
const maxLines = 5

func judgeCallers(ctx context.Context, d *doctor) error {
	var nodes []kms.NodeStatus
	for _, m := range d.members {
		nodes = append(nodes, kms.NodeStatus{Member: m})
	}
	findings, gaps, err := callers.List(cli.ResolverOf(ctx, d.client), nodes)
	d.Report.Findings = append(d.Report.Findings, findings...)
	if err == nil && len(gaps) > 0 {
		d.Report.Skip("some failing callers", strings.TrimSuffix(strings.Join(gaps, " "), "."))
	}
	return err
}

// ExplainCaller prints why the calls of an identity fail. The name may also be a request ID.
func ExplainCaller(ctx context.Context, a *cli.App, name string) error {
	if cli.HasShare(name) { // The name would be written to the audit log.
		return cli.UsageErrorf("the argument of --caller is a key share, not a name")
	}
	if redact.Tokens(name) != name {
		return cli.UsageErrorf("the argument of --caller is a token, not a name: use its access key ID or accessor")
	}
	e, err := callers.Explain(a.Resolver(ctx), name)
	if err != nil {
		return err
	}
	return a.Print(e, func(w io.Writer) { printExplanation(w, e) })
}

func printExplanation(w io.Writer, e *callers.Explanation) {
	cli.Pairs(w, "CALLER", e.Caller, "STATE", e.Summary)
	cli.NonZeroPairs(w, "LAST SUCCESS", formatCall(e.LastSuccess), "FIRST FAILURE", formatCall(e.FirstFailure))
	var calls []string
	for _, c := range e.LastCalls {
		calls = append(calls, formatCall(c))
	}
	printList(w, "LAST CALL", calls)

	cli.NonZeroPairs(w, "CAUSE", e.Cause)
	printList(w, "DIFFERENCES", e.Differences)
	printList(w, "SAME ADDRESS", e.Connections)
	var changes []string
	for _, c := range e.Changes {
		line := fmt.Sprintf("%s %s %s by %s", c.Time.Format(time.RFC3339), c.Event, c.Subject, c.By)
		if c.When != "" {
			line += " (" + c.When + ")"
		}
		changes = append(changes, line)
	}
	printList(w, "CHANGES", changes)
	printList(w, "ALSO FAILED", e.OtherFailures)

	if e.Advice != "" {
		fmt.Fprintf(w, "\n%s\n", e.Advice)
	}
	for _, gap := range e.NotChecked {
		fmt.Fprintf(w, "? not checked: %s\n", gap)
	}
}

func formatCall(c *callers.Call) string {
	if c == nil {
		return ""
	}
	return fmt.Sprintf("%s %s from %s (%s API, %s)", c.Time.Format(time.RFC3339), c.Operation, c.Source, c.API, c.Node)
}

// printList prints a name with several values.
func printList(w io.Writer, name string, values []string) {
	for i, value := range values {
		if i == maxLines {
			fmt.Fprintf(w, "\tand %d more; -o json shows all\n", len(values)-i)
			return
		}
		fmt.Fprintf(w, "%s\t%s\n", name, cli.Cell(value))
		name = ""
	}
}
