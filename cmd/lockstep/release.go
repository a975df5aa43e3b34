package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) snapshotRelease() *cobra.Command {
	cmd := &cobra.Command{
		Use: "release", Short: "Resume scheduled rotations and deletions after a restore", Args: cobra.NoArgs,
		Long: `After a restore, scheduled rotations and deletions are paused, because you may have cancelled some since the
backup. Review the keys pending deletion ('lockstep key list'), cancel those deletions again, then run this
command.`,
		Example: "  lockstep operator snapshot release",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			if err := c.ReleaseRestored(cmd.Context()); err != nil {
				return err
			}
			return a.Print(&kms.Empty{}, func(w io.Writer) { fmt.Fprintln(w, "Rotations and deletions are done when they are due.") })
		},
	}
	return cli.Calls(cmd, "ReleaseRestored")
}
