// Package backupcmd has the commands that read and write backups and the data directories of stopped nodes. No other
// client command knows those formats.
package backupcmd

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/server/backup/archive"
)

type commands struct{ *cli.App }

// Snapshot returns 'lockstep operator snapshot'.
func Snapshot(app *cli.App) *cobra.Command {
	a := commands{app}
	return cli.Group("snapshot", "Back up and restore the cluster",
		`A snapshot is one encrypted file with the cluster's keys, policies, identities and settings. You can restore
it on any machines. To do so, you need a threshold of the key shares that were valid when the snapshot was taken.
Keep both the snapshot and those shares, in separate places: the snapshot is useless without them.

FILE may also be a pipe, a hyphen (-) for standard input or output, or s3://BUCKET/PREFIX/FILE. The S3 endpoint and
credentials come from the standard AWS environment variables. Commands that read a backup also accept a directory or
s3://BUCKET/PREFIX, and use the newest scheduled backup there. They warn you if a manual backup there is newer.
If the backups come from several clusters, or from
diverged copies of one cluster, the command lists the newest backup of each cluster or copy for you to choose from.`,
		a.snapshotSave(), a.snapshotInspect(), a.snapshotVerify(), a.snapshotRestore(), a.snapshotMerge(),
		a.snapshotRelease())
}

// backupSummary is the summary of a backup file that the snapshot commands print.
type backupSummary struct {
	File      string    `json:"file"`
	ClusterID string    `json:"cluster_id"`
	Epoch     uint64    `json:"epoch"`
	Index     uint64    `json:"index"`
	At        time.Time `json:"at"` // time of the last change in the backup
	Keys      uint64    `json:"keys"`
	Records   uint64    `json:"records"`
	Bytes     int64     `json:"bytes"`
	Digest    string    `json:"digest"`
	Level     uint32    `json:"level"`
	Threshold int       `json:"threshold"`
	Shares    int       `json:"shares"`
	MadeBy    string    `json:"made_by"` // name of the node that made the backup
	Version   string    `json:"version"` // release that the node ran
	Verified  bool      `json:"verified"`

	// SetID identifies the set of key shares that decrypts the backup. If a rekey made the set, this is its rekey_id.
	SetID       string `json:"set_id"`
	SharePrefix string `json:"share_prefix"` // common prefix of the shares in that set

	otherBackups string // see describeOtherBackups
}

func (s *backupSummary) print(w io.Writer) {
	cli.Pairs(w, "FILE", s.File, "CLUSTER", s.ClusterID, "STATE OF", fmt.Sprintf("%s, index %d.%d", s.At.Format(time.RFC3339), s.Epoch, s.Index),
		"KEYS", fmt.Sprint(s.Keys), "BYTES", fmt.Sprint(s.Bytes), "MADE BY", s.MadeBy+", "+s.Version,
		"OPENS WITH", fmt.Sprintf("%d of %s", s.Threshold, text.Count(s.Shares, "key share")),
		"THEY BEGIN", s.SharePrefix)
	switch {
	case s.Verified && s.Level > level.Newest:
		cli.Row(w, "VERIFIED", "intact according to its checksum; this release cannot read its records")
	case s.Verified:
		cli.Row(w, "VERIFIED", "intact; every record was verified")
	}
}

// readSnapshot reads a backup's manifest. If verify is set, it also checks the whole file.
func readSnapshot(r io.ReaderAt, size int64, file string, verify bool) (*archive.File, *backupSummary, error) {
	b, err := archive.Open(r, size)
	if err == nil && verify {
		err = b.Verify()
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", file, err)
	}
	m := b.Manifest
	return b, &backupSummary{File: file, ClusterID: hex.EncodeToString(m.ClusterID[:]), Epoch: m.Epoch, Index: m.Index,
		At: m.Time(), Keys: m.Keys, Records: m.Records,
		Bytes: size, Digest: hex.EncodeToString(m.Digest[:]), Level: m.Level, Threshold: int(m.Threshold), Shares: int(m.Shares), MadeBy: m.Node, Version: m.Version,
		Verified: verify, SetID: hex.EncodeToString(m.SetID[:]), SharePrefix: m.SharePrefix()}, nil
}

func (a commands) snapshotSave() *cobra.Command {
	cmd := &cobra.Command{
		Use: "save FILE", Short: "Save the cluster's entire state to a file, and verify it", Args: cli.Exactly("FILE"),
		Long: `Saves every key, policy, identity and setting as of the start of the command, while the cluster keeps serving.
The file gets its final name only after it has been verified. An existing file is never replaced.

FILE may be s3://BUCKET/PREFIX/FILE or a pipe. If FILE is a hyphen (-), the backup is verified and then written to
standard output, and the summary is written to standard error.`,
		Example: `  lockstep operator snapshot save lockstep-2026-12-01.backup
  lockstep operator snapshot save s3://backups/prod/before-upgrade.backup
  lockstep operator snapshot save - | ssh vault 'cat > lockstep.backup'`,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			summary := *a.App
			if a.isStandardOutput(args[0]) {
				summary.Out = a.Err
			}
			s, err := a.saveBackup(cmd.Context(), c, args[0])
			if err != nil {
				return err
			}
			a.NoteLevel(s.Level)
			return summary.Print(s, s.print)
		},
	}
	return cli.Calls(cmd, "SaveSnapshot")
}

func (a commands) snapshotInspect() *cobra.Command {
	return &cobra.Command{
		Use: "inspect FILE", Short: "Show a backup's manifest", Args: cli.Exactly("FILE"),
		Long: `Shows which cluster a backup is from, when it was taken, and which key shares can decrypt it. The
command works offline, and does not need credentials or key shares. Use 'lockstep operator snapshot verify' to check
the whole file.`,
		Example: "  lockstep operator snapshot inspect lockstep-2026-12-01.backup",
		RunE:    func(cmd *cobra.Command, args []string) error { return a.showSnapshot(cmd.Context(), args[0], false) },
	}
}

func (a commands) snapshotVerify() *cobra.Command {
	return &cobra.Command{
		Use: "verify FILE", Short: "Check a backup's integrity", Args: cli.Exactly("FILE"),
		Long: `Reads a backup and checks every record. The command works offline, and does not need credentials or key
shares. To test that your key shares can decrypt the backup, use 'lockstep operator snapshot restore --drill'.`,
		Example: "  lockstep operator snapshot verify lockstep-2026-12-01.backup",
		RunE:    func(cmd *cobra.Command, args []string) error { return a.showSnapshot(cmd.Context(), args[0], true) },
	}
}

func (a commands) showSnapshot(ctx context.Context, at string, verify bool) error {
	_, s, closeFile, err := a.openSnapshot(ctx, at, verify)
	if err != nil {
		return err
	}
	a.NoteLevel(s.Level)
	return errors.Join(a.Print(s, s.print), closeFile())
}
