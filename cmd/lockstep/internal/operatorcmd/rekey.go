package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/keyshares"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

func (a commands) operatorRekey() *cobra.Command {
	r, g := ceremony.RekeyRequest{}, &keyshares.Collector{App: a.App}
	cmd := &cobra.Command{
		Use: "rekey [SHARE...]", Short: "Start replacing the key shares", Args: keyshares.Args,
		Long: `Generates new key shares. It also generates a new root key and keyring key, which are the internal keys
that encrypt the cluster's stored data. The command needs a threshold of the current shares. Enter them at hidden
prompts, on standard input (one per line), or as arguments. Other users of this machine can see arguments while the
command runs. The new shares are printed only once and are not stored.

Until you finish the rekey, only the current shares can unseal nodes. Each holder confirms receipt of a new share with
'lockstep operator rekey prove'. Then 'lockstep operator rekey finish' activates the new shares, or
'lockstep operator rekey cancel' discards them.

To encrypt the shares, pass --recipient once for each holder. Each share is then printed as an age file
(https://age-encryption.org) that only its holder can open:
'age --decrypt --identity KEY share.age | lockstep operator rekey prove'.

With --shares-only, the root key and the keyring are not replaced. Use this flag only if you still trust the holders
of the old shares. Anyone with the old shares and an old disk, backup or log can recover the root key, which also
decrypts everything written later.`,
		Example: "  lockstep operator rekey --shares 5 --threshold 3\n  lockstep operator rekey --shares 3 --threshold 2 < shares.txt",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			holders, err := readRecipients(cmd, r.Recipients, &r.Shares, r.Threshold)
			if err != nil {
				return err
			}
			q := ceremony.CollectRequest{Ceremony: ceremony.KindRekey,
				Shares: r.Shares, Threshold: r.Threshold, SharesOnly: r.SharesOnly, Recipients: r.Recipients}
			if r.KeyShares, err = g.Shares(cmd.Context(), c, args, q,
				keyshares.ThresholdFunc(cmd.Context(), c)); err != nil {
				return err
			}
			return cli.Call(cmd.Context(), a.App, c, (*client.Client).Rekey, &r, func(w io.Writer, answer *ceremony.RekeyAnswer) {
				printShares(w, answer.Shares, holders)
				cli.Row(w, "REKEY ID", answer.RekeyID)
				once := "This is shown once."
				if len(r.Recipients) > 0 {
					once = "'lockstep operator rekey status --share N' shows a share again."
				}
				fmt.Fprintf(w, "\n%s\nThe current shares stay valid until any %d of the new shares %s used\nto "+
					"finish the rekey.\nNext, each holder: lockstep operator rekey prove\n"+
					"Then: lockstep operator rekey finish\n",
					once, answer.Threshold, text.Plural(answer.Threshold, "is", "are"))
			})
		},
	}
	f := cmd.Flags()
	f.IntVar(&r.Shares, "shares", 5, "number of shares, up to 32")
	f.IntVar(&r.Threshold, "threshold", 3, "number of shares needed to unseal")
	f.StringArrayVar(&r.Recipients, "recipient", nil, recipientHelp)
	f.BoolVar(&r.SharesOnly, "shares-only", false, "replace only the key shares, and not the internal keys that "+
		"encrypt stored data")
	cmd.AddCommand(a.rekeyStatus(), a.rekeyProve(), a.rekeyFinish(), a.rekeyCancel())
	return g.AddFlags(cli.Calls(a.WriteFlags(cmd), "Rekey", "SealStatus"))
}

// ageFilePattern matches an ASCII-armored file of the age encryption tool. A share from a node's response is printed
// without escaping only if it matches.
var ageFilePattern = text.Pattern(
	`\A-----BEGIN AGE ENCRYPTED FILE-----\n(?:[A-Za-z0-9+/=]{1,64}\n)+-----END AGE ENCRYPTED FILE-----\n\z`)

