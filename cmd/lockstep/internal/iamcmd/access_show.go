package iamcmd

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/allow"
	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// accessReport is the output of 'access show'.
type accessReport struct {
	*kms.AccessAnswer
	*kms.ListAccessAnswer
}

func (a commands) accessShow() *cobra.Command {
	who := &kms.AccessRequest{}
	cmd := &cobra.Command{Use: "show [NAME]", Short: "Show an identity's permissions and credentials",
		Long: `Lists the keys, secrets, KMIP scopes and roles that an identity may use in one
region. The identity's credentials are also listed. Access is "conditional" if a
policy allows it only for some requests, such as those from certain addresses.
Without NAME, the command shows your own access. You need no permission to see
your own access.

` + accessNameHelp,
		Example: "  lockstep access show\n  lockstep access show role/deploy -o json", Args: cli.AtMost("NAME")}
	accessFlags(cmd, who)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if who.Name = optionalArg(args, 0); who.Name == "" && (len(args) > 0 || who.Issuer != "") {
			return cli.UsageErrorf("NAME is missing or empty")
		}
		report, err := a.readAccess(cmd.Context(), who)
		if err != nil {
			return err
		}
		for _, warning := range report.Warnings {
			a.Warn("Warning: " + warning)
		}
		return a.Print(report, report.print)
	}
	return cli.Calls(cmd, kms.OpDescribeAccess.Name, kms.OpListAccess.Name)
}

func (a commands) readAccess(ctx context.Context, who *kms.AccessRequest) (report accessReport, err error) {
	if who.Name != "" {
		if err := a.resolveAccess(ctx, kms.OpDescribeAccess, who); err != nil {
			return report, err
		}
	}
	r := a.Resolver(ctx)
	if report.AccessAnswer, err = names.Call[kms.AccessAnswer](r, kms.OpDescribeAccess, who); err != nil {
		return report, err
	}
	var q kms.ListAccessRequest
	switch {
	case who.Name == "":
	case report.Identity.Deleted:
		report.ListAccessAnswer = &kms.ListAccessAnswer{Resources: []kms.ResourceAccess{},
			NotChecked: []string{"the access of sessions that outlive this deleted identity"}}
		return report, nil
	default:
		q = allow.AccessOf(report.Identity)
	}
	report.ListAccessAnswer, err = allow.ListAccess(r, q, allow.Bound{})
	return report, err
}

func (r accessReport) print(w io.Writer) {
	cli.Row(w, "IDENTITY", accessName(&r.Identity))
	switch {
	case r.Identity.Suspended:
		cli.Pairs(w, "STATUS", "suspended", "SINCE", r.Identity.SuspendedAt)
	case r.Identity.Deleted:
		cli.Row(w, "STATUS", "deleted")
	default:
		cli.Row(w, "STATUS", "active")
	}
	printResources(w, r.Resources)
	printBullets(w, "Not checked:", r.NotChecked)
	describeCredentials(w, r.AccessAnswer)
}

const (
	maxActionsInCell = 4
	headingWidth     = 80
)

// printResources prints one table of direct access, and one for each chain of roles. The condition of a chain
// stands once, above its table.
func printResources(w io.Writer, all []kms.ResourceAccess) {
	if len(all) == 0 {
		fmt.Fprintln(w, "\nNo access was found.")
	}
	byChain := map[string][]kms.ResourceAccess{}
	conditions := map[string]string{}
	for _, r := range all {
		chain := allow.Chain(r.Through)
		byChain[chain] = append(byChain[chain], r)
		if r.Type == "role" {
			conditions[allow.Chain(append(slices.Clip(r.Through), r.Resource))] = r.Condition
		}
	}
	notes := footnotes{}
	cli.Spare(w, "TYPE")
	for _, chain := range slices.Sorted(maps.Keys(byChain)) {
		if fmt.Fprintln(w); chain != "" {
			heading := strings.TrimSpace("By assuming "+chain+" "+conditions[chain]) + ":"
			fmt.Fprintln(w, strings.Join(cli.Wrap(cli.Cell(heading), headingWidth), "\n"))
		}
		cli.Row(w, "TYPE", "RESOURCE", "ACCESS", "ACTIONS")
		for _, r := range byChain[chain] {
			actions := allow.ActionNames(r.Actions)
			if len(r.Actions) > maxActionsInCell {
				actions = notes.refer(fmt.Sprintf("%d actions", len(r.Actions)), actions)
			}
			access := "if assumed"
			if r.Condition == "" || r.Condition != conditions[chain] {
				access = notes.access(r.Access, r.Condition)
			}
			cli.Row(w, r.Type, allow.ResourceName(r), access, actions)
		}
	}
	notes.print(w)
}
