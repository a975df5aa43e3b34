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
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/backup"
	"github.com/lockstep-kms/lockstep/backup/place"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func (a commands) operatorSnapshot() *cobra.Command {
	return cli.Group("snapshot", "Back the cluster up, and restore it",
		`A snapshot is one encrypted file with the cluster's keys, policies, identities and settings. You can restore
it on any machines with a threshold of the key shares that were valid when it was taken. It is useless without
them, so keep both, in separate places.

Commands that read a FILE also accept s3://BUCKET/PREFIX/FILE, with the endpoint and credentials in the
standard AWS variables. Given a directory or s3://BUCKET/PREFIX, they use the newest scheduled backup in it.`,
		a.snapshotSave(), a.snapshotInspect(), a.snapshotVerify(), a.snapshotRestore(), a.snapshotRelease())
}

// snapshotAnswer is what the commands show of a file.
type snapshotAnswer struct {
	File      string    `json:"file"`
	ClusterID string    `json:"cluster_id"`
	Epoch     uint64    `json:"epoch"`
	Index     uint64    `json:"index"`
	At        time.Time `json:"at"` // of the last change in it
	Keys      uint64    `json:"keys"`
	Records   uint64    `json:"records"`
	Bytes     int64     `json:"bytes"`
	Digest    string    `json:"digest"`
	Level     uint32    `json:"level"`
	Threshold int       `json:"threshold"`
	Shares    int       `json:"shares"`
	MadeBy    string    `json:"made_by"` // the node
	Version   string    `json:"version"` // that the node ran
	Verified  bool      `json:"verified"`
}

func (s *snapshotAnswer) rows(w io.Writer) {
	cli.Pairs(w, "FILE", s.File, "CLUSTER", s.ClusterID, "STATE OF", fmt.Sprintf("%s, index %d.%d", s.At.Format(time.RFC3339), s.Epoch, s.Index),
		"KEYS", fmt.Sprint(s.Keys), "BYTES", fmt.Sprint(s.Bytes), "MADE BY", s.MadeBy+", "+s.Version,
		"OPENS WITH", fmt.Sprintf("%d of %d key shares", s.Threshold, s.Shares))
	if s.Verified {
		cli.Row(w, "VERIFIED", "whole, down to every record")
	}
}

// readSnapshot reads what a backup says of itself; verify, whether it is so.
func readSnapshot(r io.ReaderAt, size int64, file string, verify bool) (*backup.File, *snapshotAnswer, error) {
	b, err := backup.Open(r, size)
	if err == nil && verify {
		err = b.Verify()
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", file, err)
	}
	m := b.Manifest
	return b, &snapshotAnswer{File: file, ClusterID: hex.EncodeToString(m.ClusterID[:]), Epoch: m.Epoch, Index: m.Index, At: m.Time(), Keys: m.Keys, Records: m.Records,
		Bytes: size, Digest: hex.EncodeToString(m.Digest[:]), Level: m.Level, Threshold: int(m.Threshold), Shares: int(m.Shares), MadeBy: m.Node, Version: m.Version,
		Verified: verify}, nil
}

// openSnapshot finds a backup and reads it.
func (a commands) openSnapshot(ctx context.Context, at string, verify bool) (*backup.File, *snapshotAnswer, func() error, error) {
	p, name, whole, err := a.findSnapshot(ctx, at)
	if err != nil {
		return nil, nil, nil, err
	}
	c, err := p.Open(ctx, name)
	if err != nil {
		return nil, nil, nil, err
	}
	b, s, err := readSnapshot(c, c.Size(), whole, verify)
	if err != nil {
		return nil, nil, nil, errors.Join(err, c.Close())
	}
	return b, s, c.Close, nil
}

func (a commands) snapshotSave() *cobra.Command {
	cmd := &cobra.Command{
		Use: "save FILE", Short: "Save the whole state of the cluster in a file, and verify it", Args: cli.Exactly("FILE"),
		Long: `Saves every key, policy, identity and setting as of the start of the command, while the cluster keeps serving.
The file gets its final name only after it has been verified. An existing file is never replaced.`,
		Example: "  lockstep operator snapshot save lockstep-2026-12-01.backup",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			s, err := save(cmd.Context(), c, args[0])
			if err != nil {
				return err
			}
			return a.Print(s, s.rows)
		},
	}
	return cli.Calls(cmd, "SaveSnapshot")
}

// save writes a backup, which has its name once it was verified.
func save(ctx context.Context, c *client.Client, file string) (s *snapshotAnswer, err error) {
	err = place.Directory{Path: filepath.Dir(file)}.Put(ctx, filepath.Base(file), func(w io.Writer) error { return c.SaveSnapshot(ctx, w) },
		func(r io.ReaderAt, size int64) (err error) {
			if _, s, err = readSnapshot(r, size, file, true); err != nil {
				err = fmt.Errorf("the saved backup is damaged; save again: %w", err)
			}
			return err
		})
	if errors.Is(err, fs.ErrExist) {
		err = fmt.Errorf("%s exists, and no backup is replaced: give another name", file)
	}
	return s, err
}

func (a commands) snapshotInspect() *cobra.Command {
	return &cobra.Command{
		Use: "inspect FILE", Short: "Show a backup's manifest", Args: cli.Exactly("FILE"),
		Long: `Shows which cluster a backup is from, when it was taken, and which key shares open it. It needs no cluster and
no secret. Use 'verify' to check the whole file.`,
		Example: "  lockstep operator snapshot inspect lockstep-2026-12-01.backup",
		RunE:    func(cmd *cobra.Command, args []string) error { return a.showSnapshot(cmd.Context(), args[0], false) },
	}
}

func (a commands) snapshotVerify() *cobra.Command {
	return &cobra.Command{
		Use: "verify FILE", Short: "Check a backup's integrity", Args: cli.Exactly("FILE"),
		Long: `Reads a backup and checks every record. It needs no cluster and no secret. To test that your shares open it,
use 'restore --drill'.`,
		Example: "  lockstep operator snapshot verify lockstep-2026-12-01.backup",
		RunE:    func(cmd *cobra.Command, args []string) error { return a.showSnapshot(cmd.Context(), args[0], true) },
	}
}

func (a commands) showSnapshot(ctx context.Context, at string, verify bool) error {
	_, s, closeFile, err := a.openSnapshot(ctx, at, verify)
	if err != nil {
		return err
	}
	return errors.Join(a.Print(s, s.rows), closeFile())
}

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

func (a commands) snapshotRelease() *cobra.Command {
	cmd := &cobra.Command{
		Use: "release", Short: "Resume scheduled rotations and deletions after a restore", Args: cobra.NoArgs,
		Long: `After a restore, scheduled rotations and deletions are paused, because you may have cancelled some since the
backup. Review the keys pending deletion ('lockstep key list'), cancel those deletions again, then run this
command.`,
		Example: "  lockstep operator snapshot release",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			if err := c.ReleaseRestored(cmd.Context()); err != nil {
				return err
			}
			return a.Print(&kms.Empty{}, func(w io.Writer) { fmt.Fprintln(w, "Rotations and deletions are done when they are due.") })
		},
	}
	return cli.Calls(cmd, "ReleaseRestored")
}

// numbered is a number of things.
func numbered(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprintf("%d %s", n, what)
}
