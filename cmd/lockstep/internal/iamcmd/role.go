package iamcmd

import (
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) role() *cobra.Command {
	k := roleKind()
	return cli.Group("role", "Manage roles, trust policies and permissions",
		"A role has no access keys. A principal that is named in the trust policy can assume the role ('lockstep "+
			"assume-role') to get\ntemporary credentials.",
		a.roleCreate(),
		getCommand(a, k, cli.NewOperation(kms.OpGetRole, (*client.Client).GetRole),
			func(answer *kms.RoleAnswer) *kms.IdentityEntry { return &answer.Role }),
		listCommand(a, k, cli.NewOperation(kms.OpListRoles, (*client.Client).ListRoles),
			func(all *kms.ListRolesAnswer) (*[]kms.IdentityEntry, *string) {
				return &all.Roles, &all.NextMarker
			}),
		a.deleteCommand(k, "Remove its policies first."),
		a.roleUpdate(), a.roleTrust(), a.revokeSessions(), a.secretID(),
		a.tag(k), a.untag(k), a.policies(k), a.boundary(k))
}

func describeRole(w io.Writer, answer *kms.RoleAnswer) { describeIdentity(w, &answer.Role) }

func (a commands) roleCreate() *cobra.Command {
	r := &kms.CreateRoleRequest{}
	var trust string
	var longest time.Duration
	cmd := &cobra.Command{Use: "create NAME", Short: "Create a role",
		Long: `Creates a role. Its trust policy says who may assume it, and its other policies
say what it may do. --issuer and --subject generate a trust policy that accepts
the issuer's tokens for the specified subjects. The generated policy also
requires the token's audience to be one of the OIDC provider's current client
IDs. The role does not accept client IDs that you add to the provider later. For
any other trust policy, use --trust.

--claim-tag copies a claim into a session tag, which policies can use as
${aws:PrincipalTag/TAG}. Specify a nested claim with a JSON pointer. A login
fails if the claim is missing, is a list, or contains a slash or wildcard.`,
		Example: `  lockstep role create build --issuer https://gitlab.com --subject 'project_path:acme/shop:*'
  lockstep role create pods --issuer https://k8s.internal --subject '*' --claim-tag ns=/kubernetes.io/namespace
  lockstep role create ci --trust trust.json --max-session 2h --description "pipelines"`}
	f := cmd.Flags()
	f.StringVar(&trust, "trust", "", "JSON file with the trust policy, - for standard input")
	f.StringVar(&r.Description, "description", "", "description of the role")
	f.DurationVar(&longest, "max-session", 0, "maximum session duration, 1h to 12h (default 1h)")
	pathVar(cmd, &r.Path)
	cli.TagVar(cmd, &r.Tags)
	boundaryVar(cmd, &r.PermissionsBoundary)
	var web trustFlags
	web.define(cmd)
	claimTags := claimTagFlag(cmd)
	cmd.MarkFlagsOneRequired("trust", "issuer")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpCreateRole, (*client.Client).CreateRole), r,
		func(args []string) (err error) {
			r.Name = args[0]
			if r.MaxSessionDuration, err = flagSeconds(cmd, "max-session", longest); err != nil {
				return err
			}
			if r.ClaimTags, err = parseClaimTags(*claimTags); err != nil {
				return err
			}
			r.AssumeRolePolicyDocument, err = a.readTrust(cmd.Context(), web, trust)
			return err
		}, describeRole)
}

// flagSeconds returns the value of a duration flag in seconds, or nil if the flag was not given.
func flagSeconds(cmd *cobra.Command, flag string, d time.Duration) (*int, error) {
	if !cmd.Flags().Changed(flag) {
		return nil, nil
	}
	if d%time.Second != 0 {
		return nil, cli.UsageErrorf("--%s must be a whole number of seconds, not %s", flag, d)
	}
	n := int(d / time.Second)
	return &n, nil
}

