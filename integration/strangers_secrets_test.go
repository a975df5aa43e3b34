package integration

import (
	"context"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

// secretTries returns another tenant's attempts to use a secret's name, or to use a key for its own secrets.
func secretTries() map[*kms.Operation][]try {
	byName := func(do func(ctx context.Context, cl *client.Client, name string) error) []try {
		return []try{{"a secret", func(ctx context.Context, _ *tenant, cl *client.Client, of *tenantRefs) error {
			return do(ctx, cl, "kv/"+of.name)
		}}}
	}
	byVersion := func(do func(*client.Client, context.Context, *kms.SecretVersionsRequest, ...client.Option) error) []try {
		return byName(func(ctx context.Context, cl *client.Client, name string) error {
			return do(cl, ctx, &kms.SecretVersionsRequest{Name: name, Versions: []int{1}})
		})
	}
	return map[*kms.Operation][]try{
		kms.OpPutSecret: byKey(func(ctx context.Context, cl *client.Client, key string) error {
			_, err := cl.PutSecret(ctx, &kms.PutSecretRequest{Name: "kv/mine", KeyID: key, Value: []byte("{}")})
			return err
		}),
		kms.OpListSecrets: byKey(func(ctx context.Context, cl *client.Client, key string) error {
			_, err := cl.ListSecrets(ctx, &kms.ListSecretsRequest{KeyID: key})
			return err
		}),
		kms.OpGetSecret: byName(func(ctx context.Context, cl *client.Client, name string) error {
			_, err := cl.GetSecret(ctx, &kms.GetSecretRequest{Name: name})
			return err
		}),
		kms.OpDescribeSecret: byName(func(ctx context.Context, cl *client.Client, name string) error {
			_, err := cl.DescribeSecret(ctx, &kms.SecretRequest{Name: name})
			return err
		}),
		kms.OpDestroySecret: byName(func(ctx context.Context, cl *client.Client, name string) error {
			return cl.DestroySecret(ctx, &kms.SecretRequest{Name: name})
		}),
		kms.OpDeleteSecretVersions:   byVersion((*client.Client).DeleteSecretVersions),
		kms.OpUndeleteSecretVersions: byVersion((*client.Client).UndeleteSecretVersions),
		kms.OpDestroySecretVersions:  byVersion((*client.Client).DestroySecretVersions),
	}
}
