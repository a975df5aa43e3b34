package statuscmd

import (
	"context"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// judgeTrust warns about roles that strangers can assume. It reads the policies itself, so it works with older nodes.
func judgeTrust(ctx context.Context, r *status.Report, to *client.Client) error {
	q := new(kms.ListRequest)
	next := func(page *kms.ListRolesAnswer) string { return page.NextMarker }
	for page, err := range cli.Pages(ctx, to, (*client.Client).ListRoles, q, &q.Marker, next) {
		if err != nil {
			return err
		}
		for _, role := range page.Roles {
			for _, warning := range policy.OpenTrust(role.AssumeRolePolicyDocument) {
				r.Warn(status.OpenTrust, role.Name, warning)
			}
		}
	}
	return nil
}
