package keycmd

import (
	"context"
	"strings"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/internal/listing"
	"github.com/lockstep-kms/lockstep/kms"
)

const maxNamedSecrets = 20

// dependentSecrets says which secrets are encrypted under a key, or returns "" if none is. It uses the caller's own
// permission to list them, so it reveals nothing new.
func dependentSecrets(ctx context.Context, c *client.Client, arn string) string {
	const depend = "These secrets depend on the key, and cannot be read while the key is pending import: "
	list := "'lockstep secret list --key " + arn[strings.LastIndex(arn, "/")+1:] + "'"
	q := &kms.ListSecretsRequest{KeyID: arn, Limit: 1000}
	var names []string
	for page, err := range listing.Pages(&q.Marker, func(a *kms.ListSecretsAnswer) string { return a.NextMarker },
		func() (*kms.ListSecretsAnswer, error) { return c.ListSecrets(ctx, q) }) {
		if err != nil {
			return "Could not check whether secrets depend on the key (" + string(kms.CodeOf(err)) +
				"). Anyone who may list secrets and describe the key can run " + list + "."
		}
		if names = append(names, page.Names...); len(names) > maxNamedSecrets {
			return depend + strings.Join(names[:maxNamedSecrets], ", ") + " and more. To list them all, run " +
				list + "."
		}
	}
	if len(names) == 0 {
		return ""
	}
	return depend + strings.Join(names, ", ")
}
