// Package keycmd holds the commands that create and manage keys: their lifecycle, aliases, policies, tags, rotation,
// imported material, regions, grants and key stores.
//
// Key material for an import leaves this machine only in encrypted form, and is never written to disk. The most
// important invariant is that a destructive command, such as a deletion or a revocation, acts on exactly one key and
// calls exactly one operation.
package keycmd

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/allowcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// commands has the methods that build this package's commands.
type commands struct{ *cli.App }

// Commands returns 'lockstep key', 'lockstep alias', 'lockstep grant' and 'lockstep custom-key-store'.
func Commands(a *cli.App) []*cobra.Command {
	c := commands{a}
	return []*cobra.Command{a.ClientFlags(c.key()), a.ClientFlags(c.alias()), a.ClientFlags(c.grant()), a.ClientFlags(c.store())}
}

func (a commands) key() *cobra.Command {
	return cli.Group("key", "Create and manage keys", cli.KeyHelp,
		a.create(), a.list(), a.search(),
		a.singleKeyCommand("describe", "Describe a key", cli.NewOperation(kms.OpDescribeKey, callDescribeKey)),
		a.lastUsage(), a.updateDescription(),
		a.singleKeyCommand("enable", "Enable a key", cli.NewOperation(kms.OpEnableKey, (*client.Client).EnableKey)),
		cli.Grave(a.singleKeyCommand("disable", "Disable a key: it does no cryptography until it is enabled",
			cli.NewOperation(kms.OpDisableKey, (*client.Client).DisableKey))),
		a.scheduleDeletion(),
		a.singleKeyCommand("cancel-deletion", "Cancel a scheduled deletion, leaving the key disabled",
			cli.NewOperation(kms.OpCancelKeyDeletion, (*client.Client).CancelKeyDeletion)),
		allowcmd.Key(a.App), allowcmd.NotKey(a.App), a.policy(), a.tags(),
		a.singleKeyCommand("rotate", "Give a key new material now; older ciphertexts stay readable",
			cli.NewOperation(kms.OpRotateKeyOnDemand, (*client.Client).RotateKeyOnDemand)),
		a.rotation(), a.publicKey(),
		a.importMaterial(), a.importParameters(), a.importWrapped(), a.deleteMaterial(),
		a.replicate(), a.updatePrimaryRegion(),
	)
}

func (a commands) create() *cobra.Command {
	var r kms.CreateKeyRequest
	var policyFile string
	cmd := &cobra.Command{
		Use: "create", Short: "Create a key",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return errors.New("there is an argument too many: a key gets its name with --alias NAME")
			}
			return nil
		},
		Example: `  lockstep key create --description "invoices" --alias alias/invoices
  lockstep key create --key-spec ECC_NIST_P256 --key-usage SIGN_VERIFY
  lockstep key create --origin EXTERNAL   # 'lockstep key import' gives it your own material
  lockstep key create --custom-key-store-id cks-1234567890abcdef0 --xks-key-id payroll
  lockstep key create -o json
  lockstep key create --idempotency-key order-4711   # repeating it creates nothing more`,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if cmd.Flags().Changed("custom-key-store-id") && r.CustomKeyStoreID == "" {
				return cli.UsageErrorf("--custom-key-store-id is empty; 'lockstep custom-key-store list' has the ids")
			}
			if spec, ok := r.KeySpec.Spec(); ok && r.KeyUsage == "" && r.KeySpec != kms.SymmetricDefault {
				if len(spec.Usages) == 1 {
					r.KeyUsage = spec.Usages[0]
				} else if !spec.Serves(kms.EncryptDecrypt) {
					return fmt.Errorf("a key of %s needs --key-usage: one of %s", r.KeySpec, cli.JoinWords(spec.Usages))
				}
			}
			if r.Origin == "" && r.CustomKeyStoreID != "" {
				r.Origin = kms.OriginExternalKeyStore
			}
			if policyFile != "" {
				if r.Policy, err = a.ReadPolicyFor(policy.KeyPolicy, policyFile); err != nil {
					return err
				}
			}
			return cli.Run(cmd.Context(), a.App, (*client.Client).CreateKey, &r, func(w io.Writer, answer *kms.KeyAnswer) {
				describeKey(w, answer)
				cli.NonZeroPairs(w, "ALIAS", r.AliasName)
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&r.AliasName, "alias", "", "name for the key; if this alias cannot be created, neither is the key")
	f.StringVar(&r.Description, "description", "", "what the key is for")
	cli.EnumVar(cmd, &r.KeySpec, "key-spec", kms.KeySpecs, "type of key material (default SYMMETRIC_DEFAULT)")
	cli.EnumVar(cmd, &r.KeyUsage, "key-usage", kms.KeyUsages,
		"what the key is for (default: the only usage of its spec)")
	cli.EnumVar(cmd, &r.Origin, "origin", kms.Origins,
		"where the material comes from (default AWS_KMS: made by the node; EXTERNAL: imported)")
	f.StringVar(&r.CustomKeyStoreID, "custom-key-store-id", "", "external key store for the key, with --xks-key-id")
	f.StringVar(&r.XksKeyID, "xks-key-id", "", "id of an AES-256 key at that key store's proxy")
	cmd.MarkFlagsRequiredTogether("custom-key-store-id", "xks-key-id")
	f.BoolVar(&r.MultiRegion, "multi-region", false, "make a multi-Region primary key")
	f.StringToStringVar(&r.Tags, "tag", nil, "tag as `NAME=VALUE`, repeatable")
	f.StringVar(&policyFile, "policy", "", "JSON file with the key policy (default: defer to the account's identity policies)")
	lockoutFlag(cmd, &r.BypassPolicyLockoutSafetyCheck)
	return cli.Calls(a.WriteFlags(cmd), "CreateKey")
}

