package auditcmd

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

func (c commands) show() *cobra.Command {
	var complete completeFlag
	cmd := &cobra.Command{
		Use: "show ID", Short: "Show the records of one event or request", Args: cli.Exactly("ID"),
		Long: `Show the complete records for an event ID or a request ID, as JSON. The request
ID appears in the response (X-Request-Id), in error messages and in the nodes'
logs.`,
		Example: "  lockstep audit show 78a89e65-19ac-8d97-8000-000000000005",
		RunE: func(cmd *cobra.Command, args []string) error {
			client, err := c.Connect()
			if err != nil {
				return err
			}
			most := 0
			for _, q := range []kms.LookupEventsRequest{{EventID: args[0], Limit: pageSize}, {RequestID: args[0], Limit: pageSize}} {
				found := kms.LookupEventsAnswer{}
				var coverage *kms.AuditCoverage
				silent, err := eachPage(cmd.Context(), client, q, func(a *kms.LookupEventsAnswer) (bool, error) {
					found.Events = append(found.Events, a.Events...)
					coverage = cmp.Or(coverage, a.Coverage)
					return true, nil
				})
				if err != nil {
					return err
				}
				if most = max(most, silent); len(found.Events) == 0 {
					continue
				}
				if !complete { // A command that fails prints a single line.
					warnSilentNodes(c.Err, silent)
				}
				incomplete := complete.check(searchGaps(coverage, silent)...)
				if found.SilentNodes = silent; c.WantsJSON() {
					return cmp.Or(cli.PrintJSON(c.Out, found), incomplete)
				}
				for _, raw := range found.Events {
					if err := cli.PrintJSON(c.Out, raw); err != nil {
						return err
					}
				}
				return incomplete
			}
			warnSilentNodes(c.Err, most)
			return fmt.Errorf("no record of %s was found, or you do not have permission to see it",
				kms.Printable(args[0]))
		},
	}
	complete.addTo(cmd)
	return cli.Calls(cmd, "LookupEvents")
}
