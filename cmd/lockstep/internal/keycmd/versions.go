package keycmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// versionUses is what a command could learn about the uses of a key's earlier versions.
type versionUses struct {
	Usage   *kms.VersionUsage `json:"version_usage,omitempty"`
	Unknown string            `json:"version_usage_unknown,omitempty"` // why Usage is missing

	onlyIn string // the region, if the key is also in others
}

func readVersionUses(ctx context.Context, c *client.Client, key string) versionUses {
	answer, err := c.GetKeyLastUsage(ctx, &kms.KeyRequest{KeyID: key})
	switch {
	case kms.CodeOf(err) == kms.CodeAccessDenied:
		return versionUses{Unknown: "you lack the permission kms:GetKeyLastUsage"}
	case err != nil:
		return versionUses{Unknown: strings.TrimSuffix(cli.OneLine(err), ".")}
	case answer.VersionUsage == nil:
		return versionUses{Unknown: "the key has no earlier symmetric version"}
	}

	uses := versionUses{Usage: answer.VersionUsage}
	if ref, err := kms.ParseKeyRef(answer.KeyID); err == nil && strings.HasPrefix(ref.ID, "mrk-") {
		uses.onlyIn = ref.Scope.Region
	}
	return uses
}

// print shows the uses of the versions that pass a test.
func (u versionUses) print(w io.Writer, isShown func(kms.VersionUse) bool) {
	if u.Usage == nil {
		fmt.Fprintf(w, "The last uses of earlier versions are unknown: %s.\n", u.Unknown)
		return
	}

	for _, v := range u.Usage.Versions {
		if !isShown(v) {
			continue
		}
		state := "still decrypts"
		if v.Retired {
			state = "retired"
		}
		cli.Pairs(w, fmt.Sprint("VERSION ", v.KeyVersion), fmt.Sprintf("%s (material %.12s)", state, v.KeyMaterialID),
			"  DECRYPTED", describeLastUse(v.LastDecrypt), "  RE-ENCRYPTED", describeLastUse(v.LastReEncrypt))
		if use := v.LastRequested; use != nil {
			cli.Row(w, "  REQUESTED", describeLastUse(use)+", for "+use.Operation)
		}
		if use := v.LastRefused; use != nil {
			cli.Row(w, "  REFUSED", describeLastUse(use)+", for "+use.Operation)
		}
	}

	fmt.Fprintf(w, "\nUses are known since %s. The audit log has earlier ones.\n",
		u.Usage.KnownSince.UTC().Format(time.RFC3339))
	if u.onlyIn != "" {
		fmt.Fprintf(w, "This covers only %s. Check the key's other regions with --region.\n", u.onlyIn)
	}
	if silent := u.Usage.SilentNodes; len(silent) > 0 {
		fmt.Fprintf(w, "Warning: uses are unknown on nodes that did not respond or are sealed: %s.\n",
			strings.Join(silent, ", "))
	}
	for _, warning := range u.Usage.Warnings {
		fmt.Fprintf(w, "Warning: %s\n", cli.Cell(warning))
	}
}

func describeLastUse(u *kms.UseEntry) string {
	if u == nil {
		return "no known use"
	}
	return u.At.UTC().Format(time.RFC3339) + " by " + u.PrincipalARN
}

// rotationsWithUses is the output of 'key rotation list'.
type rotationsWithUses struct {
	kms.ListKeyRotationsAnswer
	versionUses
}

func (a commands) rotationList() *cobra.Command {
	r := &kms.ListKeyRotationsRequest{}
	var all bool
	cmd := &cobra.Command{Use: "list KEY", Short: "List a key's rotations, and who still uses its earlier versions",
		Args: cli.Exactly("KEY"),
		Long: `Lists a key's rotations. It then shows when and by whom each earlier version
was last used, in these rows:

  DECRYPTED      it decrypted, or verified an HMAC
  RE-ENCRYPTED   data was moved from it
  REQUESTED      a Vault client chose it with key_version
  REFUSED        a call failed because the version was retired

That part needs the permission kms:GetKeyLastUsage.
A node forgets these uses when it is sealed or stops, and reading a secret does
not count.

` + cli.KeyHelp,
		Example: "  lockstep key rotation list alias/app\n" +
			"  lockstep key rotation list alias/app --all-material -o json"}
	cmd.Flags().BoolVar(&all, "all-material", false, "also list the initial material and material pending rotation")
	page := cli.Page{Limit: &r.Limit, Marker: &r.Marker}
	cli.PageFlags(cmd, page)

	var uses *versionUses // nil if the key has no earlier version
	list := func(c *client.Client, ctx context.Context, r *kms.ListKeyRotationsRequest, o ...client.Option) (
		*rotationsWithUses, error) {
		answer, err := c.ListKeyRotations(ctx, r, o...)
		if err != nil {
			return nil, err
		}
		if uses == nil && hasEarlierVersion(answer.Rotations) {
			uses = new(readVersionUses(ctx, c, r.KeyID))
		}
		return &rotationsWithUses{*answer, *cmp.Or(uses, &versionUses{})}, nil
	}

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		r.KeyID = args[0]
		if all {
			r.IncludeKeyMaterial = "ALL_KEY_MATERIAL"
		}

		parts := func(l *rotationsWithUses) (*[]kms.RotationEntry, *string) { return &l.Rotations, &l.NextMarker }
		err := cli.List(cmd.Context(), a.App, list, r, page, parts, printRotations)
		if err != nil || uses == nil || a.WantsJSON() {
			return err
		}
		return a.Print(uses, func(w io.Writer) {
			fmt.Fprintln(w)
			uses.print(w, func(kms.VersionUse) bool { return true })
			fmt.Fprintln(w, mayProtectData)
		})
	}
	return cli.Calls(cmd, "ListKeyRotations", "GetKeyLastUsage")
}

func hasEarlierVersion(all []kms.RotationEntry) bool {
	return slices.ContainsFunc(all, func(e kms.RotationEntry) bool {
		isCompleted := e.KeyMaterialState == "CURRENT" && e.RotationType != ""
		return isCompleted || e.KeyMaterialState == "NON_CURRENT"
	})
}

// printRotations puts the version last, because scripts count the columns.
func printRotations(w io.Writer, rotations []kms.RotationEntry) {
	cli.Spare(w, "IMPORT", "EXPIRES", "DESCRIPTION", "MATERIAL ID")
	cli.Row(w, "MATERIAL ID", "STATE", "ROTATED", "TYPE", "IMPORT", "EXPIRES", "DESCRIPTION", "VERSION")
	for _, e := range rotations {
		version := ""
		if e.KeyVersion > 0 {
			version = strconv.Itoa(e.KeyVersion)
		}
		cli.Row(w, e.KeyMaterialID, e.KeyMaterialState, e.RotationDate, e.RotationType, e.ImportState, e.ValidTo,
			e.KeyMaterialDescription, version)
	}
}
