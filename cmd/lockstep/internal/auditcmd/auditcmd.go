// Package auditcmd implements the audit commands, which read the trail through the cluster and verify its files.
//
// A trail is reported as intact only after everything in it has been checked.
package auditcmd

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// commands builds the commands of this package.
type commands struct {
	*cli.App
	now func() time.Time
}

// Command returns the "audit" command with its subcommands.
func Command(a *cli.App) *cobra.Command {
	c := commands{a, time.Now}
	return a.ClientFlags(cli.Group("audit", "Read and verify the audit trail",
		"Every call and every event of the cluster leaves a record in the audit trail of the node that served it. The records of a node\nform a hash chain, whose head the node signs every minute and leaves in the cluster's replicated state.",
		c.search(), c.tail(), c.show(), c.report(), c.checkpoint(), c.verify()))
}
