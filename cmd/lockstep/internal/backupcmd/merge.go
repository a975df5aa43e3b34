package backupcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/keyshares"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
	"github.com/lockstep-kms/lockstep/server/backup/store"
	"github.com/lockstep-kms/lockstep/server/offline"
	"github.com/lockstep-kms/lockstep/storage"
)

func (a commands) snapshotMerge() *cobra.Command {
	var r ceremony.MergeSnapshotRequest
	g := &keyshares.Collector{App: a.App, Yes: &r.Yes}
	cmd := &cobra.Command{
		Use: "merge FILE [SHARE...]", Short: "Add missing keys and secrets from a backup",
		Args: cli.AtLeast("FILE"),
		Long: `Adds the keys, key versions, secret versions and KMIP objects that are in FILE but not in the cluster.
Nothing is destroyed, so you can safely run the command more than once. FILE is a backup of this cluster, the state
saved before a restore, or the data directory of a stopped node.

Enter the threshold number of key shares at hidden prompts or on standard input. Use the shares that were valid when
FILE was written. The command then lists the items to be added and asks for confirmation.

A recovered key is Disabled: review its policy, then enable it. A key or secret that was destroyed on purpose is
recovered only if you specify it with --key or --secret. The command fails if it cannot completely merge a key or
secret that you specified.

The command also lists revocations and other changes that are in FILE but not in the cluster.

Use --repeat-revocations if FILE comes from a node that was left behind (did not take part in a failover or recovery).
Access that was revoked on that node is then also revoked in the cluster, and you can undo each of these revocations.
Keys are recovered in their original state instead of Disabled. The node's other changes are applied too, unless they
grant access, destroy data or cause a conflict. Changes that are not applied are recorded for review
('lockstep operator open-item'). Without this flag, 'lockstep doctor' keeps reporting the node as unmerged if any of
its changes are missing.`,
		Example: `  lockstep operator snapshot merge yesterday.backup --dry-run
  lockstep operator snapshot merge yesterday.backup --key alias/payroll
  lockstep operator snapshot merge /var/lib/lockstep.old --yes < shares.txt`,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			local := offline.IsDataDir(args[0])
			r.Unsigned = local || isFormerState(args[0])
			f, s, closeFile, err := a.openToMerge(cmd.Context(), args[0], local)
			if err != nil {
				return err
			}
			defer closeFile()
			a.announceBackup(s)
			q := ceremony.CollectRequest{Ceremony: ceremony.KindMerge, Drill: r.DryRun,
				Keys: r.Keys, Secrets: r.Secrets, RepeatRevocations: r.RepeatRevocations}
			if r.KeyShares, err = backupShares(cmd.Context(), g, c, args[1:], q, f, s.Threshold); err != nil {
				return err
			}
			r.Proof = f.Proof
			answer, advice, err := a.merge(cmd, c, f, &r)
			if err != nil {
				return err
			}
			if err := a.Print(answer, func(w io.Writer) { printMergeResult(w, answer, advice) }); err != nil {
				return err
			}
			return checkNamedMerged(&r, answer)
		},
	}
	addWaitTimeout(cmd)
	f := cmd.Flags()
	f.StringArrayVar(&r.Keys, "key", nil,
		"merge only this `KEY` (ID, ARN or alias) and the secrets that it encrypts; repeatable")
	f.StringArrayVar(&r.Secrets, "secret", nil,
		"merge only the secret with this `NAME` or ARN, or the KMIP object with this ID; repeatable")
	f.BoolVar(&r.RepeatRevocations, "repeat-revocations", false,
		"also apply the revocations in FILE; intended for data from a node that missed a failover or recovery")
	f.BoolVar(&r.DryRun, "dry-run", false, "list what would be added, and change nothing")
	f.BoolVar(&r.Yes, "yes", false, "do not ask for confirmation")
	return g.AddFlags(cli.Calls(cmd, "StageSnapshot", "MergeSnapshot"))
}

// openToMerge opens the backup to merge. If the parameter directory is true, the path names a stopped node's data
// directory, and openToMerge makes a temporary backup of it.
func (a commands) openToMerge(ctx context.Context, at string, directory bool) (
	*archive.File, *backupSummary, func() error, error) {
	if !directory {
		return a.openToUpload(ctx, at)
	}
	kept, err := offline.ReadState(at)
	if err != nil {
		return nil, nil, nil, err
	}
	a.warnOfDamage(at, kept)
	c, err := bufferBackup(at, kept.Backup)
	if err != nil {
		return nil, nil, nil, err
	}
	f, s, err := readSnapshot(c, c.Size(), at, true)
	if err != nil {
		return nil, nil, nil, errors.Join(err, c.Close())
	}
	return f, s, c.Close, nil
}

