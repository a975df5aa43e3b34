package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// harmless lists the last words of commands that remove nothing. Any other command counts as destructive, so a new
// command must be added here or to the page.
var harmless = strings.Fields(`
	bind bound identity kill man recipient setup switchover
	activate add add-client-id add-user allow assume-role attach attached auto-unseal aws ca cancel-deletion
	checkpoint close connect create deactivate decapsulate decrypt derive-shared-secret describe disable disconnect
	doctor enable encapsulate encrypt entities explain find fsck generate-data-key generate-data-key-pair
	generate-mac get get-session-token groups health hold import import-material import-parameters inspect key-file
	kubernetes last-usage last-used level lint list list-retirable locked-keys members merge node open operator
	policy promote prove public-key random re-encrypt rekey replicate report restart rotate save seal search server
	set-default show sign simulate status tag tail top transfer-leader undelete unseal update-primary-region vault
	credentials login use verify verify-mac version who-can whoami
`)

// despiteTheirNames are the commands that remove something although their last word is harmless elsewhere.
var despiteTheirNames = []string{"volume rotate", "key tags add", "account alias create", "account disable"}

func TestEveryDestructiveCommandIsInTheManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/operations/removing.md")
	if err != nil {
		t.Fatal(err)
	}
	// The commands of a row are in its first cell, or in the second one where the first has none.
	var listed []string
	for line := range strings.Lines(string(page)) {
		if cells := strings.Split(line, "|"); len(cells) > 3 {
			cell := cells[1]
			if !strings.Contains(cell, "`") {
				cell = cells[2]
			}
			listed = append(listed, strings.Split(cell, "`")...)
		}
	}
	visitRunnable(newRootCommand(cli.SystemStreams()), func(cmd *cobra.Command) {
		name := strings.TrimPrefix(cmd.CommandPath(), "lockstep ")
		removes := !slices.Contains(harmless, cmd.Name()) || slices.Contains(despiteTheirNames, name)
		if removes && !slices.Contains(listed, name) {
			t.Errorf("docs/operations/removing.md lacks %q: say what it asks and keeps, and how to undo it", name)
		}
	})
}
