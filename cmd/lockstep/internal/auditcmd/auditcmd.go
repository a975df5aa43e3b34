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
	return a.ClientFlags(cli.Group("audit", "Read and verify the audit log",
		"Each node keeps an audit log of cluster events and of the requests that it serves. The records form a "+
			"hash chain.\nEvery minute, the node signs the latest hash in the chain (the head) and stores the signed "+
			"head in the cluster's replicated state.",
		c.search(), c.tail(), c.show(), c.report(), c.checkpoint(), c.verify()))
}
