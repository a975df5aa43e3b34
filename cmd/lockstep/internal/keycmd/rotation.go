package keycmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) rotation() *cobra.Command {
	return cli.Group("rotation", "Rotate a key automatically, and list or retire its versions",
		"Rotation gives a symmetric key a new version; older ciphertexts stay readable until you retire their "+
			"versions. 'lockstep key rotate' rotates a key immediately.\n\n"+cli.KeyHelp,
		a.rotationEnable(), a.rotationDisable(), a.rotationStatus(), a.rotationList(), a.rotationRetire())
}

func (a commands) rotate() *cobra.Command {
	rotate := func(c *client.Client, ctx context.Context, r *kms.KeyRequest, o ...client.Option) (*kms.KeyAnswer,
		error) {
		answer, err := c.RotateKeyOnDemand(ctx, r, o...)
		if err == nil {
			a.Remark(rotated(&answer.Key))
		}
		return answer, err
	}

	return a.singleKeyCommand("rotate", "Rotate a key now; existing ciphertexts can still be decrypted",
		cli.NewOperation(kms.OpRotateKeyOnDemand, rotate))
}

// rotated says what a rotation has done.
func rotated(k *kms.KeyMetadata) string {
	if n := len(k.WaitingVersions); n > 0 {
		return fmt.Sprintf("Rotated the key to version %d, which encrypts once the other sites have it.",
			k.WaitingVersions[n-1])
	}
	return fmt.Sprintf("Rotated the key to version %d. The rotation retires no earlier version.", k.CurrentKeyVersion)
}

func describeVersions(w io.Writer, k *kms.KeyMetadata) {
	cli.NonZeroPairs(w, "VERSION", k.CurrentKeyVersion)
	if k.PinnedVersion > 0 {
		cli.Row(w, "VERSION", fmt.Sprintf("%d; only the Vault API uses the key's other versions", k.PinnedVersion))
	}
	describeWaiting(w, k.WaitingVersions)
	if k.MinDecryptionVersion > 0 {
		cli.Row(w, "DECRYPTS", fmt.Sprintf("version %d and later", k.MinDecryptionVersion))
	}
}

func describeRotation(w io.Writer, s *kms.KeyRotationStatusAnswer) {
	cli.Pairs(w, "KEY ARN", s.KeyID, "AUTOMATIC", s.KeyRotationEnabled)
	cli.NonZeroPairs(w, "PERIOD", formatDays(s.RotationPeriodInDays), "NEXT", s.NextRotationDate)
	cli.Row(w, "ON DEMAND", s.OnDemandRotations)
	if s.WaitingVersion > 0 {
		describeWaiting(w, []int{s.WaitingVersion})
	}
}

func describeWaiting(w io.Writer, versions []int) {
	if n := len(versions); n > 0 {
		cli.Row(w, "WAITING", fmt.Sprintf("version %d is not in use until the other sites have it", versions[n-1]))
	}
}

func (a commands) rotationEnable() *cobra.Command {
	r := &kms.EnableKeyRotationRequest{}
	var period int
	cmd := &cobra.Command{Use: "enable KEY", Short: "Turn automatic rotation on",
		Example: "  lockstep key rotation enable alias/app\n  lockstep key rotation enable alias/app --period 90"}
	cmd.Flags().IntVar(&period, "period", 0, "days between two rotations, 90 to 2560 (default: the key's current "+
		"period, or 365 if automatic rotation is off)")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpEnableKeyRotation, a.enableKeepingPeriod), r,
		func(args []string) error {
			r.KeyID = args[0]
			if cmd.Flags().Changed("period") {
				r.RotationPeriodInDays = &period
			}
			return nil
		}, describeRotation)
}

// enableKeepingPeriod sends the key's current period if r has none, because the API would replace it with its default.
func (a commands) enableKeepingPeriod(c *client.Client, ctx context.Context, r *kms.EnableKeyRotationRequest,
	o ...client.Option) (*kms.KeyRotationStatusAnswer, error) {
	if r.RotationPeriodInDays != nil {
		return c.EnableKeyRotation(ctx, r, o...)
	}

	status, err := c.GetKeyRotationStatus(ctx, &kms.KeyRequest{KeyID: r.KeyID})
	switch {
	case cli.IsTransient(err):
		return nil, err
	case err != nil:
		a.Warn(fmt.Sprintf("Warning: the key's current period could not be read (%s), so any earlier period was "+
			"replaced. To choose one, use --period.", kms.CodeOf(err)))
	case status.RotationPeriodInDays != 0:
		days := status.RotationPeriodInDays
		kept, err := c.EnableKeyRotation(ctx, &kms.EnableKeyRotationRequest{KeyID: r.KeyID,
			RotationPeriodInDays: &days}, o...)
		switch code := kms.CodeOf(err); code {
		case kms.CodeIdempotencyMismatch: // The command is being repeated, and its first run sent no period.
		case kms.CodeAccessDenied, kms.CodeValidation:
			a.Warn(fmt.Sprintf("Warning: the period of %s could not be kept (%s), and was replaced.",
				text.Count(days, "day"), code))
		default:
			return kept, err
		}
	}

	return c.EnableKeyRotation(ctx, r, o...)
}

func (a commands) rotationDisable() *cobra.Command {
	r := &kms.KeyRequest{}
	cmd := &cobra.Command{Use: "disable KEY", Short: "Turn automatic rotation off",
		Example: "  lockstep key rotation disable alias/app"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpDisableKeyRotation, (*client.Client).DisableKeyRotation), r,
		cli.ArgsInto(&r.KeyID), describeRotation)
}

func (a commands) rotationStatus() *cobra.Command {
	r := &kms.KeyRequest{}
	cmd := &cobra.Command{Use: "status KEY", Short: "Show a key's rotation settings", Example: "  lockstep key rotation status alias/app"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpGetKeyRotationStatus, (*client.Client).GetKeyRotationStatus),
		r, cli.ArgsInto(&r.KeyID), describeRotation)
}
