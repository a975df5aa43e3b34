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
	cmd := cli.Grave(&cobra.Command{Use: "retire KEY", Short: "Stop a key's earlier versions from decrypting",
		Args: cli.Exactly("KEY"),
		Long: `Finishes a rotation: in every API, versions below the current one, or below
--before, no longer decrypt. Re-encrypt your data first. The command shows who
last used those versions, but an unused version may still protect stored data.

` + readLate + `

It needs the permission kms:DisableKey, or kms:EnableKey to lower the minimum.
It applies to one region of a multi-Region key. Managed keys cannot be retired.

` + cli.KeyHelp,
		Example: "  lockstep key rotation retire alias/app --before 3 --wait all\n" +
			"  lockstep key rotation retire alias/app --before 1   # accepts all versions"})
	cmd.Flags().IntVar(&before, "before", 0, "retire the versions below `N` (default: the current version)")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		r := &kms.RetireKeyVersionsRequest{KeyID: args[0]}
		if cmd.Flags().Changed("before") {
			r.Before = &before
		}
		if r.Before != nil && before < 1 {
			return cli.UsageErrorf("--before must be at least 1")
		}

		c, err := a.Connect()
		if err == nil && !yes && before != 1 {
			err = a.confirmRetirement(cmd.Context(), c, r)
		}
		if err != nil {
			return err
		}
		return cli.Call(cmd.Context(), a.App, c, a.retire, r, describeKey)
	}
	return cli.Calls(a.WriteFlags(cmd), "DisableKey", "EnableKey", "DescribeKey", "GetKeyLastUsage")
}

// confirmRetirement shows what r would retire, and asks. It fixes the version in r, so that a rotation in between does
// not retire more than the user has agreed to.
func (a commands) confirmRetirement(ctx context.Context, c *client.Client, r *kms.RetireKeyVersionsRequest) error {
	which := "the versions below the current one"
	described, err := c.DescribeKey(ctx, &kms.DescribeKeyRequest{KeyID: r.KeyID})
	if err != nil && kms.CodeOf(err) != kms.CodeAccessDenied {
		return err
	}
	if err == nil {
		k := &described.Key
		current := k.CurrentKeyVersion
		if current > 0 && len(k.WaitingVersions) == 0 { // Otherwise the node has more to say.
			r.Before = cmp.Or(r.Before, &current)
			if *r.Before > current {
				return fmt.Errorf("--before cannot be above the key's latest version, which is %d", current)
			}
		}
		if retiresNothing(k, r.Before) {
			return nil
		}
	}
	if r.Before != nil {
		which = fmt.Sprint("the versions below ", *r.Before)
	}

	uses := readVersionUses(ctx, c, r.KeyID)
	isAffected := func(v kms.VersionUse) bool { return !v.Retired && (r.Before == nil || v.KeyVersion < *r.Before) }
	preview := func(w io.Writer) {
		uses.print(w, isAffected)
		fmt.Fprintf(w, "\n%s %s\n", mayProtectData, readLate)
	}
	if !a.CanAsk() {
		err := a.Print(uses, preview)
		return cmp.Or(err, fmt.Errorf("nothing was retired: pass --yes to retire %s", which))
	}

	a.Show(preview)
	agreed, err := a.Confirm("\n", "retire "+which)
	if err == nil && !agreed {
		return errors.New("nothing was retired")
	}
	return err
}

// retiresNothing reports whether a node would refuse the minimum, or would accept no fewer versions afterwards.
func retiresNothing(k *kms.KeyMetadata, before *int) bool {
	if k.KeyManager == kms.ManagerAWS {
		return true
	}
	return before != nil && *before <= max(k.MinDecryptionVersion, 1)
}

// retire calls RetireKeyVersions, and says what is left to do.
func (a commands) retire(c *client.Client, ctx context.Context, r *kms.RetireKeyVersionsRequest, o ...client.Option) (
	*kms.KeyAnswer, error) {
	answer, err := c.RetireKeyVersions(ctx, r, o...)
	if err != nil {
		return nil, err
	}

	k := &answer.Key
	before := max(k.MinDecryptionVersion, 1)
	if before == 1 {
		a.Remark("No version is retired: all versions of the key decrypt.")
	} else {
		a.Remark(fmt.Sprintf("Versions below %d are retired. To accept one again, repeat this command with its "+
			"number in --before.", before))
	}

	if m := k.MultiRegionConfiguration; m != nil {
		for _, other := range append(m.ReplicaKeys, m.PrimaryKey) {
			if other.Region != k.Region {
				a.Remark(fmt.Sprintf("Each region has its own minimum. Also run 'lockstep key rotation retire %s "+
					"--before %d --region %s'.", k.KeyID, before, other.Region))
			}
		}
	}
	return answer, nil
}
