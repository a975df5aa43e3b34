package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// harmless lists the last words of commands that remove nothing. Any other command counts as destructive, so a new
// command must be added here or to removals.
var harmless = strings.Fields(`
	list-suspended resume
	bind bound identity kill man recipient setup switchover
	activate add add-client-id add-user allow assume-role attach attached auto-unseal aws ca cancel-deletion
	checkpoint close connect create deactivate decapsulate decrypt derive-shared-secret describe disable disconnect
	doctor enable encapsulate encrypt entities explain find fsck generate-data-key generate-data-key-pair
	generate-mac get get-session-token groups health hold import import-material import-parameters inspect key-file
	kubernetes last-usage last-used level lint list list-retirable locked-keys members merge node open operator
	policy promote prove public-key random re-encrypt rekey replicate report restart rotate save seal search server
	set-default show sign simulate status tag tail top transfer-leader undelete unseal update-primary-region vault
	credentials login run use verify verify-mac version who-can whoami
`)

// despiteTheirNames are the commands that remove something although their last word is harmless elsewhere.
var despiteTheirNames = []string{"volume rotate", "key tags add", "account alias create", "account disable"}

// onlyAdding are the commands that remove nothing although their last word does elsewhere.
var onlyAdding = []string{"kmip client renew", "kmip restore", "migrate kmip"}

func TestEveryDestructiveCommandSaysHowToUndoIt(t *testing.T) {
	root := newRootCommand(cli.SystemStreams())
	var listed []string
	for _, removal := range removals {
		listed = append(listed, removal.commands...)
		for _, name := range removal.commands {
			cmd, _, err := root.Find(strings.Fields(name))
			if err != nil || !strings.Contains(cmd.Long, strings.ReplaceAll(removal.note, "`", "'")) {
				t.Errorf("%q is no command, or its help lacks its note", name)
			}
		}
	}
	visitRunnable(root, func(cmd *cobra.Command) {
		name := strings.TrimPrefix(cmd.CommandPath(), "lockstep ")
		removes := !slices.Contains(harmless, cmd.Name()) || slices.Contains(despiteTheirNames, name)
		if removes && !slices.Contains(listed, name) && !slices.Contains(onlyAdding, name) {
			t.Errorf("removals lacks %q: say what it asks and keeps, and how to undo it", name)
		}
	})
}
