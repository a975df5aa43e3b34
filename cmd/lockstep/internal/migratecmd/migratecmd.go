// Package migratecmd implements the commands that move keys from other services into a cluster.
//
// A migration can be interrupted and run again, and it reports everything that it could not copy. The most important
// invariant is that no key or ciphertext at the source is changed or deleted.
package migratecmd

import (
	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/kmipcmd"
)

// commands builds the commands of this package.
type commands struct{ *cli.App }

// Command returns the 'lockstep migrate' command.
func Command(app *cli.App) *cobra.Command {
	a := commands{app}
	cmd := cli.Group("migrate", "Migrate keys from another service",
		`Migrates keys from another service into this cluster, and reports what could not
be migrated. The keys at the source keep working.`, a.aws(), a.vault(), kmipcmd.Migrate(app))
	return a.ClientFlags(cmd)
}
