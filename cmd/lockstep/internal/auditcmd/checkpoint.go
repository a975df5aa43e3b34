package auditcmd

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

func (c commands) checkpoint() *cobra.Command {
	cmd := &cobra.Command{
		Use: "checkpoint", Short: "Show the latest signed head of each node's audit log", Args: cobra.NoArgs,
		Long: `Show the latest signed head of each node's audit log, as stored in the cluster's
replicated state. The head is the latest hash in the log's hash chain.

Store the output of '-o json' out of reach of anyone who can write the audit
files. 'lockstep audit verify' compares the files with the saved output to
detect a truncated or rewritten log.`,
		Example: "  lockstep audit checkpoint\n  lockstep audit checkpoint -o json > checkpoint.json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			call := func(c *client.Client, ctx context.Context, _ *kms.Empty, opts ...client.Option) (*kms.AuditCheckpointAnswer, error) {
				return c.GetAuditCheckpoint(ctx, opts...)
			}
			return cli.Run(cmd.Context(), c.App, call, &kms.Empty{}, func(w io.Writer, answer *kms.AuditCheckpointAnswer) {
				cli.Row(w, "NODE", "RECORDS", "HEAD", "SIGNED")
				for _, a := range answer.Anchors {
					if a.Removed {
						a.Node += " (removed)"
					}
					cli.Row(w, a.Node, a.Seq, a.Hash, a.Time)
				}
				for _, a := range answer.Former {
					cli.Row(w, a.Node+" (replaced)", a.Seq, a.Hash, a.Time)
				}
			})
		},
	}
	return cli.Calls(cmd, "GetAuditCheckpoint")
}
