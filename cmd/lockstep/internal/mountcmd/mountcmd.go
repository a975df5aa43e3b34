// Package mountcmd implements the commands for the mounts of Vault's API.
package mountcmd

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// commands builds the commands of this package.
type commands struct{ *cli.App }

// Command returns the 'lockstep mount' command.
func Command(app *cli.App) *cobra.Command {
	a := commands{app}
	return a.ClientFlags(cli.Group("mount", "Manage the paths of keys and secrets in the Vault API",
		`A mount is a path at which Vault clients find transit keys or KV secrets. The
mount named transit is always available. By default, any other top-level path,
such as jobs, works as a KV mount without being enabled. To add another transit
mount, or a mount whose path contains a slash, run 'lockstep mount enable'.`,
		a.enable(), a.list(), a.describe(), a.tune(), a.disable()))
}

// pathInto returns a function that stores the argument PATH, which Vault's tools show with a slash at its end.
func pathInto(path *string) func([]string) error {
	return func(args []string) error {
		*path = strings.Trim(args[0], "/")
		return nil
	}
}

// withSettings adds the flags of a mount's settings to cmd. It returns a function that stores PATH and the flags that
// were given.
func withSettings(cmd *cobra.Command, s *kms.UpdateMountRequest) func([]string) error {
	flags := cmd.Flags()
	description := flags.String("description", "", "description of the mount")
	keep := flags.Int("max-versions", 0, "KV: versions to keep; 0 uses each secret's own setting")
	cas := flags.Bool("cas-required", false, "KV: refuse writes without check-and-set")
	drop := flags.Bool("drop-oldest", false, "KV: when a secret reaches the limit of 250 versions, destroy its "+
		"oldest version instead of refusing the write")
	version := flags.Int("kv-version", 0, "KV: API version for Vault clients, 1 or 2; new mounts default to 2")
	return func(args []string) error {
		s.KVVersion = given(cmd, "kv-version", version)
		s.Description, s.MaxVersions = given(cmd, "description", description), given(cmd, "max-versions", keep)
		s.CASRequired, s.DropOldest = given(cmd, "cas-required", cas), given(cmd, "drop-oldest", drop)
		return pathInto(&s.Path)(args)
	}
}

func given[T any](cmd *cobra.Command, flag string, value *T) *T {
	if cmd.Flags().Changed(flag) {
		return value
	}
	return nil
}

func (a commands) printMount(w io.Writer, m *kms.MountAnswer) {
	cli.NonZeroPairs(w, "PATH", m.Path, "TYPE", m.Type, "DESCRIPTION", m.Description, "ENABLED", m.EnabledAt)
	if m.Type == kms.MountKV {
		cli.NonZeroPairs(w, "KV VERSION", m.KVVersion)
		cli.Pairs(w, "MAX VERSIONS", m.MaxVersions, "DROP OLDEST", m.DropOldest, "CAS REQUIRED", m.CASRequired)
	}
	if m.KVVersion == 1 && m.MaxVersions == 0 && !m.DropOldest {
		a.Warn("Warning: a secret's 251st write is refused, and clients of KV version 1 cannot destroy old " +
			"versions. To let writes destroy all but the last 10 values, run 'lockstep mount tune " +
			text.ShellWord(m.Path) + " --max-versions 10 --drop-oldest'.")
	}
	for _, warning := range m.Warnings {
		a.Warn("Warning: " + warning)
	}
	if m.VersionsAtRisk > 0 {
		fmt.Fprintf(w, "\nVersions at risk: %d. Each is destroyed by the next write to its secret.\n", m.VersionsAtRisk)
		for _, arn := range m.SecretsAtRisk {
			fmt.Fprintf(w, "  %s\n", arn)
		}
		// Raising the mount's number from 0 would put a limit on the secrets that have none.
		fmt.Fprintln(w, "To keep a secret's versions: 'lockstep secret update NAME --max-versions 250'")
	}
}