// printShares prints the shares in a response, with the recipient of each encrypted share.
func printShares(w io.Writer, shares []kms.SensitiveString, recipients []string) {
	for i, s := range shares {
		if i < len(recipients) && ageFilePattern().MatchString(string(s)) {
			fmt.Fprintf(w, "SHARE %d, for %s\n%s\n", i+1, cli.Cell(recipients[i]), string(s))
		} else {
			cli.Row(w, fmt.Sprintf("SHARE %d", i+1), string(s))
		}
	}
}

func printRekeyStatus(w io.Writer, s *ceremony.RekeyStatusAnswer) {
	cli.Row(w, "UNSEAL", anyShares(s.Threshold, s.Shares))
	printOldKeys(w, s)
	defer func() {
		for _, c := range s.Collections {
			fmt.Fprint(w, "\nShares are being collected:\n")
			keyshares.PrintCollection(w, &c)
		}
	}()
	p := s.Pending
	if p == nil {
		cli.Row(w, "REKEY", "none is in progress")
		return
	}
	cli.Pairs(w, "REKEY", p.RekeyID, "SINCE", p.CreatedAt, "TO", anyShares(p.Threshold, p.Shares),
		"SHARES ONLY", p.SharesOnly,
		"PROVEN", keyshares.FormatNumbers(p.Proven), "NOT PROVEN", keyshares.FormatNumbers(p.Missing))
	for i, name := range p.Recipients {
		cli.Row(w, fmt.Sprintf("SHARE %d", i+1), name)
	}
	if len(p.Missing) == 0 {
		fmt.Fprint(w, "\nAll new shares are proven, but only the old shares unseal. Keep them.\n"+
			"To activate the new shares, run 'lockstep operator rekey finish'.\n")
	}
}

func (a commands) rekeyStatus() *cobra.Command {
	var share int
	cmd := &cobra.Command{
		Use: "status", Short: "Show the current and pending key shares, and which are confirmed", Args: cobra.NoArgs,
		Long: `Shows the current and pending sets of key shares, and lists the proven shares by number. A share is
proven when its holder has confirmed receipt. If the new shares were encrypted with
'lockstep operator rekey --recipient', use --share to print an encrypted share again.

After 'lockstep operator rekey finish --discard-old-keyring', it shows the records that are left to re-encrypt, and then
the nodes whose files may still hold the old keyring.`,
		Example: "  lockstep operator rekey status\n  lockstep operator rekey status --share 2 > share-2.age",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			s, err := c.RekeyStatus(cmd.Context())
			if err != nil {
				return err
			}
			if !cmd.Flags().Changed("share") {
				return a.Print(s, func(w io.Writer) { printRekeyStatus(w, s) })
			}
			if s.Pending == nil || share < 1 || share > len(s.Pending.EncryptedShares) ||
				!ageFilePattern().MatchString(s.Pending.EncryptedShares[share-1]) {
				return fmt.Errorf("share %d is not stored: shares are stored only during a rekey that uses --recipient",
					share)
			}
			_, err = io.WriteString(a.Out, s.Pending.EncryptedShares[share-1])
			return err
		},
	}
	cmd.Flags().IntVar(&share, "share", 0, "print the encrypted share with this number")
	return cli.Calls(cmd, "RekeyStatus")
}

func (a commands) rekeyProve() *cobra.Command {
	cmd := &cobra.Command{
		Use: "prove [SHARE...]", Short: "Confirm that a holder has received a new share", Args: keyshares.Args,
		Long: `Confirms that a holder has received a new share, which 'lockstep operator rekey status' then shows as proven.
The share is read in the same way as for 'lockstep operator rekey', and is not stored.`,
		Example: "  lockstep operator rekey prove\n  lockstep operator rekey prove < share.txt",
		RunE: func(cmd *cobra.Command, args []string) error {
			shares, err := keyshares.ReadEnough(a.App, args, 1)
			if err != nil {
				return err
			}
			return cli.Run(cmd.Context(), a.App, (*client.Client).RekeyProve,
				&ceremony.KeySharesRequest{KeyShares: shares}, printRekeyStatus)
		},
	}
	return cli.Calls(a.WriteFlags(cmd), "RekeyProve")
}

