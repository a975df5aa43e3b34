package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/backup"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func (a commands) snapshotRestore() *cobra.Command {
	var r ceremony.RestoreSnapshotRequest
	var yes bool
	cmd := &cobra.Command{
		Use: "restore FILE", Short: "Replace the cluster's state with a backup", Args: cli.Exactly("FILE"),
		Long: `Restores a backup into the cluster it came from, or into a fresh one (do not run 'init' first). It reads a
threshold of the key shares that were valid at the time of the backup, from hidden prompts or standard input.
It verifies everything, then replaces the state on all nodes at once. Afterwards, unseal the nodes with the
same shares.

What was changed since the backup is undone. If that brings back keys or rights that were taken away, the command lists them and asks.
Rotations and deletions whose date has passed wait until 'lockstep operator snapshot release'.

To restore a fresh cluster from another machine, pass its init_token (LOCKSTEP_INIT_TOKEN or --init-token).`,
		Example: `  lockstep operator snapshot restore lockstep-2026-12-01.backup
  lockstep operator snapshot restore lockstep-2026-12-01.backup --drill < shares.txt`,
		RunE: func(cmd *cobra.Command, args []string) error {
			r.InitToken = cmp.Or(r.InitToken, kms.SensitiveString(a.Env("LOCKSTEP_INIT_TOKEN")))
			c, err := a.Connect()
			if err != nil {
				return err
			}
			f, s, closeFile, err := a.openSnapshot(cmd.Context(), args[0], true)
			if err != nil {
				return err
			}
			defer closeFile()
			if _, ok := a.terminal(); ok {
				fmt.Fprintf(a.Err, "%s has the state of %s with %s. It opens with %d of %d key shares.\n", s.File, s.At.Format(time.RFC3339), numbered(int(s.Keys), "key"), s.Threshold, s.Shares)
			}
			if r.KeyShares, err = a.keyShares(nil, s.Threshold); err != nil {
				return err
			}
			r.Proof, r.Revive = f.Proof, yes
			answer, err := a.restore(cmd.Context(), c, f, &r)
			if err != nil {
				return err
			}
			return a.Print(answer, func(w io.Writer) { restoredRows(w, answer) })
		},
	}
	f := cmd.Flags()
	f.BoolVar(&r.Drill, "drill", false, "do everything but the restore: the cluster stays as it is")
	f.BoolVar(&yes, "yes", false, "do not ask for confirmation, even if revoked permissions would come back")
	f.StringVar((*string)(&r.InitToken), "init-token", "", "the node's init_token, for a fresh cluster (LOCKSTEP_INIT_TOKEN)")
	return cli.Calls(cmd, "StageSnapshot", "RestoreSnapshot")
}

func restoredRows(w io.Writer, answer *ceremony.RestoreSnapshotAnswer) {
	state := "nothing was changed: the backup is whole and opens with these shares"
	if answer.Restored {
		state = "restored, and every node is sealed"
	}
	cli.Pairs(w, "CLUSTER", answer.ClusterID, "STATE OF", answer.At.Format(time.RFC3339), "KEYS", fmt.Sprint(answer.Keys), "RESULT", state)
	for _, one := range answer.Revived {
		cli.Row(w, "COMES BACK", cli.Cell(one.What+" "+one.Name+" "+one.How))
	}
	if answer.Others > 0 {
		cli.Row(w, "COMES BACK", numbered(answer.Others, "other"))
	}
	if answer.Unreadable > 0 {
		cli.Row(w, "DAMAGED", numbered(answer.Unreadable, "record")+" that cannot be opened: what is in them is not available")
	}
	if answer.Restored {
		cli.Row(w, "NEXT", "lockstep operator unseal --cluster, with the same shares")
		cli.Row(w, "THEN", "lockstep operator snapshot release, for rotations and deletions that are due")
	}
}

// restore stages a backup and has the cluster put it into place, once people at a terminal have agreed.
func (a commands) restore(ctx context.Context, c *client.Client, f *backup.File, r *ceremony.RestoreSnapshotRequest) (*ceremony.RestoreSnapshotAnswer, error) {
	if err := a.stage(ctx, c, f, r); err != nil {
		return nil, err
	}
	for {
		done := a.whenSlow("The cluster is verifying every record of the backup.")
		answer, err := c.RestoreSnapshot(ctx, r, client.WaitAll(0))
		done()
		if err != nil || answer.Restored || r.Drill {
			return answer, err
		}
		back := make([]string, len(answer.Revived))
		for i, one := range answer.Revived {
			back[i] = fmt.Sprintf("%s %s %s", one.What, cli.Cell(one.Name), one.How)
		}
		if answer.Others > 0 {
			back = append(back, numbered(answer.Others, "other"))
		}
		agreed, err := a.agreeTo(back)
		if err == nil && agreed {
			r.Agreed = answer.List // and to nothing that is taken away while somebody reads it
			continue
		}
		r.Drill = true // which forgets what was staged
		_, dropped := c.RestoreSnapshot(ctx, r, client.WaitAll(0))
		if err == nil {
			err = fmt.Errorf("nothing was changed: what was taken away since the backup would come back (%s); --yes agrees to that", strings.Join(back, ", "))
		}
		return nil, errors.Join(err, dropped)
	}
}

// agreeTo asks at a terminal whether what was taken away may come back; elsewhere nobody agrees.
func (a commands) agreeTo(back []string) (bool, error) {
	f, ok := a.terminal()
	if !ok {
		return false, nil
	}
	fmt.Fprintf(a.Err, "%s\nThis was taken away since the backup was made, and a restore brings it back. Type yes to restore: ", strings.Join(back, "\n"))
	typed, err := bufio.NewReader(f).ReadString('\n')
	if err != nil && typed == "" {
		return false, err
	}
	return strings.TrimSpace(typed) == "yes", nil
}

// stage brings the state of a backup to the cluster, a few parts at a time, and notes in r how many there are.
func (a commands) stage(ctx context.Context, c *client.Client, f *backup.File, r *ceremony.RestoreSnapshotRequest) error {
	var stage [16]byte
	if _, err := rand.Read(stage[:]); err != nil {
		return err
	}
	r.Stage = hex.EncodeToString(stage[:])
	sending, ctx := errgroup.WithContext(ctx)
	sending.SetLimit(4)
	state := f.Snapshot()
	for sent, told := 0, time.Now(); ctx.Err() == nil; r.Parts++ {
		data := make([]byte, ceremony.StagedBytes)
		n, err := io.ReadFull(state, data)
		if err == io.EOF {
			break
		}
		if err != nil && err != io.ErrUnexpectedEOF {
			return errors.Join(err, sending.Wait())
		}
		part := &ceremony.StageSnapshotRequest{Stage: r.Stage, Part: r.Parts, Data: data[:n], InitToken: r.InitToken}
		sending.Go(func() error { return c.StageSnapshot(ctx, part) })
		sent += n
		if _, ok := a.terminal(); ok && time.Since(told) > 2*time.Second {
			fmt.Fprintf(a.Err, "%d%% are with the cluster\n", 100*uint64(sent)/f.Manifest.Size)
			told = time.Now()
		}
	}
	return sending.Wait()
}
