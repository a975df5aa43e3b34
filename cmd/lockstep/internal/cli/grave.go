package cli

import "github.com/spf13/cobra"

const graveKey = "grave"

// Grave marks a command that takes something away, may take key shares, changes the cluster itself, or entrusts it with
// a disk or with another system's keys. It runs only if CheckOneCluster passes. Its subcommands are grave too.
func Grave(cmd *cobra.Command) *cobra.Command { return annotate(cmd, graveKey, "yes") }

// Harmless exempts a subcommand of a grave command.
func Harmless(cmd *cobra.Command) *cobra.Command { return annotate(cmd, graveKey, "no") }

// IsGrave reports what the nearest mark says about a command.
func IsGrave(cmd *cobra.Command) bool {
	for cmd.Annotations[graveKey] == "" && cmd.HasParent() {
		cmd = cmd.Parent()
	}
	return cmd.Annotations[graveKey] == "yes"
}

const removesKey = "removes"

// Removes marks a command that can remove something. If it is grave too, it is never offered for a mistyped one.
func Removes(cmd *cobra.Command) { annotate(cmd, removesKey, "yes") }

func annotate(cmd *cobra.Command, key, value string) *cobra.Command {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[key] = value
	return cmd
}
