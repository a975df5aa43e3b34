package operatorcmd

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

const discardNotice = "Discarding the old keyring ends every session and token at once, including stored Vault " +
	"tokens and your own login. Applications must log in again. Access keys stay valid."

// printOldKeys prints what remains of the keys that rekeys have replaced.
func printOldKeys(w io.Writer, s *ceremony.RekeyStatusAnswer) {
	d, o := s.Discard, s.OldKeys
	if o != nil {
		end := "stay until " + o.Until.Format(time.RFC3339)
		if d != nil && d.DroppedAt == nil {
			end = "will be dropped"
		}
		cli.Row(w, "OLD KEYS", fmt.Sprintf("%s; %d of %d records are still to be re-encrypted", end, o.Records, o.Of))
	}
	switch {
	case d == nil:
		return
	case d.Done:
		cli.Row(w, "KEYRING", "discarded on every node, by the rekey of "+d.BeganAt.Format(time.RFC3339))
		cli.Row(w, "NOTE", "the old shares still open older backups and saved states")
	case d.DroppedAt != nil:
		cli.Row(w, "KEYRING", "dropped; each node is rewriting its snapshots and log")
		printAwaitedNodes(w, d)
	}
	if d.Overdue {
		cli.Row(w, "WARNING", cli.Advice(w, status.DiscardOverdue.Text+": "+status.DiscardOverdue.Advice))
	}
}

// printAwaitedNodes names the nodes that may still have the old keyring, and what each needs.
func printAwaitedNodes(w io.Writer, d *ceremony.DiscardStatus) {
	row := func(names []string, why string) {
		if len(names) > 0 {
			cli.Row(w, "WAITING FOR", strings.Join(names, ", ")+" ("+why+")")
		}
	}
	explained := func(name string) bool {
		return slices.Contains(d.LeftBehind, name) || slices.Contains(d.LowOnSpace, name)
	}

	row(slices.DeleteFunc(slices.Clone(d.WaitingFor), explained), "each must be running and unsealed")
	row(d.LowOnSpace, "low on disk space: free some in data_dir")
	row(d.LeftBehind, "left behind: rejoin, or remove if lost for good")
}
