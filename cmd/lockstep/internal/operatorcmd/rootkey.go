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
	var account string
	cmd := &cobra.Command{
		Use: "root-access-key [SHARE...]", Short: "Replace an account's lost or stolen root access key",
		Args: keyshares.Args,
		Long: `Creates a new access key for an account's root user. It needs the threshold number of key shares,
but no credentials. All previous root access keys are deleted, in case they are compromised, and the sessions that
came from them end. Role sessions end too, in every account. The cluster must be unsealed.

Use --tenant for an account other than the operator account. The command also works for a suspended account. If the
old access key was stolen, review the account's users, roles, grants and policies afterwards. The command does not
remove anything that an attacker created.

Enter the shares at hidden prompts, on standard input (one per line), or as arguments. Other users of this machine can
see arguments while the command runs. The access key is printed only once.`,
		Example: "  lockstep operator root-access-key\n" +
			"  lockstep operator root-access-key --tenant 111122223333 < shares.txt",
		RunE: func(cmd *cobra.Command, args []string) error {
			if account == "" && cmd.Flags().Changed("account") {
				a.Say("Warning: --account is ignored, and the operator account's key is replaced. For another " +
					"account, use --tenant.")
			}
			c, err := a.Connect()
			if err != nil {
				return err
			}
			r, q := client.RootAccessKeyRequest{}, ceremony.CollectRequest{Ceremony: ceremony.KindRootAccessKey}
			r.Account, q.Account = account, account
			r.KeyShares, err = g.Shares(cmd.Context(), c, args, q, keyshares.ThresholdFunc(cmd.Context(), c))
			var answer *client.RootAccessKeyAnswer
			if err == nil {
				answer, err = c.CreateRootAccessKey(cmd.Context(), r)
			}
			if err != nil {
				return err
			}
			return a.Print(answer, func(w io.Writer) {
				cli.NonZeroPairs(w, "ACCOUNT", account)
				cli.Pairs(w, "ACCESS KEY ID", answer.AccessKeyID, "SECRET ACCESS KEY", string(answer.SecretAccessKey))
				fmt.Fprint(w, "\nThis is shown once. The root user's previous access keys are deleted.\n")
			})
		},
	}
	cmd.Flags().StringVar(&account, "tenant", "", "account `ID` of the tenant (default: the operator account)")
	return g.AddFlags(cli.Calls(cmd, "CreateRootAccessKey", "SealStatus"))
}