func (a commands) roleUpdate() *cobra.Command {
	r := &kms.UpdateRoleRequest{}
	cmd := &cobra.Command{Use: "update NAME", Short: "Change a role's description, session or login settings",
		Long: `Changes the specified settings. To clear a setting, use 0 or an empty string.
--claim-tag replaces all claim tags; existing sessions keep their tags.

--token-ttl sets the lifetime of Vault tokens. It also limits the duration of
the role's sessions in the other APIs. To let clients extend a token by renewing
it, either set --token-max-ttl higher than --token-ttl, or set --token-periodic.

Service tokens from Keycloak, Entra ID and Google need --any-azp. It is safe if
the trust policy requires the service's exact subject. Otherwise, any client
that can obtain a token for your audience might log in.`,
		Example: `  lockstep role update shop --max-session 4h
  lockstep role update shop --description=
  lockstep role update billing --any-azp
  lockstep role update ci --role-id ci --token-ttl 20m --token-max-ttl 4h`}
	f := cmd.Flags()
	o := &optionalFlags{cmd: cmd}
	optional(o, &r.Description, f.String, "description", "description of the role")
	o.seconds(&r.MaxSessionDuration, "max-session", "maximum session duration, 1h to 12h")
	optional(o, &r.RoleID, f.String, "role-id", "role_id of AppRole logins")
	o.seconds(&r.SecretIDTTL, "secret-id-ttl", "maximum lifetime of a new secret ID")
	optional(o, &r.SecretIDUses, f.Int, "secret-id-uses", "maximum number of logins for each new secret ID")
	o.seconds(&r.TokenTTL, "token-ttl", "lifetime of a new token")
	o.seconds(&r.TokenMaxTTL, "token-max-ttl", "maximum lifetime of a token, including renewals (default --token-ttl)")
	optional(o, &r.TokenPeriodic, f.Bool, "token-periodic",
		"issue periodic tokens; each renewal is valid for --token-ttl, and by default renewals are unlimited")
	optional(o, &r.TokenUses, f.Int, "token-uses", "number of requests that a token may make")
	optional(o, &r.AnyAZP, f.Bool, "any-azp", "accept JWTs whose azp (authorized party) claim is not a client ID of "+
		"the issuer")
	o.seconds(&r.ClockLeeway, "clock-leeway", "allowed clock skew for JWTs (default 5m)")
	claimTags := claimTagFlag(cmd)
	cmd.MarkFlagsOneRequired(append(o.names, "claim-tag")...)
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpUpdateRole, (*client.Client).UpdateRole), r,
		func(args []string) error {
			r.Name = args[0]
			mapping, err := parseClaimTags(*claimTags)
			if err != nil {
				return err
			}
			if mapping != nil {
				r.ClaimTags = &mapping
			}
			return o.read()
		}, describeRole)
}

func (a commands) roleTrust() *cobra.Command {
	r := &kms.UpdateAssumeRolePolicyRequest{}
	cmd := &cobra.Command{Use: "trust NAME [FILE]", Short: "Replace a role's trust policy", Args: cli.Between(1, 2, "NAME", "FILE"),
		Long: `Replaces a role's trust policy, which defines who may assume it, with the JSON
document in FILE or on standard input. With --issuer and --subject, the command
instead generates a policy that accepts the issuer's tokens for the specified
subjects. Existing sessions stay valid; 'lockstep role revoke-sessions' ends
them.`,
		Example: "  lockstep role trust shop trust.json --wait all\n  lockstep role trust shop < trust.json"}
	var web trustFlags
	web.define(cmd)
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpUpdateAssumeRolePolicy,
		(*client.Client).UpdateAssumeRolePolicy), r, func(args []string) (err error) {
		r.Name = args[0]
		r.PolicyDocument, err = a.readTrust(cmd.Context(), web, optionalArg(args, 1))
		return err
	}, describeRole)
}

func (a commands) revokeSessions() *cobra.Command {
	r := &kms.RevokeSessionsRequest{}
	var before string
	cmd := &cobra.Command{Use: "revoke-sessions NAME", Short: "Revoke the sessions of a role",
		Long: "Revokes all existing sessions of a role, or those issued before a given time. The role can still be assumed.",
		Example: "  lockstep role revoke-sessions shop --wait all\n  lockstep role revoke-sessions shop --before " +
			"2027-01-31T12:00:00Z"}
	cmd.Flags().StringVar(&before, "before", "", "only sessions issued before this time, such as 2027-01-31T12:00:00Z")
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpRevokeSessions, (*client.Client).RevokeSessions), r,
		func(args []string) error {
			r.Name = args[0]
			if before == "" {
				return nil
			}
			at, err := time.Parse(time.RFC3339, before)
			if err != nil {
				return cli.UsageErrorf("--before must be a time such as 2027-01-31T12:00:00Z, not %q", before)
			}
			at = at.UTC()
			r.Before = &at
			return nil
		}, describeRole)
}