func (a commands) rekeyFinish() *cobra.Command {
	var yes, discard bool
	g := &keyshares.Collector{App: a.App, Yes: &yes}
	cmd := &cobra.Command{
		Use: "finish [SHARE...]", Short: "Activate the new key shares and invalidate the old ones",
		Args: keyshares.Args,
		Long: `Activates the new key shares and invalidates the old ones. The command needs a threshold of the new
shares. Enter them in the same way as for 'lockstep operator rekey'. Unsealed nodes keep serving. A node that is
unreachable during the change seals itself after it reconnects. On a terminal, the command asks for confirmation if a
holder has not run 'lockstep operator rekey prove'.

The command then registers the auto-unseal keys again, where nodes are still configured with them. If that fails, the
new shares are active anyway: the command exits with status 1, and prints the 'auto-unseal add' to run.

The old shares can always decrypt older backups and copies of data directories. Keep the old shares for as long as you
keep those backups and copies. If any nodes missed a failover, also keep the old shares until you have merged the data
from those nodes. Then destroy the old shares.

Use --discard-old-keyring after a leak. To make deleted keys unrecoverable, follow it with an ordinary rekey
(docs/operations/backups.md). The flag turns auto-unseal off, and ends every session and token at once, including your
own. The cluster then re-encrypts its records, drops the old keyring, and rewrites each node's snapshots and log.
Backups wait for up to an hour until the old keyring is dropped. 'lockstep operator rekey status' shows the progress.
Without the flag, sessions stay valid, and the new shares also decrypt the old keyring for up to a week.`,
		Example: `  lockstep operator rekey finish
  lockstep operator rekey finish --discard-old-keyring < new-shares.txt`,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			q := &ceremony.KeySharesRequest{DiscardOldKeyring: discard}
			asks := a.CanAsk()
			if discard {
				a.Say(discardNotice)
			}
			finish := ceremony.CollectRequest{Ceremony: ceremony.KindRekeyFinish, DiscardOldKeyring: discard}
			q.KeyShares, err = g.Shares(cmd.Context(), c, args, finish, func() (int, error) {
				if !asks {
					return 1, nil
				}
				s, err := c.RekeyStatus(cmd.Context())
				if err != nil || s.Pending == nil {
					return 1, err
				}
				return s.Pending.Threshold, nil
			})
			if err != nil {
				return err
			}
			if asks && !yes && !g.Collect { // With --collect each holder was warned before agreeing.
				s, err := c.RekeyProve(cmd.Context(), &ceremony.KeySharesRequest{KeyShares: q.KeyShares})
				if err != nil {
					return err
				}
				if err := a.confirmFinish(s.Pending, discard); err != nil {
					return err
				}
			}
			var finished *ceremony.RekeyFinishAnswer // -o json does not call the function that prints.
			call := func(c *client.Client, ctx context.Context, q *ceremony.KeySharesRequest, opts ...client.Option) (
				_ *ceremony.RekeyFinishAnswer, err error) {
				finished, err = c.RekeyFinish(ctx, q, opts...)
				return finished, err
			}
			err = cli.Call(cmd.Context(), a.App, c, call, q, func(w io.Writer, answer *ceremony.RekeyFinishAnswer) {
				cli.Row(w, "UNSEAL", anyShares(answer.Threshold, answer.Shares)+" of the rekey "+answer.RekeyID)
				if len(answer.Missing) > 0 {
					cli.Row(w, "NOT PROVEN", keyshares.FormatNumbers(answer.Missing))
				}
				if len(answer.Missed) > 0 {
					cli.Row(w, "TO UNSEAL", strings.Join(answer.Missed, ", "))
				}
				for _, key := range answer.AutoUnsealKept {
					cli.Row(w, "AUTO-UNSEAL", key+" is registered again")
				}
				for _, key := range answer.AutoUnsealUnused {
					cli.Row(w, "AUTO-UNSEAL", key+" is removed: no node uses it")
				}
				fmt.Fprint(w, "\nKeep the old shares for as long as you keep backups from before this rekey.\n"+
					"The new shares cannot decrypt them. Unless 'lockstep status' shows a new backup\n"+
					"shortly, take one: 'lockstep operator snapshot save after-rekey.backup'.\n")
				if discard {
					fmt.Fprint(w, "\nAll sessions and tokens have ended, and the old keyring is being discarded.\n"+
						"Run 'lockstep operator rekey status' until it shows \"discarded\".\n")
				}
				for _, site := range answer.Unmerged {
					fmt.Fprintf(w, "\nKeep the old shares: %s is not merged yet.\nOnly the old shares can decrypt "+
						"the unmerged data.\n  %s\n", cli.Cell(sitename.Or(site, "data from before a rejoin")),
						cli.Cell(sitename.Rejoin(site)))
				}
				if discard && len(answer.AutoUnsealEnded) > 0 {
					fmt.Fprint(w, "\nAuto-unseal is now off. To enable it with the new shares, run "+
						"'lockstep operator auto-unseal add'.\n")
				}
			})
			if finished == nil || discard {
				return err
			}
			return errors.Join(err, a.checkAutoUnsealKept(finished))
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&discard, "discard-old-keyring", false,
		"end all sessions and tokens, and remove the old keyring from every node")
	return g.AddFlags(cli.Calls(a.WriteFlags(cmd), "RekeyFinish", "RekeyProve", "RekeyStatus"))
}

