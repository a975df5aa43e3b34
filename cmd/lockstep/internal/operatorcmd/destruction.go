package operatorcmd

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

const notTracked = `Not tracked: manual backups, disk images, removed nodes, the file system's free
blocks, backups that a bucket keeps by soft delete, secret versions, and
imported material that was deleted without its key.`

func (a commands) operatorDestruction() *cobra.Command {
	status := &cobra.Command{
		Use: "status [KEY]", Short: "Show which nodes may still have encrypted material of deleted keys",
		Args: cli.AtMost("KEY"),
		Long: `A deleted key is gone from every node's memory, but its encrypted material remains in the Raft log and
in older snapshots and backups. Anyone with one of these copies and a threshold of key shares can decrypt the
material. Replacing the key shares (a rekey) does not protect older backups, because the old shares can still decrypt
those backups. This command shows whether each node has copies from before the deletion, and when those copies will be
removed. If a node does not respond, its status is shown as "not known".

KEY is the ID or ARN of a deleted key. Without KEY, the command lists the keys deleted in the last seven days.
For a key that was deleted earlier, specify KEY, and the command finds the deletion in the audit log.

` + notTracked,
		Example: "  lockstep operator destruction status\n  lockstep operator destruction status 1234abcd-12ab-34cd-56ef-1234567890ab",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			r := &ceremony.DestructionStatusRequest{}
			if len(args) > 0 {
				r.KeyID = args[0]
			}
			s, err := c.DestructionStatus(cmd.Context(), r)
			if err != nil {
				return err
			}
			var note string
			defer func() { fmt.Fprint(a.Err, note) }() // It follows the tables, which scripts read. JSON gets none.
			return a.Print(s, func(w io.Writer) {
				note = "\n" + notTracked + "\n"
				if r.KeyID == "" {
					printDeletedKeys(w, s)
					return
				}
				for i := range s.Keys {
					printDeletedKey(w, &s.Keys[i], s.Nodes)
				}
			})
		},
	}
	return cli.Group("destruction", "Track remaining copies of deleted keys",
		"Shows where encrypted copies of deleted keys may remain.", cli.Calls(status, kms.OpDestructionStatus.Name))
}

// printDeletedKeys prints two tables. The first lists the deleted keys, each with the number of nodes that may still
// have its material. The second shows how far back each node's log, snapshots and backups go.
func printDeletedKeys(w io.Writer, s *ceremony.DestructionStatusAnswer) {
	unknown := 0
	for _, n := range s.Nodes {
		if n.Reason != "" {
			unknown++
		}
	}
	if len(s.Keys) == 0 {
		fmt.Fprintln(w, "No key was deleted in the last seven days.")
	} else {
		cli.Row(w, "KEY", "DELETED", "MAY BE LEFT ON")
	}
	for _, k := range s.Keys {
		_, id, _ := strings.Cut(k.ARN, ":key/")
		cli.Row(w, id, k.DeletedAt, describeRemainingCopies(k, unknown))
	}
	if s.Others > 0 {
		fmt.Fprintf(w, "Earlier deletions not shown: %d.\n", s.Others)
	}
	fmt.Fprintln(w)
	cli.Row(w, "NODE", "LOG SINCE", "SNAPSHOTS SINCE", "BACKUPS SINCE")
	for _, n := range s.Nodes {
		if n.Reason != "" {
			cli.Row(w, n.Node, "not known", n.Reason, "")
		} else {
			cli.Row(w, n.Node, n.Log, n.Snapshots, n.Backups)
		}
	}
	for _, n := range s.Nodes {
		for _, p := range n.PreviousStates {
			fmt.Fprintf(w, "\n%s keeps the state from before a restore until %s:\n  %s\n",
				n.Node, p.Until.Format(time.DateOnly), cli.Cell(p.File))
		}
		for _, f := range n.FormerStates {
			fmt.Fprintf(w, "\n%s keeps the state from before it rejoined until %s:\n  %s\n",
				n.Node, formerStateEnd(f), cli.Cell(f.Path))
		}
	}
	if a := s.Ancestor; a != nil {
		until := "30 days after every node is merged or given up"
		if a.Until != nil {
			until = a.Until.Format(time.DateOnly)
		}
		fmt.Fprintf(w, "\nThe cluster keeps metadata from before the failover or recovery of %s\n(%s) until %s.\n"+
			"It contains no destroyed key material or secret value.\n",
			a.Since.Format(time.DateOnly), text.Count(a.Records, "record"), until)
	}
}

func formerStateEnd(f ceremony.FormerState) string {
	if f.Until == nil {
		return "it is merged"
	}
	return f.Until.Format(time.DateOnly)
}

