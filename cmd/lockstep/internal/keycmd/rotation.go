package keycmd

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) rotation() *cobra.Command {
	return cli.Group("rotation", "Rotate a key automatically, and list its rotations",
		"Rotation gives a symmetric key new material; older ciphertexts stay readable. 'lockstep key rotate' "+
			"rotates a key immediately.\n\n"+cli.KeyHelp,
		a.rotationEnable(), a.rotationDisable(), a.rotationStatus(), a.rotationList())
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
	cmd.Flags().IntVar(&period, "period", 0, "days between two rotations, 90 to 2560 (default: the key's previous "+
		"period, or 365 if none was set)")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpEnableKeyRotation, (*client.Client).EnableKeyRotation), r,
		func(args []string) error {
			r.KeyID = args[0]
			if cmd.Flags().Changed("period") {
				r.RotationPeriodInDays = &period
			}
			return nil
		}, describeRotation)
}

func (a commands) rotationDisable() *cobra.Command {
	r := &kms.KeyRequest{}
	cmd := cli.Grave(&cobra.Command{Use: "disable KEY", Short: "Turn automatic rotation off",
		Example: "  lockstep key rotation disable alias/app"})
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpDisableKeyRotation, (*client.Client).DisableKeyRotation), r,
		cli.ArgsInto(&r.KeyID), describeRotation)
}

func (a commands) rotationStatus() *cobra.Command {
	r := &kms.KeyRequest{}
	cmd := &cobra.Command{Use: "status KEY", Short: "Show a key's rotation settings", Example: "  lockstep key rotation status alias/app"}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpGetKeyRotationStatus, (*client.Client).GetKeyRotationStatus),
		r, cli.ArgsInto(&r.KeyID), describeRotation)
}

func (a commands) rotationList() *cobra.Command {
	r := &kms.ListKeyRotationsRequest{}
	var all bool
	cmd := &cobra.Command{Use: "list KEY", Short: "List a key's rotations",
		Example: "  lockstep key rotation list alias/app\n  lockstep key rotation list alias/app --all-material -o json"}
	cmd.Flags().BoolVar(&all, "all-material", false, "also list the initial material and material pending rotation")
	return cli.ListCommand(a.App, cmd, cli.NewOperation(kms.OpListKeyRotations, (*client.Client).ListKeyRotations), r,
		cli.Page{Limit: &r.Limit, Marker: &r.Marker},
		func(args []string) error {
			r.KeyID = args[0]
			if all {
				r.IncludeKeyMaterial = "ALL_KEY_MATERIAL"
			}
			return nil
		},
		func(all *kms.ListKeyRotationsAnswer) (*[]kms.RotationEntry, *string) {
			return &all.Rotations, &all.NextMarker
		},
		func(w io.Writer, rotations []kms.RotationEntry) {
			cli.Row(w, "MATERIAL ID", "STATE", "ROTATED", "TYPE", "IMPORT", "EXPIRES", "DESCRIPTION")
			for _, e := range rotations {
				cli.Row(w, e.KeyMaterialID, e.KeyMaterialState, e.RotationDate, e.RotationType, e.ImportState, e.ValidTo, e.KeyMaterialDescription)
			}
		})
}
