package main

import (
	"testing"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/testutil/manual"
)

// TestGeneratedPage checks the tables of commands in the manual.
func TestGeneratedPage(t *testing.T) {
	var rows [][]string
	for _, cmd := range newRootCommand(cli.SystemStreams()).Commands() {
		rows = append(rows, commandRows(cmd)...)
	}
	text := manual.Table([]string{"command", "purpose", "subcommands"}, rows)
	manual.Check(t, "../../docs/reference/commands.md", "commands", text)

	rows = nil
	for _, removal := range removals {
		rows = append(rows, []string{manual.Code(removal.commands...), removal.note})
	}
	text = manual.Table([]string{"command", "what it keeps, and how to undo it"}, rows)
	manual.Check(t, "../../docs/reference/removing.md", "removals", text)
}

// commandRows returns a row for cmd, followed by a row for each group of commands below it.
func commandRows(cmd *cobra.Command) [][]string {
	if !cmd.IsAvailableCommand() {
		return nil
	}
	var names []string
	var groups [][]string
	for _, child := range cmd.Commands() {
		switch {
		case child.HasAvailableSubCommands():
			groups = append(groups, commandRows(child)...)
		case child.IsAvailableCommand():
			names = append(names, child.Name())
		}
	}
	return append([][]string{{manual.Code(cmd.CommandPath()), cmd.Short, manual.Code(names...)}}, groups...)
}
