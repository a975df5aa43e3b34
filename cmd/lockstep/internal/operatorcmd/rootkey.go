package operatorcmd

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/keyshares"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func (a commands) operatorRootKey() *cobra.Command {
	g := &keyshares.Collector{App: a.App}
	cmd := &cobra.Command{
		Use: "root-access-key [SHARE...]", Short: "Replace the operator account's lost root access key",
		Args: keyshares.Args,
		Long: `Makes a new access key of the operator account's root with a threshold of the key shares, and no other
identity. All access keys that the root had are deleted: one that is lost may have been found. The cluster has
to be unsealed.

The shares come from hidden prompts, from standard input (one a line), or from arguments, which others on
this machine can see while the command runs. The access key is printed this once.`,
		Example: "  lockstep operator root-access-key\n  lockstep operator root-access-key < shares.txt",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			r, q := client.RootAccessKeyRequest{}, ceremony.CollectRequest{Ceremony: ceremony.KindRootAccessKey}
			if r.KeyShares, err = g.Shares(cmd.Context(), c, args, q,
				keyshares.ThresholdFunc(cmd.Context(), c)); err != nil {
				return err
			}
			answer, err := c.CreateRootAccessKey(cmd.Context(), r)
			if err != nil {
				return err
			}
			return a.Print(answer, func(w io.Writer) {
				cli.Pairs(w, "ACCESS KEY ID", answer.AccessKeyID, "SECRET ACCESS KEY", string(answer.SecretAccessKey))
				fmt.Fprint(w, "\nThis is shown once. The access keys that the root had before are deleted.\n")
			})
		},
	}
	return g.AddFlags(cli.Calls(cmd, "CreateRootAccessKey", "SealStatus"))
}