func lockoutFlag(cmd *cobra.Command, bypass *bool) {
	cmd.Flags().BoolVar(bypass, "bypass-policy-lockout-safety-check", false, "accept a policy that keeps you from changing it again")
}

// singleKeyCommand returns a command that runs an operation on one key and prints the key's description.
func (a commands) singleKeyCommand(name, short string, o cli.Operation[kms.KeyRequest, kms.KeyAnswer]) *cobra.Command {
	r := &kms.KeyRequest{}
	cmd := &cobra.Command{Use: name + " KEY", Short: short, Long: short + ".\n\n" + cli.KeyHelp,
		Example: fmt.Sprintf("  lockstep key %s alias/app\n  lockstep key %s 0b2c6c1e-4f57-4f0e-9d3a-3e1d6b0a7c55 -o json", name, name)}
	return cli.Command(a.App, cmd, o, r, cli.ArgsInto(&r.KeyID), describeKey)
}

// callDescribeKey adapts DescribeKey to take a plain KeyRequest, like the other operations on a single key.
func callDescribeKey(c *client.Client, ctx context.Context, r *kms.KeyRequest, opts ...client.Option) (*kms.KeyAnswer,
	error) {
	return c.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: r.KeyID}, opts...)
}

func describeKey(w io.Writer, answer *kms.KeyAnswer) {
	k := &answer.Key
	cli.Pairs(w, "KEY ID", k.KeyID, "ARN", k.ARN, "STATE", k.KeyState, "SPEC", k.KeySpec, "USAGE", k.KeyUsage,
		"ORIGIN", k.Origin, "DESCRIPTION", k.Description, "CREATED", k.CreatedAt)
	cli.NonZeroPairs(w, "ALGORITHMS", algorithms(k))
	if k.Origin == kms.OriginExternal { // Only imports need the id, and people take it for the key itself.
		cli.NonZeroPairs(w, "MATERIAL ID", k.CurrentKeyMaterialID)
	}
	cli.NonZeroPairs(w, "MATERIAL EXPIRES", k.ValidTo,
		"DELETED ON", k.DeletionDate, "DELETION WINDOW", formatDays(int(k.PendingDeletionWindowInDays)))
	cli.NonZeroPairs(w, "KEY STORE", k.CustomKeyStoreID, "EXTERNAL KEY", k.XksKeyID)
	describeWaiting(w, k.WaitingVersions)
	if k.MinDecryptionVersion > 0 {
		cli.Row(w, "DECRYPTS", fmt.Sprintf("version %d and later", k.MinDecryptionVersion))
	}
	if k.KeyManager == kms.ManagerAWS {
		cli.Row(w, "MANAGED BY", "the account's alias/aws name")
	}
	if m := k.MultiRegionConfiguration; m != nil {
		cli.Pairs(w, "MULTI-REGION", m.MultiRegionKeyType, "PRIMARY KEY", m.PrimaryKey.ARN)
		for _, r := range m.ReplicaKeys {
			cli.Row(w, "REPLICA KEY", r.ARN)
		}
	}
	if k.LastUse != nil {
		cli.Row(w, "LAST USE", describeUse(k.LastUse))
	}
	for i := range k.RecentCallers {
		cli.Row(w, "CALLER", describeUse(&k.RecentCallers[i]))
	}
}

// algorithms returns the algorithms that the key supports for its usage.
func algorithms(k *kms.KeyMetadata) string {
	return cli.JoinWords(k.EncryptionAlgorithms) + cli.JoinWords(k.SigningAlgorithms) + cli.JoinWords(k.MacAlgorithms) +
		cli.JoinWords(k.KeyAgreementAlgorithms) + cli.JoinWords(k.EncapsulationAlgorithms)
}

func formatDays(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("%d days", n)
}

// describeUse describes when a key was used, for which operation and by whom.
func describeUse(u *kms.UseEntry) string {
	text := u.At.UTC().Format("2006-01-02T15:04:05Z07:00") + " " + u.Operation
	if u.PrincipalARN != "" {
		text += " by " + u.PrincipalARN
	}
	return text
}