// bufferBackup calls write to produce a backup, and buffers the backup in a temporary file or in memory for reading.
func bufferBackup(name string, write func(io.Writer) error) (store.Content, error) {
	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(write(w)) }()
	return readPipe(r, name)
}

// isPreviousState reports whether a path looks like a previous state, going by its file name. A previous state is the
// file that a node saves before a restore.
func isPreviousState(at string) bool {
	_, named := archive.ParsePreviousName(filepath.Base(at))
	return named || isFormerState(at)
}

// isFormerState reports whether a path is named like a directory that a rejoin has set aside.
func isFormerState(at string) bool {
	_, named := storage.AsideID(filepath.Base(at))
	return named
}

// fetchPreviousState downloads the state that a node saved before a restore. The restore command prints where the node
// keeps that file. Thanks to the download, the user can give that path to a command on any machine.
func (a commands) fetchPreviousState(ctx context.Context, at string) (store.Content, error) {
	c, err := a.Connect()
	if err != nil {
		return nil, err
	}
	return bufferBackup(at, func(w io.Writer) error { return c.SavePreviousState(ctx, at, w) })
}

// merge uploads a backup and, once the user has confirmed, asks the cluster to merge it.
func (a commands) merge(cmd *cobra.Command, c *client.Client, f *archive.File, r *ceremony.MergeSnapshotRequest) (
	answer *ceremony.MergeSnapshotAnswer, advice string, err error) {
	ctx := cmd.Context()
	if r.Stage, r.Parts, err = a.uploadBackup(ctx, c, f, "", false); err != nil {
		return nil, "", err
	}
	wait, meta := waitForBackupCall(cmd, c)
	for {
		done := a.PrintIfSlow("The cluster is comparing and merging. If interrupted, run the command again.")
		answer, err = c.MergeSnapshot(ctx, r, wait...)
		done()
		if err == nil && answer.Merged && cmd.Flags().Changed("wait-timeout") {
			a.sayWhoIsBehind(&client.Meta{Awaiting: meta.Awaiting})
		}
		if err == nil && answer.Merged && r.RepeatRevocations {
			a.SayAwaited(meta)
			advice = OpenItemAdvice(*answer)
		} else if err == nil && !r.RepeatRevocations {
			advice = "\nUsers, roles, policies, settings and aliases of existing keys are not merged.\n"
			if r.Unsigned && len(slices.DeleteFunc(slices.Clone(answer.Open), isRecorded)) > 0 {
				advice += "Changes are still missing. If this data is from a node that was left behind,\n'lockstep " +
					"doctor' keeps reporting that node. To apply or record the changes,\nrun this command " +
					"again with --repeat-revocations.\n"
			}
		}
		if err != nil || answer.Merged || r.DryRun {
			return answer, advice, err
		}
		changes := func(w io.Writer) { PrintMergeDifferences(w, answer, "WOULD ADD") }
		agreed, err := a.ConfirmChanges(changes, "", "merge")
		if agreed {
			r.Agreed = answer.List
			continue
		}
		r.DryRun = true // A dry run makes the cluster discard the uploaded backup.
		_, dropped := c.MergeSnapshot(ctx, r, wait...)
		if err == nil {
			err = fmt.Errorf("nothing was changed: the merge would add items (%s); use --dry-run to preview or "+
				"--yes to confirm",
				summarizeDifferences(slices.Concat(answer.Added, withoutUndo(answer.Repeated)),
					answer.OthersAdded+answer.OthersRepeated))
		}
		return nil, "", errors.Join(err, dropped)
	}
}

// checkNamedMerged returns an error if a merge has left out something that the user asked for by name. A merge of
// everything leaves out what was destroyed on purpose, which is no failure.
func checkNamedMerged(r *ceremony.MergeSnapshotRequest, answer *ceremony.MergeSnapshotAnswer) error {
	for _, d := range answer.Left {
		named := d.What == "key" && len(r.Keys) > 0 ||
			(d.What == "secret" || d.What == "KMIP object") && len(r.Secrets) > 0
		advice := d.Code == ceremony.DifferencePendingDeletion // Such a key has all its material.
		if named && answer.Merged && !advice {
			return fmt.Errorf("the merge is incomplete, so keep the backup: the %s %s %s", d.What, d.Name, d.How)
		}
	}
	if answer.Merged && answer.OthersLeft > 0 && len(r.Keys)+len(r.Secrets) > 0 {
		return errors.New("the merge may be incomplete, so keep the backup: there are too many unmerged items to " +
			"list; specify fewer keys and secrets to see which were not merged")
	}
	return nil
}

