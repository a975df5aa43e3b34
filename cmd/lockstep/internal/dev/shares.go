package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/sharetext"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// unsealCommand returns 'lockstep dev unseal'. After a rekey the shares in dev.json are obsolete, and only the user
// has the new shares. The command passes the new shares to the running dev cluster, which stores them.
func unsealCommand(o *options) *cobra.Command {
	return &cobra.Command{
		Use:   "unseal [SHARE...]",
		Short: "Unseal the running dev cluster with new key shares after a rekey",
		Long: `Gives the running dev cluster the new key shares that 'lockstep operator rekey'
created. Provide at least as many shares as unsealing requires. The cluster
unseals its nodes with these shares and stores them for later starts. Without
arguments, shares are read from standard input; you can pipe in the whole output
of 'lockstep operator rekey'.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			given := strings.Join(args, " ")
			if len(args) == 0 {
				all, err := io.ReadAll(io.LimitReader(cmd.InOrStdin(), maxRequestBytes))
				if err != nil {
					return err
				}
				defer clear(all)
				decoded, err := text.Decode(all)
				if err != nil {
					return fmt.Errorf("standard input %w", err)
				}
				defer clear(decoded)
				given = string(decoded)
			}
			var shares []string
			for _, word := range sharetext.Split(given) {
				if strings.HasPrefix(word, sharetext.Prefix) {
					shares = append(shares, word)
				}
			}
			if len(shares) == 0 {
				return cli.UsageErrorf("no key share was given; a share begins with %s", sharetext.Prefix)
			}
			answer, err := sendControlRequest(cmd.Context(), o.basePort, "unseal "+strings.Join(shares, " "))
			if err != nil {
				return err
			}
			fmt.Fprintln(cmd.OutOrStdout(), answer)
			return nil
		},
	}
}

// supersededAdvice tells the user what to do when the stored shares no longer unseal the cluster.
func (d *cluster) supersededAdvice() string {
	return "a rekey has replaced the key shares in dev.json. Submit enough of the new shares to unseal: " +
		d.userCommandLine("unseal")
}

// applyNewShares unseals every running node with the shares from a rekey, and stores them in dev.json. It first
// checks the shares by submitting them to one node, which rejects wrong shares even if it is already unsealed.
func (d *cluster) applyNewShares(ctx context.Context, shares []string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 45*time.Second)
	defer cancel()
	var c *client.Client
	need := 0
	for i := range d.opts.nodes {
		if status, err := d.client(i).SealStatus(ctx); err == nil && status.Initialized {
			c, need = d.client(i), status.Threshold
			break
		}
	}
	if c == nil {
		return "", errors.New("no node is responding")
	}
	if len(shares) < need {
		return "", fmt.Errorf("unsealing requires %s, but %d %s given", text.Count(need, "key share"), len(shares),
			text.Plural(len(shares), "was", "were"))
	}
	for _, share := range shares {
		_, err := c.Unseal(ctx, client.UnsealRequest{Share: kms.SensitiveString(share), Cluster: d.opts.nodes > 1})
		if err != nil && kms.CodeOf(err) != kms.CodeShareDuplicate {
			return "", err
		}
	}
	kept := *d.secrets.Load()
	kept.Shares, kept.Threshold = shares, need
	if err := d.saveSecrets(kept); err != nil {
		return "", err
	}
	for i := range d.opts.nodes {
		if d.isRunning(i) {
			if err := d.unsealNode(ctx, i); err != nil {
				return "", err
			}
		}
	}
	return "the nodes are unsealed, and the new key shares are kept", d.writeEnv()
}

func (d *cluster) isRunning(i int) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.nodes[i].cmd != nil
}
