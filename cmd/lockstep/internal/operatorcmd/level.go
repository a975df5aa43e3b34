package operatorcmd

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/statuscmd"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) operatorLevel() *cobra.Command {
	cmd := &cobra.Command{
		Use: "level", Short: "Show the upgrade status and the rollback deadline", Args: cobra.NoArgs,
		Long: `Shows the state of an upgrade. The cluster's storage format level is a number that determines which
features are enabled. If a release adds a level, its features stay off until the cluster finalizes the upgrade by
moving to that level. This happens automatically once every node has run the release for a day (the level_soak
setting). Until then, any node can roll back to the previous release. If a release adds no level, there is nothing to
finalize, and you can always roll back.

'lockstep operator level take' finalizes the upgrade now. 'lockstep operator level hold' keeps rollback
possible.`,
		Example: "  lockstep operator level\n  lockstep operator level -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			s, err := c.GetLevel(cmd.Context())
			if err != nil {
				return err
			}
			a.NoteLevels(s)
			return a.Print(s, func(w io.Writer) { statuscmd.PrintLevelRows(w, s) })
		},
	}
	cmd.AddCommand(a.operatorLevelTake(), a.operatorLevelHold())
	return cli.Calls(cmd, "GetLevel")
}

func (a commands) operatorLevelTake() *cobra.Command {
	cmd := &cobra.Command{
		Use: "take", Short: "Finalize the upgrade now, which prevents a rollback", Args: cobra.NoArgs,
		Long: `Finalizes an upgrade by raising the cluster's storage format level to the highest level that all nodes
support. The command works even if you postponed finalization with 'lockstep operator level hold'. The new features
become available immediately, and nodes can no longer roll back to the previous release. The command fails if a node
runs an earlier release or is not responding.`,
		Example: "  lockstep operator level take",
	}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpTakeLevel, cli.NoRequest((*client.Client).TakeLevel)),
		&kms.Empty{}, cli.ArgsInto(), statuscmd.PrintLevelRows)
}

func (a commands) operatorLevelHold() *cobra.Command {
	var r kms.HoldLevelRequest
	cmd := &cobra.Command{
		Use: "hold", Short: "Postpone finalizing an upgrade, so that you can still roll back", Args: cobra.NoArgs,
		Long: `Stops the cluster from automatically finalizing an upgrade (enabling the new release's features), so
that nodes can still roll back to the previous release. The hold lasts until you run this command with --off, or run
'lockstep operator level take'.`,
		Example: "  lockstep operator level hold\n  lockstep operator level hold --off",
	}
	cmd.Flags().BoolVar(&r.Off, "off", false, "let the cluster finalize upgrades automatically again")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpHoldLevel, (*client.Client).HoldLevel), &r, cli.ArgsInto(),
		statuscmd.PrintLevelRows)
}