func describeRemainingCopies(k ceremony.DeletedKey, unknown int) string {
	if k.InUse {
		return "all: in use"
	}
	var nodes []string
	for _, l := range k.Left {
		if !slices.Contains(nodes, l.Node) {
			nodes = append(nodes, l.Node)
		}
	}
	text := fmt.Sprintf("%d nodes", len(nodes))
	if len(nodes) == 1 {
		text = "1 node"
	}
	if unknown > 0 {
		text += fmt.Sprintf(", %d not known", unknown)
	}
	return text
}

// printDeletedKey prints one deleted key and, for each node, whether its log, snapshots and backups may still contain
// the key's material. It ends with advice on removing the material from those places.
func printDeletedKey(w io.Writer, k *ceremony.DeletedKey, nodes []ceremony.NodeCopies) {
	keyring := map[ceremony.KeyringState]string{
		ceremony.KeyringPresent:  "still has the internal keys that encrypted this key",
		ceremony.KeyringReplaced: "will drop the internal keys that encrypted this key",
		ceremony.KeyringGone:     "has dropped the internal keys that encrypted this key",
	}[k.Keyring]
	if k.KeyringUntil != nil {
		keyring += " on " + k.KeyringUntil.Format(time.DateOnly)
	}
	cli.Pairs(w, "KEY", k.ARN, "DELETED", k.DeletedAt, "KEYRING", keyring)
	fmt.Fprintln(w)
	cli.Row(w, "NODE", "COPIES", "SINCE", "MATERIAL OF THE KEY")
	var ends []string
	for _, n := range nodes {
		if n.Reason != "" {
			cli.Row(w, n.Node, "", "", "not known: "+n.Reason)
			ends = append(ends, "unknown")
			continue
		}
		for _, c := range []struct {
			kind  ceremony.CopyKind
			since *time.Time
		}{{ceremony.CopyLog, n.Log}, {ceremony.CopySnapshots, n.Snapshots}, {ceremony.CopyBackups, n.Backups}} {
			i := slices.IndexFunc(k.Left, func(l ceremony.LeftCopy) bool { return l.Node == n.Node && l.Copy == c.kind })
			found, end := "none", ""
			if i >= 0 {
				found, end = "may be there", string(c.kind)
				if until := k.Left[i].Until; until != nil {
					found, end = "may be there until "+until.Format(time.DateOnly), "retain"
				}
			}
			if c.since != nil {
				cli.Row(w, n.Node, c.kind, c.since, found)
				ends = append(ends, end)
			}
		}
		for _, p := range n.PreviousStates {
			cli.Row(w, n.Node, "saved state", p.SavedAt, "may be there until "+p.Until.Format(time.DateOnly))
			ends = append(ends, string(ceremony.CopyPreviousState))
		}
		for _, f := range n.FormerStates {
			cli.Row(w, n.Node, "former state", f.Since, "may be there until "+formerStateEnd(f))
			ends = append(ends, string(ceremony.CopyFormerState))
		}
	}
	if k.InUse {
		ends = append(ends, "use")
	}
	ends = append(ends, string(k.Keyring))
	fmt.Fprintln(w)
	for _, end := range DestructionAdvice {
		if slices.Contains(ends, end.What) {
			fmt.Fprintln(w, end.Advice)
		}
	}
}

// DestructionAdvice tells the operator how to get rid of a deleted key's material, for each place where the material
// may remain. The advice never asks the operator to destroy the last copy of other data.
var DestructionAdvice = []struct{ What, Advice string }{
	{"use", `IN USE: a multi-Region key in another region still uses this material.`},
	{"unknown", `Try again when every node is up, unsealed and running this release.`},
	{string(ceremony.CopyLog), `New writes displace old log entries, which can take weeks. To remove them now,
start a rekey, and finish it with --discard-old-keyring.`},
	{string(ceremony.CopySnapshots), `Snapshots are removed once two newer ones exist, or when a rekey is finished
with --discard-old-keyring.`},
	{"retain", `Backups are removed after backup.retain, once a newer one exists.`},
	{string(ceremony.CopyBackups), `These backups are not removed automatically. Before you remove them, verify a
backup from after the deletion: 'lockstep operator snapshot verify FILE'.`},
	{string(ceremony.CopyPreviousState), `A state saved before a restore is removed after 30 days. It may be the
last copy of other keys. To check, run
'lockstep operator snapshot merge FILE --dry-run'.`},
	{string(ceremony.CopyFormerState), `A saved state from before a rejoin (former state) is removed 30 days after
it is merged. To merge it, run 'lockstep operator site rejoin SITE --unseal'.`},
	{string(ceremony.KeyringPresent), `The current key shares decrypt every copy of this key. To end that, run
'lockstep operator rekey', and finish it with --discard-old-keyring.`},
	{string(ceremony.KeyringReplaced), `The current key shares decrypt every copy of this key. Backups keep the old
keyring until it is dropped, unless the rekey was finished with
--discard-old-keyring. 'lockstep operator rekey status' shows the progress.`},
	{string(ceremony.KeyringGone), `Older logs, snapshots and backups still contain the old keyring keys.`},
}
