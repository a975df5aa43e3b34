package operatorcmd

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/keyshares"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal/provider"
)

func (a commands) operatorAutoUnseal() *cobra.Command {
	cmd := &cobra.Command{
		Use: "auto-unseal", Short: "Show and manage the keys that unseal nodes automatically", Args: cobra.NoArgs,
		Long: `Shows the keys that unseal nodes automatically at startup. Each key belongs to an auto-unseal provider,
such as a TPM, an HSM or another KMS. You can always unseal a node manually with key shares instead. After
'lockstep operator seal', you must use key shares. 'lockstep status' shows whether each node could unseal itself.`,
		Example: "  lockstep operator auto-unseal\n  lockstep operator auto-unseal -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			s, err := c.GetAutoUnseal(cmd.Context())
			if err != nil {
				return err
			}
			return a.Print(s, func(w io.Writer) { printAutoUnseal(w, s) })
		},
	}
	cmd.AddCommand(a.autoUnsealAdd(), a.autoUnsealRemove(), a.autoUnsealKeyFile())
	return cli.Calls(cmd, "GetAutoUnseal")
}

func printAutoUnseal(w io.Writer, s *ceremony.AutoUnsealAnswer) {
	if len(s.Keys) == 0 {
		fmt.Fprintln(w, "Auto-unseal is off. Only key shares can unseal the nodes.")
		return
	}
	cli.Row(w, "KEY", "SINCE", "UNSEALS")
	for _, k := range s.Keys {
		unseals := "yes"
		if k.Void {
			unseals = "no: a backup was restored; add the key again"
		}
		cli.Row(w, k.Name, k.CreatedAt, unseals)
	}
}

func (a commands) autoUnsealAdd() *cobra.Command {
	g := &keyshares.Collector{App: a.App}
	cmd := &cobra.Command{
		Use: "add [SHARE...]", Short: "Enable auto-unseal with a node's configured provider",
		Args: keyshares.Args,
		Long: `Enables auto-unseal. The provider comes from the auto_unseal setting of the first node in --addr. Once
auto-unseal is enabled, anyone who can use the provider and has a data directory or backup can read everything. The
command therefore requires the threshold number of key shares. Enter the shares at hidden prompts, on standard input
(one per line), or as arguments. Other users of this machine can see arguments while the command runs.`,
		Example: "  lockstep operator auto-unseal add\n  lockstep operator auto-unseal add < shares.txt",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			r, q := ceremony.AddAutoUnsealRequest{}, ceremony.CollectRequest{Ceremony: ceremony.KindAutoUnsealAdd}
			if r.KeyShares, err = g.Shares(cmd.Context(), c, args, q,
				keyshares.ThresholdFunc(cmd.Context(), c)); err != nil {
				return err
			}
			a.RemarkFirstOnly("Repeat this with --addr for each node whose provider has a different key")
			return cli.Call(cmd.Context(), a.App, c, (*client.Client).AddAutoUnseal, &r, printAutoUnseal)
		},
	}
	return g.AddFlags(cli.Calls(a.WriteFlags(cmd), "AddAutoUnseal", "SealStatus"))
}

func (a commands) autoUnsealRemove() *cobra.Command {
	r := ceremony.RemoveAutoUnsealRequest{}
	cmd := &cobra.Command{
		Use: "remove PROVIDER-KEY", Short: "Stop unsealing with a provider's key",
		Long: `Stops nodes from unsealing with an auto-unseal key. Specify the key by the name that
'lockstep operator auto-unseal' shows. The removed key can still decrypt older backups and copies of data directories.
If the key may have leaked, switch every node to another key. Then rekey, discard the old keyring, and replace
all credentials, keys and secrets (docs/operations/key-shares.md, Turning it off).`,
		Example: "  lockstep operator auto-unseal remove file:0f8a4c2be1d36975",
	}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpRemoveAutoUnseal, (*client.Client).RemoveAutoUnseal), &r,
		cli.ArgsInto(&r.Name), printAutoUnseal)
}

func (a commands) autoUnsealKeyFile() *cobra.Command {
	return &cobra.Command{
		Use: "key-file FILE", Short: "Create a local key file for auto_unseal", Args: cli.Exactly("FILE"),
		Long: `Creates a file with a random 256-bit key. Only the owner of the file can read it. An existing file is
never overwritten. To use the key for auto-unseal, set 'auto_unseal: file:FILE' in the node's configuration, and then
run 'lockstep operator auto-unseal add'. Anyone who has the file and a copy of a data directory or backup can read
everything, so store the key file separately from the data.`,
		Example: "  lockstep operator auto-unseal key-file /etc/lockstep/unseal.key",
		RunE: func(_ *cobra.Command, args []string) error {
			if err := provider.WriteFile(args[0]); err != nil {
				return err
			}
			return a.Print(map[string]string{"auto_unseal": provider.SchemeFile + args[0]}, func(w io.Writer) {
				fmt.Fprintf(w, "Created. Add to each node's configuration: auto_unseal: %s%s\n",
					provider.SchemeFile, args[0])
			})
		},
	}
}
