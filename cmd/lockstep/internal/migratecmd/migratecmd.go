// Package migratecmd has the commands that move keys from other services into a cluster.
//
// It promises that a migration can be interrupted and run again, and that it reports whatever did not come along. The invariant that
// matters most: no key or ciphertext at the source is changed or deleted.
package migratecmd

import (
	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// commands makes the commands of this package.
type commands struct{ *cli.App }

// Command returns 'lockstep migrate'.
func Command(app *cli.App) *cobra.Command {
	a := commands{app}
	cmd := cli.Group("migrate", "Move keys here from another service",
		`Moves keys from another service into this cluster, and reports what could not
come along. The keys at the source keep working.`, a.aws(), a.vault())
	return a.ClientFlags(cmd)
}