func (a commands) enable() *cobra.Command {
	r := &kms.CreateMountRequest{}
	cmd := &cobra.Command{Use: "enable PATH", Short: "Enable a transit or KV mount",
		Long: `Enables a mount at PATH in all regions of your account. PATH is the path that
Vault clients use, such as team/transit. A transit key NAME in the mount has the
Lockstep alias alias/transit:PATH:NAME. A new KV version 1 mount keeps each
secret's last 10 values.

If secrets already exist under PATH/, the new mount must be a KV mount, and
those secrets become part of it. In this case, PATH must be either a top-level
path (such as jobs, not team/jobs) or the path of a mount that was disabled. To
apply --drop-oldest or --kv-version 1 to existing secrets, enable the mount
without these flags and then use 'mount tune'.`,
		Example: "  lockstep mount enable team/transit --type transit\n" +
			"  lockstep mount enable jobs --type kv --max-versions 10"}
	cmd.Flags().StringVar(&r.Type, "type", "", "transit or kv")
	_ = cmd.MarkFlagRequired("type") // The flag exists.
	var s kms.UpdateMountRequest
	settings := withSettings(cmd, &s)
	fill := func(args []string) error {
		err := settings(args)
		r.Path, r.Description, r.MaxVersions = s.Path, s.Description, s.MaxVersions
		r.CASRequired, r.DropOldest = s.CASRequired, s.DropOldest
		r.KVVersion = s.KVVersion
		return err
	}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpCreateMount, (*client.Client).CreateMount), r, fill,
		a.printMount)
}

func (a commands) tune() *cobra.Command {
	r := &kms.UpdateMountRequest{}
	cmd := &cobra.Command{Use: "tune PATH", Short: "Change a mount's settings",
		Long: `Changes the settings that you specify. Never set --max-versions or --drop-oldest
on a mount where a database keeps its keys: the database's files and backups
need the old versions.

If both the mount and a secret set --max-versions, the higher value applies. If
you set the mount's limit to 0, each secret's own limit applies, even if it is
lower than the mount's previous limit. The output shows how many versions would
be destroyed the next time that each secret is written.

Changing --kv-version from 1 to 2 does not expose old values. Values that were
overwritten while the mount used KV version 1 are hidden from clients.`,
		Example: "  lockstep mount tune jobs --max-versions 10"}
	fill := withSettings(cmd, r)
	cmd.MarkFlagsOneRequired("description", "max-versions", "cas-required", "drop-oldest", "kv-version")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpUpdateMount, (*client.Client).UpdateMount), r, fill,
		a.printMount)
}

func (a commands) describe() *cobra.Command {
	r := &kms.MountRequest{}
	cmd := &cobra.Command{Use: "describe PATH", Short: "Show a mount's settings",
		Example: "  lockstep mount describe kv"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpDescribeMount, (*client.Client).DescribeMount), r,
		pathInto(&r.Path), a.printMount)
}

func (a commands) list() *cobra.Command {
	r := &kms.ListMountsRequest{}
	cmd := &cobra.Command{Use: "list", Short: "List the mounts that are enabled or hold data",
		Example: "  lockstep mount list"}
	return cli.ListCommand(a.App, cmd, cli.NewOperation(kms.OpListMounts, (*client.Client).ListMounts), r,
		cli.Page{Limit: &r.Limit, Marker: &r.Marker}, cli.ArgsInto(),
		func(all *kms.ListMountsAnswer) (*[]kms.MountAnswer, *string) { return &all.Mounts, &all.NextMarker },
		func(w io.Writer, mounts []kms.MountAnswer) {
			cli.Row(w, "PATH", "TYPE", "DESCRIPTION")
			for _, m := range mounts {
				cli.Row(w, m.Path, m.Type, m.Description)
			}
		})
}

func (a commands) disable() *cobra.Command {
	r := &kms.MountRequest{}
	cmd := &cobra.Command{Use: "disable PATH", Short: "Disable a mount that holds no keys or secrets",
		Long: `Removes a mount and its settings. The command fails while the mount holds a key
or a secret. However, you can disable a KV version 1 mount that holds only deleted
secrets, and still restore those secrets later with 'secret undelete'.
A mount that works without
being enabled, such as transit, stays available and loses only its settings.`,
		Example: "  lockstep mount disable team/transit"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpDeleteMount, (*client.Client).DeleteMount), r,
		pathInto(&r.Path), cli.PrintSentence(func() string { return r.Path + " is disabled." }))
}
