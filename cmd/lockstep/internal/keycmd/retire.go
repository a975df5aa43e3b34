package keycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

const mayProtectData = "An unused version may still protect stored data."

const readLate = "Volumes, Kubernetes and its etcd backups, encrypted files, XKS and another cluster's auto-unseal " +
	"may decrypt only at their next start. Secrets stay readable."

func (a commands) rotationRetire() *cobra.Command {
	var before int
	var yes bool
	cmd := &cobra.Command{Use: "retire KEY", Short: "Stop a key's earlier versions from decrypting",
		Args: cli.Exactly("KEY"),
		Long: `Finishes a rotation: in every API, versions below the current one, or below
--before, no longer decrypt. Re-encrypt your data first. The command shows who
last used those versions, but an unused version may still protect stored data.

` + readLate + `

It needs the permission kms:DisableKey, or kms:EnableKey to lower the minimum.
It applies to one region of a multi-Region key. Managed keys cannot be retired.

` + cli.KeyHelp,
		Example: "  lockstep key rotation retire alias/app --before 3 --wait all\n" +
			"  lockstep key rotation retire alias/app --before 1   # accepts all versions"}
	cmd.Flags().IntVar(&before, "before", 0, "retire the versions below `N` (default: the current version)")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation (requires --before)")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		r := &kms.RetireKeyVersionsRequest{KeyID: args[0]}
		if cmd.Flags().Changed("before") {
			r.Before = &before
		}
		if r.Before != nil && before < 1 {
			return cli.UsageErrorf("--before must be at least 1")
		}
		if yes && r.Before == nil {
			return cli.UsageErrorf("--yes requires --before N, the oldest version to keep")
		}

		return a.retire(cmd, r, yes)
	}
	return cli.Calls(a.WriteFlags(cmd), "DisableKey", "EnableKey", "DescribeKey", "GetKeyLastUsage")
}

func (a commands) retire(cmd *cobra.Command, r *kms.RetireKeyVersionsRequest, confirmed bool) error {
	ctx := cmd.Context()
	c, err := a.Connect()
	if err != nil {
		return err
	}

	var was *kms.KeyMetadata // nil if the caller may not describe the key
	described, err := c.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: r.KeyID})
	if err == nil {
		was = &described.Key
	} else if kms.CodeOf(err) != kms.CodeAccessDenied {
		return err
	}

	isUndo := r.Before != nil && *r.Before == 1
	if !confirmed && !isUndo {
		if err := a.confirmRetirement(ctx, c, r, was); err != nil {
			return err
		}
	}

	retire := func(c *client.Client, ctx context.Context, r *kms.RetireKeyVersionsRequest, o ...client.Option) (
		*kms.KeyAnswer, error) {
		answer, err := c.RetireKeyVersions(ctx, r, o...)
		if err == nil {
			a.remarkRetired(was, &answer.Key, cmd.Flag("wait").Value.String())
		}
		return answer, err
	}
	return cli.Call(ctx, a.App, c, retire, r, describeKey)
}

// confirmRetirement asks before r changes the minimum of k. It fixes the version in r, so that a rotation in between
// does not retire more than the user has agreed to.
func (a commands) confirmRetirement(ctx context.Context, c *client.Client, r *kms.RetireKeyVersionsRequest,
	k *kms.KeyMetadata) error {
	if k == nil {
		return a.askToRetire(ctx, c, r)
	}

	current, oldest := k.CurrentKeyVersion, max(k.MinDecryptionVersion, 1)
	if current > 0 && len(k.WaitingVersions) == 0 {
		r.Before = cmp.Or(r.Before, &current)
	}
	hasOneVersion := k.KeySpec != kms.SymmetricDefault && k.PinnedVersion == 0
	switch {
	case k.KeyManager == kms.ManagerAWS, hasOneVersion, r.Before != nil && *r.Before == oldest:
		return nil // The node refuses it, or changes nothing.
	case r.Before != nil && *r.Before < oldest:
		return a.ask(struct{}{}, func(io.Writer) {},
			fmt.Sprintf("accept retired versions again, from version %d on", *r.Before))
	case len(k.WaitingVersions) > 0:
		return errors.New("nothing was retired, because a new version waits for the other sites: see 'lockstep " +
			"operator site status'")
	case current > 0 && *r.Before > current:
		return fmt.Errorf("--before cannot be above the key's latest version, which is %d", current)
	}

	return a.askToRetire(ctx, c, r)
}

// askToRetire shows the last uses of the versions that r would retire, and asks.
func (a commands) askToRetire(ctx context.Context, c *client.Client, r *kms.RetireKeyVersionsRequest) error {
	action := "retire the versions below the current one"
	if r.Before != nil {
		action = fmt.Sprint("retire the versions below ", *r.Before)
	}

	uses := readVersionUses(ctx, c, r.KeyID)
	isAffected := func(v kms.VersionUse) bool { return !v.Retired && (r.Before == nil || v.KeyVersion < *r.Before) }
	return a.ask(uses, func(w io.Writer) {
		uses.print(w, isAffected)
		fmt.Fprintf(w, "\n%s %s\n\n", mayProtectData, readLate)
	}, action)
}

// ask returns nil if the user agrees to an action. A script gets the facts as its output, and an error.
func (a commands) ask(facts any, show func(io.Writer), action string) error {
	if !a.CanAsk() {
		err := a.Print(facts, show)
		return cmp.Or(err, errors.New("nothing was changed: pass --yes with --before to "+action))
	}

	a.Show(show)
	agreed, err := a.Confirm("", action)
	if err == nil && !agreed {
		return errors.New("nothing was changed")
	}
	return err
}

// remarkRetired says what has changed, and what is left to do. was is nil if the key's earlier state is unknown.
func (a commands) remarkRetired(was, k *kms.KeyMetadata, wait string) {
	before := max(k.MinDecryptionVersion, 1)
	switch {
	case before == 1:
		a.Remark("No version is retired: all versions of the key decrypt.")
	case was != nil && was.MinDecryptionVersion > before:
		a.Warn(fmt.Sprintf("Warning: the minimum was lowered from %d to %d, so retired versions decrypt again.",
			was.MinDecryptionVersion, before))
	default:
		a.Remark(fmt.Sprintf("Versions below %d are retired. To accept one again, repeat this command with its "+
			"number in --before.", before))
	}

	m := k.MultiRegionConfiguration
	if m == nil {
		return
	}
	command := fmt.Sprintf("lockstep key rotation retire %s --before %d", k.KeyID, before)
	if wait != "" {
		command += " --wait " + wait
	}
	for _, other := range append(m.ReplicaKeys, m.PrimaryKey) {
		if other.Region != k.Region {
			a.Warn(fmt.Sprintf("Each region has its own minimum. To set this one in %s, run '%s --region %[1]s'.",
				other.Region, command))
		}
	}
}
