package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/keyshares"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
)

func (a commands) snapshotRestore() *cobra.Command {
	var r ceremony.RestoreSnapshotRequest
	var yes bool
	g := &keyshares.Collector{App: a.App, Yes: &yes}
	cmd := &cobra.Command{
		Use: "restore FILE [SHARE...]", Short: "Replace the cluster's state with a backup", Args: cli.AtLeast("FILE"),
		Long: `Restores a backup into the cluster it came from, or into a fresh one (do not run 'init' first). Enter
the threshold number of key shares at hidden prompts or on standard input. Use the shares that were valid when the
backup was taken. The command verifies the entire backup, then replaces the state on all nodes at once. That seals
the nodes. With --unseal, the command unseals them with the same shares.

Every change since the backup is undone. The command lists what would be lost and what would come back. It also
prints where it saved the previous state. To get a key back without undoing anything, use 'lockstep operator snapshot
merge' instead.

Renewable Vault tokens in the backup are valid after the restore, even if you revoked them after the backup was taken.
The command can list these tokens only if you restore
into the original cluster. Tokens with
a limited number of uses are always invalid after a restore. Use --end-tokens to revoke all tokens.

After a restore, rotations, deletions and scheduled backups are paused until you run
'lockstep operator snapshot release'.

If the cluster is fresh and you do not run the command on the node itself, pass the value of the node's init_token
setting (LOCKSTEP_INIT_TOKEN or --init-token).`,
		Example: `  lockstep operator snapshot restore lockstep.backup --drill < shares.txt
  lockstep operator snapshot restore lockstep.backup --unseal`,
		RunE: func(cmd *cobra.Command, args []string) error {
			r.InitToken = kms.SensitiveString(a.FlagOrEnv(string(r.InitToken), "LOCKSTEP_INIT_TOKEN", ""))
			c, err := a.Connect()
			if err != nil {
				return err
			}
			f, s, closeFile, err := a.openToUpload(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			defer closeFile()
			a.announceBackup(s)
			if r.EndTokens && g.Collect {
				a.Say("--end-tokens applies only if the holder of the last share also passes it.")
			} else if !r.EndTokens && a.CanAsk() {
				a.Say("Vault tokens revoked since the backup can become valid again, unless you pass --end-tokens.")
			}
			q := ceremony.CollectRequest{Ceremony: ceremony.KindRestore, Drill: r.Drill, InitToken: r.InitToken}
			if r.KeyShares, err = backupShares(cmd.Context(), g, c, args[1:], q, f, s.Threshold); err != nil {
				return err
			}
			r.Proof, r.Revive = f.Proof, yes
			wait, meta := waitForBackupCall(cmd, c)
			answer, err := a.restore(cmd.Context(), c, f, &r, wait)
			if err != nil {
				return err
			}
			if !answer.Restored {
				meta = &client.Meta{} // A drill leaves nothing to wait for.
			}
			a.sayWhoIsBehind(meta)
			unsealed := answer.Restored && g.Unseal(cmd.Context(), meta.Addr, r.KeyShares)
			err = a.Print(cli.WithAwaited(answer, meta),
				func(w io.Writer) { printRestoreResult(w, answer, meta, unsealed) })
			if answer.Restored && s.otherBackups != "" { // The restored cluster reminds only of later ones.
				fmt.Fprint(a.Err, "\n"+s.otherBackups)
			}
			if err == nil && !answer.Restored && answer.Unreadable > 0 {
				return fmt.Errorf("%s in the backup cannot be decrypted: keep the earlier backups, and test them "+
					"with --drill",
					text.Count(answer.Unreadable, "record"))
			}
			return err
		},
	}
	addWaitTimeout(cmd)
	f := cmd.Flags()
	f.BoolVar(&r.Drill, "drill", false, "test the restore without changing the cluster")
	f.BoolVar(&r.EndTokens, "end-tokens", false, "revoke the backup's Vault tokens, so that clients must log in again")
	f.BoolVar(&yes, "yes", false, "roll back an initialized cluster without asking")
	f.StringVar((*string)(&r.InitToken), "init-token", "", "the node's init_token, for a fresh cluster (LOCKSTEP_INIT_TOKEN)")
	return g.AddUnsealFlag(g.AddFlags(cli.Calls(cmd, "StageSnapshot", "RestoreSnapshot")))
}

// sayWhoIsBehind only warns, because a script that took this for a failure would restore a second time.
func (a commands) sayWhoIsBehind(meta *client.Meta) {
	if meta.Awaiting != nil {
		a.Say("These nodes may serve data from before the restore until they reconnect or their leases expire: " +
			cmp.Or(strings.Join(meta.Awaiting, ", "), "any that is not sealed"))
		a.SayAwaited(meta)
	}
}

func printRestoreResult(w io.Writer, answer *ceremony.RestoreSnapshotAnswer, meta *client.Meta, unsealed bool) {
	state := "nothing was changed: the backup is intact, and these shares decrypt it"
	if answer.Unreadable > 0 {
		state = "nothing was changed: these shares decrypt only part of the backup"
	}
	if answer.Restored {
		state = "restored, and every node is sealed"
	}
	if meta.Awaiting != nil {
		state = "restored, and the reachable nodes are sealed"
	}
	next := "unseal with the backup's shares, then resume backups, rotations and\ndeletions:\n" +
		"  lockstep operator unseal --cluster"
	if unsealed {
		state, next = "restored and unsealed", "resume backups, rotations and deletions:"
	}
	cli.Pairs(w, "CLUSTER", answer.ClusterID, "STATE OF", answer.At.Format(time.RFC3339), "KEYS", fmt.Sprint(answer.Keys), "RESULT", state)
	if answer.Unreadable > 0 {
		cli.Row(w, "DAMAGED", text.Count(answer.Unreadable,
			"record")+" that cannot be decrypted: "+
			"their contents are unavailable")
	}
	for _, note := range answer.Notes {
		cli.Row(w, "NOTE", cli.Advice(w, note))
	}
	printRestoreDifferences(w, answer)
	if !answer.Restored {
		return
	}
	fmt.Fprint(w, "\nNext, "+next+"\n  lockstep operator snapshot release\n"+
		"If you still have newer data to merge, add --hold-deletions to 'release'.\n")
	if answer.PreviousState == "" {
		return
	}
	fmt.Fprintf(w, "\nThe state before the restore is saved on %s until %s.\n"+
		"Decrypting that file requires the key shares from before the restore. On the\nunsealed cluster, you "+
		"can restore the file to undo everything, or merge the\nfile to get its keys and secrets back:\n"+
		"  lockstep operator snapshot merge %s\n",
		answer.PreviousStateNode, answer.PreviousStateUntil.Format(time.DateOnly),
		text.ShellWord(answer.PreviousState))
	if len(answer.Lost) == 0 {
		fmt.Fprint(w, "\nThis restore lost no keys or secrets. If an earlier restore lost any, they are\nin the "+
			"state saved by that restore: see 'lockstep operator destruction status'.\n")
	}
}

func printRestoreDifferences(w io.Writer, answer *ceremony.RestoreSnapshotAnswer) {
	lost, back := "WOULD BE LOST", "WOULD COME BACK"
	if answer.Restored {
		lost, back = "LOST", "CAME BACK"
	}
	ListDifferences(w, back, revivedDifferences(answer), answer.Others)
	ListDifferences(w, lost, answer.Lost, answer.OthersLost)
}

// revivedDifferences lists what the restore brings back: things that were taken away after the backup was made.
func revivedDifferences(answer *ceremony.RestoreSnapshotAnswer) (all []ceremony.Difference) {
	for _, one := range answer.Revived {
		all = append(all, ceremony.Difference{What: one.What, Name: one.Name, How: one.How})
	}
	return all
}

// restore uploads a backup and, once the user has confirmed, asks the cluster to restore it.
func (a commands) restore(ctx context.Context, c *client.Client, f *archive.File, r *ceremony.RestoreSnapshotRequest,
	wait []client.Option) (answer *ceremony.RestoreSnapshotAnswer, err error) {
	if r.Stage, r.Parts, err = a.uploadBackup(ctx, c, f, r.InitToken, r.Drill); err != nil {
		return nil, err
	}
	discard := func(cause error) error {
		if r.Drill {
			return cause
		}
		r.Drill = true // A drill (a dry run) makes the cluster discard the uploaded backup.
		_, err := c.RestoreSnapshot(ctx, r, wait...)
		return errors.Join(cause, err)
	}
	// A node of release 9 restores at once if it lists no difference, so only a drill leaves room for the question.
	preview := !r.Revive && !r.Drill && !a.isFresh(ctx)
	r.Drill = r.Drill || preview
	for confirmed := false; ; confirmed = true {
		done := a.PrintIfSlow("The cluster is verifying every record of the backup.")
		call, stop := signal.NotifyContext(ctx, os.Interrupt)
		answer, err = c.RestoreSnapshot(call, r, wait...)
		interrupted := err != nil && call.Err() != nil
		stop()
		done()
		if interrupted && !r.Drill {
			return nil, errRestoreInterrupted
		}
		if kms.CodeOf(err) == kms.CodeApprovalRequired {
			return nil, discard(err)
		}
		if err != nil || answer.Restored || r.Drill && !preview {
			return answer, err
		}
		warning := "This saves the current state, replaces it, and seals every node.\n"
		if confirmed {
			warning = "The list has changed since you confirmed it. On a busy cluster, use --yes.\n" + warning
		}
		agreed, err := a.ConfirmChanges(func(w io.Writer) { printRollback(w, answer) }, warning, "restore")
		if !agreed {
			return nil, discard(cmp.Or(err, errNotConfirmed(answer)))
		}
		// The user confirmed exactly this list of differences. If the cluster has changed meanwhile, it returns a new
		// list and the loop asks again.
		r.Agreed = answer.List
		if preview { // The drill has discarded the upload.
			preview, r.Drill = false, false
			if r.Stage, r.Parts, err = a.uploadBackup(ctx, c, f, r.InitToken, r.Drill); err != nil {
				return nil, err
			}
		}
	}
}

// isFresh reports whether some address responds, and all that do have no keys. Any of them may receive the restore.
func (a commands) isFresh(ctx context.Context) bool {
	nodes := slices.DeleteFunc(cli.AskEach(ctx, a.App, a.Addrs(), (*client.Client).Health),
		func(h *client.Health) bool { return h == nil })
	return len(nodes) > 0 && !slices.ContainsFunc(nodes, func(h *client.Health) bool { return h.Initialized })
}

// printRollback prints what the user is asked to confirm.
func printRollback(w io.Writer, answer *ceremony.RestoreSnapshotAnswer) {
	for _, note := range answer.Notes {
		fmt.Fprintf(w, "\nNOTE  %s\n", strings.Join(cli.Wrap(cli.Cell(note), 74), "\n      "))
	}
	if answer.Unreadable > 0 {
		fmt.Fprintf(w, "\n%s in the backup cannot be decrypted.\n", text.Count(answer.Unreadable, "record"))
	}
	printRestoreDifferences(w, answer)
	fmt.Fprintf(w, "\nEvery change since %s is undone, even if it is not listed.\n", answer.At.Format(time.RFC3339))
}

var errRestoreInterrupted = errors.New("interrupted. If 'lockstep status' shows sealed nodes, the backup was " +
	"restored: do not repeat the restore. Run 'lockstep operator unseal --cluster' with the backup's shares, then " +
	"'lockstep operator snapshot release'. 'lockstep operator destruction status' shows where the previous state " +
	"is saved")

// errNotConfirmed returns the error for a restore that the user did not confirm.
func errNotConfirmed(answer *ceremony.RestoreSnapshotAnswer) error {
	var why []string
	if len(answer.Lost) > 0 {
		why = append(why, "data created since the backup would be lost ("+summarizeDifferences(answer.Lost,
			answer.OthersLost)+")")
	}
	if len(answer.Revived) > 0 {
		why = append(why, "items removed since the backup "+
			"would come back ("+summarizeDifferences(revivedDifferences(answer),
			answer.Others)+")")
	}
	return fmt.Errorf("nothing was changed: %s; use --drill to preview or --yes to confirm",
		cmp.Or(strings.Join(why, ", and "), "the restore would undo every change since the backup"))
}

func addWaitTimeout(cmd *cobra.Command) {
	cmd.Flags().Duration("wait-timeout", 0, "stop waiting for the other nodes after this long")
}

// waitForBackupCall returns the options for a merge or a restore, which may take long and then waits for all nodes. In
// a cluster with sites that wait has a limit, because a site may be away for days.
func waitForBackupCall(cmd *cobra.Command, c *client.Client) ([]client.Option, *client.Meta) {
	limit, _ := cmd.Flags().GetDuration("wait-timeout") // See addWaitTimeout.
	if h, err := c.ClusterHealth(cmd.Context()); err == nil && limit == 0 && h.Site != "" {
		limit = 5 * time.Second
	}
	meta := &client.Meta{}
	return []client.Option{client.WaitAll(limit), client.NoTimeout(), client.WithMeta(meta)}, meta
}

// backupShares is like Collector.Shares, but for a ceremony that decrypts the backup f. Such a ceremony takes the key
// shares that were valid when the backup was made. The parameter need is their threshold.
func backupShares(ctx context.Context, g *keyshares.Collector, c *client.Client, args []string,
	q ceremony.CollectRequest,
	f *archive.File, need int) (shares []kms.SensitiveString, err error) {
	if q.Proof = f.Proof; g.Collect {
		if q.SealConfig, err = f.SealRecord(); err != nil {
			return nil, err
		}
	}
	return g.Shares(ctx, c, args, q, func() (int, error) { return need, nil })
}
