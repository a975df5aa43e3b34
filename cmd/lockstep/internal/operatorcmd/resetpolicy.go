package operatorcmd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/keyshares"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/statuscmd"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func (a commands) operatorResetKeyPolicy() *cobra.Command {
	g := &keyshares.Collector{App: a.App}
	cmd := &cobra.Command{
		Use: "reset-key-policy KEY [SHARE...]", Short: "Reset the policy of a key that nobody can manage",
		Args: cli.Between(1, 33, "KEY"),
		Long: `Replaces the policy of a key in any account with the default policy. The default policy gives access
to that account's root user, and lets the account's identity policies grant access. The command requires the
threshold number of key shares. Enter them at hidden prompts, on standard input, or as arguments.

Anyone who had access only through the old policy loses that access. The old policy is printed, so that you can
correct it and put it back. The command does not revoke the key's grants or cancel a scheduled deletion.

` + cli.KeyHelp,
		Example: `  lockstep operator reset-key-policy alias/payments
  lockstep operator reset-key-policy alias/payments --collect < share.txt`,
		RunE: func(cmd *cobra.Command, args []string) error {
			// Catch a key share given in place of KEY. It would be sent as the key's name and end up in the audit
			// trail.
			if cli.HasShare(args[0]) {
				return cli.UsageErrorf("the first argument must be the key, not a key share")
			}
			c, err := a.Connect()
			if err != nil {
				return err
			}
			ctx, r := cmd.Context(), &kms.ResetKeyPolicyRequest{KeyID: args[0]}
			q := ceremony.CollectRequest{Ceremony: ceremony.KindResetKeyPolicy, KeyID: r.KeyID}
			if r.KeyShares, err = g.Shares(ctx, c, args[1:], q, keyshares.ThresholdFunc(ctx, c)); err != nil {
				return err
			}
			return cli.Call(ctx, a.App, c, (*client.Client).ResetKeyPolicy, r, printPolicyReset)
		},
	}
	return g.AddFlags(cli.Calls(a.WriteFlags(cmd), "ResetKeyPolicy", "SealStatus"))
}

func printPolicyReset(w io.Writer, answer *kms.ResetKeyPolicyAnswer) {
	cli.Pairs(w, "KEY", answer.KeyID, "STATE", string(answer.KeyState), "POLICY", "the default one of its account")
	if answer.DeletionDate != nil {
		cli.Row(w, "DELETION", *answer.DeletionDate)
		fmt.Fprintf(w, "\nThe deletion is still scheduled. To keep the key, its owner must run:\nlockstep key "+
			"cancel-deletion %s\n", cli.Cell(answer.KeyID))
	}
	if answer.PreviousPolicy != "" {
		fmt.Fprintf(w, "\nThe policy was:\n%s\n", policyLine(answer.PreviousPolicy))
	}
}

// policyLine returns a policy as a single line that is safe to print and can be set on a key again.
func policyLine(document string) string {
	var line bytes.Buffer
	if json.Compact(&line, []byte(document)) != nil {
		return cli.Cell(document)
	}
	return cli.Cell(line.String())
}

func (a commands) operatorLockedKeys() *cobra.Command {
	cmd := &cobra.Command{
		Use: "locked-keys", Short: "List the keys that nobody can manage", Args: cobra.NoArgs,
		Long: `Lists keys whose key policy nobody can change, across all accounts and regions. Each key has one of
these statuses:

  locked       no existing identity has permission to change the policy
  expiring     the key becomes locked after a date in the policy
  conditional  the policy can be changed only if a condition is met, such as a required source address or tag

To restore the default policy of a listed key, run 'lockstep operator reset-key-policy'.

The command also lists the stored policies that give unintended access, and that would be refused today.`,
		Example: "  lockstep operator locked-keys",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			all, err := statuscmd.LockedKeys(cmd.Context(), c)
			if err != nil {
				return err
			}
			return a.Print(all, func(w io.Writer) {
				if len(all.Keys) == 0 {
					fmt.Fprintln(w, "Every key can be managed.")
				} else {
					cli.Row(w, "KEY", "LOCK", "STATE")
				}
				for _, k := range all.Keys {
					cli.Row(w, k.ARN, string(k.Lock), string(k.KeyState))
				}
				if all.Faults == nil {
					fmt.Fprintln(w, "\nPolicies were not checked for faults, which needs nodes of release 10.")
				}
				if all.SilentNodes > 0 {
					fmt.Fprintf(w, "\nThe logins at %s were not checked.\n", text.Count(all.SilentNodes, "node"))
				}
				printFaults(w, "a faulty policy", all.Faults)
				printFaults(w, "a weak login", all.Logins)
			})
		},
	}
	return cli.Calls(cmd, "ListLockedKeys")
}

func printFaults(w io.Writer, what string, all []kms.PolicyFault) {
	for _, f := range all {
		fmt.Fprintf(w, "\n%s has %s:\n  %s\n", cli.Cell(f.ARN), what,
			strings.Join(cli.Wrap(cli.Cell(f.Fault), 78), "\n  "))
	}
}