func (a commands) lastUsage() *cobra.Command {
	cmd := &cobra.Command{
		Use: "last-usage KEY", Short: "Say when, how and by whom a key was last used", Args: cli.Exactly("KEY"),
		Long: `Says when a key was last used by each operation, and who has used it lately: what would stop if you
disabled or deleted it.

` + cli.KeyHelp,
		Example: "  lockstep key last-usage alias/app",
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.Run(cmd.Context(), a.App, (*client.Client).GetKeyLastUsage, &kms.KeyRequest{KeyID: args[0]}, func(w io.Writer, u *kms.KeyLastUsageAnswer) {
				cli.Pairs(w, "KEY ARN", u.KeyID, "CREATED", u.KeyCreationDate, "TRACKED SINCE", u.TrackingStartDate)
				if u.LastUse == nil {
					cli.Row(w, "LAST USE", "none")
				} else {
					cli.Row(w, "LAST USE", describeUse(u.LastUse))
				}
				for _, d := range u.UsesByDay {
					cli.Row(w, "USES", fmt.Sprintf("%s %d", d.Day, d.Uses))
				}
				for i := range u.Operations {
					cli.Row(w, "OPERATION", describeUse(&u.Operations[i]))
				}
				for i := range u.RecentCallers {
					cli.Row(w, "CALLER", describeUse(&u.RecentCallers[i]))
				}
				if u.SilentNodes > 0 {
					cli.Row(w, "NODES SILENT", u.SilentNodes)
				}
			})
		},
	}
	return cli.Calls(cmd, "GetKeyLastUsage")
}

func (a commands) updateDescription() *cobra.Command {
	r := &kms.UpdateKeyDescriptionRequest{}
	cmd := &cobra.Command{Use: "update-description KEY TEXT", Short: "Replace a key's description",
		Long:    "Replaces a key's description.\n\n" + cli.KeyHelp,
		Example: "  lockstep key update-description alias/app invoices"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpUpdateKeyDescription, (*client.Client).UpdateKeyDescription),
		r, cli.ArgsInto(&r.KeyID, &r.Description), describeKey)
}

func (a commands) scheduleDeletion() *cobra.Command {
	var window int
	cmd := cli.Grave(&cobra.Command{
		Use: "schedule-deletion KEY", Short: "Schedule a key's deletion after a waiting period", Args: cli.Exactly("KEY"),
		Long: `Schedules a key's deletion in 7 to 30 days. After that, its ciphertexts can never be decrypted. Until then the
key is unusable, and 'lockstep key cancel-deletion' can still save it. The output lists its recent users.

` + cli.KeyHelp,
		Example: "  lockstep key schedule-deletion alias/app\n  lockstep key schedule-deletion alias/app --days 7 --wait all",
		RunE: func(cmd *cobra.Command, args []string) error {
			r := &kms.ScheduleKeyDeletionRequest{KeyID: args[0]}
			if cmd.Flags().Changed("days") {
				r.PendingWindowInDays = &window
			}
			return cli.Run(cmd.Context(), a.App, (*client.Client).ScheduleKeyDeletion, r, describeKey)
		},
	})
	cmd.Flags().IntVar(&window, "days", 30, "days to wait, 7 to 30")
	return cli.Calls(a.WriteFlags(cmd), "ScheduleKeyDeletion")
}

func (a commands) replicate() *cobra.Command {
	r := &kms.ReplicateKeyRequest{}
	var policyFile string
	cmd := &cobra.Command{
		Use: "replicate KEY REGION", Short: "Make a replica of a multi-Region key in another region", Args: cli.Exactly("KEY", "REGION"),
		Long: `Makes a replica of a multi-Region primary key in another region that the cluster serves. It has the same id
and material, and a policy and tags of its own.

` + cli.KeyHelp,
		Example: "  lockstep key replicate alias/app eu-west-1 --description invoices",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			r.KeyID, r.ReplicaRegion = args[0], args[1]
			if policyFile != "" {
				if r.Policy, err = a.ReadPolicyFor(policy.KeyPolicy, policyFile); err != nil {
					return err
				}
			}
			return cli.Run(cmd.Context(), a.App, (*client.Client).ReplicateKey, r, func(w io.Writer, answer *kms.ReplicateKeyAnswer) {
				describeKey(w, &kms.KeyAnswer{Key: answer.Key})
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&r.Description, "description", "", "what the replica is for")
	f.StringToStringVar(&r.Tags, "tag", nil, "tag as NAME=VALUE, repeatable")
	f.StringVar(&policyFile, "policy", "", "JSON file with the replica's policy (default: defer to the account's identity policies)")
	lockoutFlag(cmd, &r.BypassPolicyLockoutSafetyCheck)
	return cli.Calls(a.WriteFlags(cmd), "ReplicateKey")
}

func (a commands) updatePrimaryRegion() *cobra.Command {
	r := &kms.UpdatePrimaryRegionRequest{}
	cmd := &cobra.Command{Use: "update-primary-region KEY REGION", Short: "Make the replica in a region the primary key",
		Long:    "Makes the replica in REGION the primary key of a multi-Region key; the primary key becomes a replica.\n\n" + cli.KeyHelp,
		Example: "  lockstep key update-primary-region alias/app eu-west-1"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpUpdatePrimaryRegion, (*client.Client).UpdatePrimaryRegion), r,
		cli.ArgsInto(&r.KeyID, &r.PrimaryRegion), describeKey)
}