// PrintMergeDifferences lists what a merge adds, leaves and repeats. added is the heading of the first list.
func PrintMergeDifferences(w io.Writer, answer *ceremony.MergeSnapshotAnswer, added string) {
	ListDifferences(w, added, answer.Added, answer.OthersAdded)
	ListDifferences(w, "LEFT IN THE BACKUP", answer.Left, answer.OthersLeft)
	if len(answer.Repeated)+len(answer.Missing)+len(answer.Open) > 0 {
		fmt.Fprint(w, "\nBelow, \"there\" is the source of the merge, and \"here\" is this cluster.\n")
	}
	repeated := "REVOKED THERE, WOULD BE REPEATED HERE"
	if answer.Merged {
		repeated = "REVOKED THERE, AND NOW HERE"
	}
	listRevocations(w, repeated, answer.Repeated, answer.OthersRepeated)
	listUnapplied(w, answer)
}

// listRevocations is like ListDifferences, for longer texts.
func listRevocations(w io.Writer, heading string, all []ceremony.Difference, others int) {
	if len(all) > 0 {
		fmt.Fprintf(w, "\n%s\n", heading)
	}
	for _, d := range all {
		printChange(w, d)
	}
	if others > 0 {
		fmt.Fprintf(w, "  and %d more; the audit log gets a RepeatRevocation event for each\n", others)
	}
}

// printChange prints a difference with a long text. A policy in the text stays on one line, to be copied.
func printChange(w io.Writer, d ceremony.Difference) {
	name := cli.Cell(d.What) + " " + cli.Cell(d.Name)
	if len(name) > 78 && strings.HasPrefix(d.Name, "arn:") {
		name = cli.Cell(d.Name)
	}
	fmt.Fprintf(w, "  %s\n", name)
	for rest := d.How; rest != ""; {
		words, _, _ := strings.Cut(rest, ` {"`)
		fmt.Fprintf(w, "    %s\n", strings.Join(cli.Wrap(cli.Cell(words), 76), "\n    "))
		if rest = strings.TrimSpace(rest[len(words):]); rest != "" {
			document := json.RawMessage(rest) // A truncated policy does not decode, and is printed as it is.
			_ = json.NewDecoder(strings.NewReader(rest)).Decode(&document)
			fmt.Fprintf(w, "    %s\n", cli.Cell(string(document)))
			rest = strings.TrimLeft(rest[len(document):], "., ")
		}
	}
}

func withoutUndo(repeated []ceremony.Difference) (short []ceremony.Difference) {
	for _, d := range repeated {
		d.How = strings.TrimSuffix(d.How, d.Undo)
		short = append(short, d)
	}
	return short
}

func printMergeResult(w io.Writer, answer *ceremony.MergeSnapshotAnswer, advice string) {
	result, added := "nothing was changed: this was a dry run", "WOULD ADD"
	switch {
	case len(answer.Added)+len(answer.Repeated) == 0:
		result = "nothing to add"
	case answer.Merged:
		result, added = "merged", "ADDED"
	}
	if isPreview := !answer.Merged && len(answer.Added)+len(answer.Repeated) > 0; len(answer.Open) > 0 && !isPreview {
		result += "; some changes are not applied"
	}
	cli.Pairs(w, "CLUSTER", answer.ClusterID, "STATE OF", answer.At.Format(time.RFC3339), "RESULT", result)
	if answer.Unreadable > 0 {
		cli.Row(w, "DAMAGED", text.Count(answer.Unreadable, "record")+" in the backup cannot be decrypted")
	}
	PrintMergeDifferences(w, answer, added)
	fmt.Fprint(w, advice)
	isDisabled := func(d ceremony.Difference) bool { return d.Code == ceremony.DifferenceDisabled }
	if answer.Merged && slices.ContainsFunc(answer.Added, isDisabled) {
		fmt.Fprint(w, "\nA recovered key is disabled. Review its policy, then enable it:\n  lockstep key enable KEY\n")
	}
}
