// Package operatorcmd has the commands below 'lockstep operator'. Those that read backups and data directories are in
// package backupcmd.
package operatorcmd

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/backupcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/statuscmd"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

type commands struct{ *cli.App }

// Command returns 'lockstep operator'.
func Command(app *cli.App) *cobra.Command {
	a := commands{app}
	return a.ClientFlags(cli.Group("operator", "Initialize, unseal, seal and manage the nodes",
		`Commands for cluster operators. The init and seal commands act on the first node in --addr. The unseal
command acts on the first sealed node in --addr. With --cluster, unseal and seal act on every node.`,
		a.operatorInit(), a.operatorUnseal(), a.operatorCancel(), a.operatorSeal(), a.operatorStatus(),
		a.operatorMembers(), a.operatorAllow(), a.operatorRemove(), a.operatorReplace(), a.operatorPromote(), a.operatorDemote(), a.operatorTransferLeader(),
		a.operatorSite(), a.operatorLevel(), a.operatorRekey(), a.operatorAutoUnseal(), a.operatorDestruction(),
		statuscmd.ReportCommand(a.App), backupcmd.Snapshot(app), a.operatorRootKey(),
		a.operatorCancelCollect(), a.operatorResetKeyPolicy(), a.operatorLockedKeys(),
		a.operatorFailover(), a.operatorRejoin(), a.operatorOpenItem(), backupcmd.Fsck(app), backupcmd.Recover(app)))
}

func printSealStatus(w io.Writer, s client.SealStatus) {
	switch {
	case !s.Initialized:
		cli.Row(w, "STATE", "not initialized")
	case !s.Sealed:
		cli.Row(w, "STATE", "unsealed")
	case s.Opening:
		cli.Pairs(w, "STATE", "sealed", "PROGRESS", "enough shares; decrypting the records")
	default:
		cli.Pairs(w, "STATE", "sealed", "PROGRESS",
			fmt.Sprintf("%d of %s (of %d)", s.Progress, text.Count(s.Threshold, "share"), s.Shares))
		if s.AttemptLabel != "" {
			cli.Row(w, "ATTEMPT", s.AttemptLabel)
		}
		if s.ExpiresAt != nil {
			cli.Row(w, "EXPIRES", *s.ExpiresAt)
		}
		if s.Expired > 0 {
			cli.Row(w, "EXPIRED", status.DescribeExpired(s.Expired))
		}
	}
}

func (a commands) operatorCancel() *cobra.Command {
	cmd := &cobra.Command{
		Use: "cancel-unseal ATTEMPT_ID", Short: "Cancel an unseal attempt and discard its key shares",
		Args: cli.Exactly("ATTEMPT_ID"),
		Long: `Cancels an unseal attempt, and discards the key shares submitted so far. ATTEMPT_ID is the ID that
'lockstep operator unseal' printed.`,
		Example: "  lockstep operator cancel-unseal 6f1b7d0c0f0a4f4e8a540d8f2c9f1e11",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			if c, err = a.connectToTarget(c, a.surveySeals(cmd.Context(), a.Addrs())); err != nil {
				return err
			}
			s, err := c.CancelUnseal(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			return a.Print(s, func(w io.Writer) { printSealStatus(w, *s) })
		},
	}
	return cli.Calls(cmd, "CancelUnseal")
}

func (a commands) operatorSeal() *cobra.Command {
	var r kms.SealRequest
	cmd := &cobra.Command{
		Use: "seal", Short: "Seal the first node in --addr, or every node", Args: cobra.NoArgs,
		Long: `Seals a node. Running requests get 5 s to finish. The node then wipes its keys and returns freed
memory to the system. Copies of keys and key shares can remain in its memory: only a restart removes everything.

You must then unseal the node with key shares. Auto-unseal does not apply, even after a restart.`,
		Example: "  lockstep operator seal --addr https://node2:8200\n  lockstep operator seal --cluster",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("site") {
				return cli.UsageErrorf("--site cannot select the nodes to seal: specify one node at a time with --addr")
			}
			c, err := a.Connect()
			if err != nil {
				return err
			}
			if !r.Cluster {
				a.RemarkFirstOnly("--cluster seals every node")
			}
			answer, err := c.Seal(cmd.Context(), &r)
			if err != nil {
				return err
			}
			if err := a.Print(answer, func(w io.Writer) {
				cli.Row(w, "SEALED", strings.Join(answer.Sealed, ", "))
			}); err != nil {
				return err
			}
			if len(answer.Unreachable) > 0 {
				return fmt.Errorf("these nodes could not be reached and may not be sealed: %s", strings.Join(answer.Unreachable, ", "))
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&r.Cluster, "cluster", false, "seal every node")
	return cli.Calls(cmd, "Seal")
}

func (a commands) operatorStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use: "status", Short: "Show each node's health and unseal progress", Args: cobra.NoArgs,
		Long: "Shows the health and seal status of the node at each address. No credentials are needed. The exit " +
			"status is 1 if no node responds.",
		Example: "  lockstep operator status\n  lockstep operator status -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := statuscmd.QueryNodes(cmd.Context(), a.App)
			if err != nil {
				return err
			}
			if err := a.Print(map[string]any{"nodes": all},
				func(w io.Writer) { statuscmd.PrintNodes(w, all) }); err != nil {
				return err
			}
			for _, n := range all {
				if n.Health != nil {
					return nil
				}
			}
			return errors.New("no node is responding")
		},
	}
	return cli.Calls(cmd, "Health", "SealStatus")
}

func (a commands) operatorCancelCollect() *cobra.Command {
	cmd := &cobra.Command{
		Use: "cancel-collect COLLECTION_ID", Short: "Discard the key shares submitted with --collect",
		Args: cli.Exactly("COLLECTION_ID"),
		Long: `Discards the key shares submitted so far to a command that was run with --collect, such as
'lockstep operator rekey'. Specify the collection ID that was printed when a share was submitted or previewed.
You do not need credentials to cancel a collection.`,
		Example: "  lockstep operator cancel-collect 5xq2mwn7hdlcbk3t4yafr6ejuz@node1",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			was, err := c.CancelCollect(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			return a.Print(was, func(w io.Writer) {
				fmt.Fprintf(w, "The shares that were collected for %s are wiped.\n", cli.Cell(string(was.Ceremony)))
			})
		},
	}
	return cli.Calls(cmd, "CancelCollect")
}
