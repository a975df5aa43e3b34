package statuscmd

import (
	"context"
	"slices"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// judgeTrust warns about roles that strangers can assume. It reads the policies itself, so it works in any account.
func judgeTrust(ctx context.Context, r *status.Report, to *client.Client) error {
	q := new(kms.ListRequest)
	next := func(page *kms.ListRolesAnswer) string { return page.NextMarker }
	for page, err := range cli.Pages(ctx, to, (*client.Client).ListRoles, q, &q.Marker, next) {
		if err != nil {
			return err
		}
		for _, role := range page.Roles {
			var faults []string
			if d, err := policy.Parse(policy.TrustPolicy, role.AssumeRolePolicyDocument); err == nil {
				faults = d.Faults()
			}
			for _, fault := range faults {
				r.WarnOfPolicy(kms.PolicyFault{ARN: role.ARN, Fault: fault})
			}
			for _, warning := range policy.OpenTrust(role.AssumeRolePolicyDocument) {
				if !slices.Contains(faults, warning) {
					r.Warn(status.OpenTrust, role.Name, warning)
				}
			}
		}
	}
	return nil
}
