package iamcmd

import (
	"context"
	"strings"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// callWhoCan extends WhoCan, which knows only keys, to secrets: it simulates the action for each identity.
func callWhoCan(c *client.Client, ctx context.Context, r *kms.WhoCanRequest, opts ...client.Option) (
	*kms.WhoCanAnswer, error) {
	if !strings.HasPrefix(r.Action, "kv:") {
		return c.WhoCan(ctx, r, opts...)
	}
	all, err := listPrincipals(ctx, c)
	if err != nil {
		return nil, err
	}
	answer := &kms.WhoCanAnswer{}
	for _, who := range all {
		v, err := c.SimulatePrincipalPolicy(ctx, &kms.SimulateRequest{PrincipalARN: who.ARN, Action: r.Action,
			Resource: strings.TrimPrefix(r.KeyID, kms.AliasPrefix)}) // The name was resolved as a key's.
		if err != nil {
			return nil, err
		}
		if v.Verdict.Decision == "allowed" {
			answer.Allowed = append(answer.Allowed, v.Verdict)
		}
	}
	return answer, nil
}

// listPrincipals returns the root, the users and the roles of the caller's account.
func listPrincipals(ctx context.Context, c *client.Client) ([]kms.IdentityEntry, error) {
	me, err := c.GetCallerIdentity(ctx)
	if err != nil {
		return nil, err
	}
	partition, _, _ := strings.Cut(strings.TrimPrefix(me.ARN, "arn:"), ":")
	root := kms.Identity{Account: me.Account, Type: kms.TypeRoot}
	all := []kms.IdentityEntry{{ARN: root.ARN(partition)}}
	var users, roles kms.ListRequest
	nextUsers := func(page *kms.ListUsersAnswer) string { return page.NextMarker }
	for page, err := range cli.Pages(ctx, c, (*client.Client).ListUsers, &users, &users.Marker, nextUsers) {
		if err != nil {
			return nil, err
		}
		all = append(all, page.Users...)
	}
	nextRoles := func(page *kms.ListRolesAnswer) string { return page.NextMarker }
	for page, err := range cli.Pages(ctx, c, (*client.Client).ListRoles, &roles, &roles.Marker, nextRoles) {
		if err != nil {
			return nil, err
		}
		all = append(all, page.Roles...)
	}
	return all, nil
}