// checkAutoUnsealKept prints the remedy and returns an error, if a finished rekey has left nodes without auto-unseal.
func (a commands) checkAutoUnsealKept(answer *ceremony.RekeyFinishAnswer) error {
	if len(answer.AutoUnsealEnded) == 0 {
		return nil
	}

	fmt.Fprintln(a.Err)
	for _, f := range answer.AutoUnsealFailures {
		a.Say("Auto-unseal could not be set up again on " + f.Node + ": " + f.Reason + ". Once the node is unsealed " +
			"and its provider works, run this with the new shares:")
		fmt.Fprintln(a.Err, "  lockstep operator auto-unseal add --addr", cli.Cell(f.APIAddr))
	}
	if len(answer.AutoUnsealFailures) == 0 {
		a.Say("Run 'lockstep operator auto-unseal add' with the new shares. Repeat it with --addr for each node " +
			"whose provider has a different key.")
	}
	return errors.New("the new shares are active, but auto-unseal is off for " +
		strings.Join(answer.AutoUnsealEnded, ", "))
}

// confirmFinish asks the user whether to finish a rekey that ends all sessions, or whose holders have not all confirmed
// their new share with 'rekey prove'. Otherwise it asks nothing.
func (a commands) confirmFinish(p *ceremony.PendingRekey, discard bool) error {
	var warning, action string
	if discard {
		warning, action = "Every session and token will end.\n", "finish"
	}
	if p != nil && len(p.Missing) > 0 {
		warning += "Nobody has confirmed receipt of share " + keyshares.FormatNumbers(p.Missing) + ". A lost share " +
			"cannot be recreated. "
		action = "finish anyway"
	}
	if p == nil || action == "" {
		return nil
	}
	agreed, err := a.Confirm(warning, action)
	if err != nil {
		return err
	}
	if !agreed {
		return errors.New("the rekey is still in progress, and the current shares remain valid")
	}
	return nil
}

func (a commands) rekeyCancel() *cobra.Command {
	return cli.Command(a.App, &cobra.Command{Use: "cancel", Short: "Discard the new key shares; the current ones stay valid",
		Long: `Cancels a rekey and discards the new key shares. The command also discards any shares that holders have
submitted to 'rekey --collect' or 'rekey finish --collect'.`,
		Example: "  lockstep operator rekey cancel"},
		cli.NewEmptyOperation(kms.OpRekeyCancel, func(c *client.Client, ctx context.Context, _ *kms.Empty,
			opts ...client.Option) error {
			return c.RekeyCancel(ctx, opts...)
		}), &kms.Empty{}, cli.ArgsInto(), cli.PrintSentence(func() string {
			return "The new shares were discarded; the current ones stay valid."
		}))
}

// anyShares says how many key shares unseal.
func anyShares(threshold, shares int) string {
	return fmt.Sprintf("%s%d of %s", text.Plural(shares, "", "any "), threshold, text.Count(shares, "share"))
}
