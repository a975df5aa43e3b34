package iamcmd

import (
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/auth/policy"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// assumeOptions holds the flags and arguments of assume-role.
type assumeOptions struct {
	request    kms.AssumeRoleRequest
	duration   time.Duration
	policyFile string
	tokenFile  string
	format     *credentialFormat
}

func (a commands) assumeRole() *cobra.Command {
	o := &assumeOptions{}
	cmd := &cobra.Command{Use: "assume-role ROLE", Short: "Get temporary credentials for a role",
		Args: cli.Exactly("ROLE"),
		Long: `Gets temporary credentials for a role. The role's trust policy must allow you to
assume it. If you have no Lockstep credentials, use the token of an OpenID
Connect issuer (--web-identity-token-file). With a client certificate you get
the role that the certificate is mapped to, and the session has the
certificate's serial number as its name.

Session policies (--policy-file, --policy-arn) narrow what the session may do. With --export the credentials are
printed as lines that a POSIX shell evaluates: eval "$(lockstep assume-role ROLE --session-name NAME --export)".
With --credential-process they are printed for AWS clients, which run the command from their configuration file:
credential_process = lockstep assume-role ROLE --session-name NAME --credential-process`,
		Example: `  lockstep assume-role arn:aws:iam::111122223333:role/shop --session-name ann
  lockstep assume-role arn:aws:iam::111122223333:role/shop --session-name ann --duration 15m --policy-file narrow.json
  lockstep assume-role arn:aws:iam::111122223333:role/ci --session-name build-4711 --web-identity-token-file token.jwt --export > session.env
  lockstep assume-role arn:aws:iam::111122223333:role/shop --account 111122223333 --client-cert shop.pem --client-key shop-key.pem --credential-process`,
		RunE: func(cmd *cobra.Command, args []string) error {
			o.request.RoleARN = args[0]
			return a.runAssumeRole(cmd, o)
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.request.RoleSessionName, "session-name", "",
		"session name for the ARN and the audit log; required without a client certificate")
	f.DurationVar(&o.duration, "duration", 0, "lifetime, from 15m to the role's maximum (default 1h)")
	f.StringVar(&o.policyFile, "policy-file", "", "JSON file with a session policy, - for standard input")
	f.StringArrayVar(&o.request.PolicyARNs, "policy-arn", nil, "managed policy to use as a session policy, repeatable")
	cli.TagVar(cmd, &o.request.Tags)
	f.StringArrayVar(&o.request.TransitiveTagKeys, "transitive-tag", nil,
		"name of a session tag (--tag) that persists through role chaining, repeatable")
	f.StringVar(&o.request.ExternalID, "external-id", "", "external ID required by the trust policy")
	f.StringVar(&o.tokenFile, "web-identity-token-file", "", "file with the token of an OpenID Connect issuer, - for standard input")
	o.format = credentialFormatFlags(cmd)
	cmd.MarkFlagsMutuallyExclusive("web-identity-token-file", "tag")
	cmd.MarkFlagsMutuallyExclusive("web-identity-token-file", "transitive-tag")
	cmd.MarkFlagsMutuallyExclusive("web-identity-token-file", "external-id")
	return cli.Calls(cmd, kms.OpAssumeRole.Name, kms.OpAssumeRoleWithWebIdentity.Name)
}

func (a commands) getSessionToken() *cobra.Command {
	r := &kms.GetSessionTokenRequest{}
	var duration time.Duration
	var f *credentialFormat
	cmd := &cobra.Command{Use: "get-session-token", Short: "Get temporary credentials with your own permissions", Args: cli.Exactly(),
		Long: `Gets temporary credentials with your own permissions, so that you need not hand
out your access key. The temporary credentials cannot manage identities. They
expire early if the access key or its user is disabled or deleted.`,
		Example: `  lockstep get-session-token --duration 1h --export > session.env`,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if r.DurationSeconds, err = flagSeconds(cmd, "duration", duration); err != nil {
				return err
			}
			of := func(s *kms.SessionTokenAnswer) cli.Credentials {
				return cli.Credentials{AccessKeyID: s.AccessKeyID, SecretAccessKey: s.SecretAccessKey,
					SessionToken: s.SessionToken, Expiration: s.Expiration}
			}
			call := (*client.Client).GetSessionToken
			return printCredentials(cmd, a, f, call, r, of, func(w io.Writer, s *kms.SessionTokenAnswer) {
				cli.Pairs(w, "ACCESS KEY ID", s.AccessKeyID, "SECRET ACCESS KEY", string(s.SecretAccessKey), "SESSION TOKEN", string(s.SessionToken), "EXPIRES", s.Expiration)
			})
		},
	}
	cmd.Flags().DurationVar(&duration, "duration", 0,
		"lifetime, from 15m to 36h (default 12h); at most 1h for the root user")
	f = credentialFormatFlags(cmd)
	return cli.Calls(cmd, kms.OpGetSessionToken.Name)
}

func (a commands) runAssumeRole(cmd *cobra.Command, o *assumeOptions) (err error) {
	if o.request.RoleSessionName == "" && (o.tokenFile != "" || !a.UsesOnlyCertificate()) {
		return cli.UsageErrorf("--session-name is missing")
	}
	if o.request.DurationSeconds, err = flagSeconds(cmd, "duration", o.duration); err != nil {
		return err
	}
	if o.policyFile != "" {
		if o.request.Policy, err = a.ReadPolicyFor(policy.IdentityPolicy, o.policyFile); err != nil {
			return err
		}
	}
	if o.tokenFile == "" {
		return printSession(cmd, a, (*client.Client).AssumeRole, &o.request, o.format)
	}
	token, err := a.readOptionalFile(o.tokenFile)
	if err != nil {
		return err
	}
	r := &kms.AssumeRoleWithWebIdentityRequest{RoleARN: o.request.RoleARN, RoleSessionName: o.request.RoleSessionName,
		WebIdentityToken: kms.SensitiveString(strings.TrimSpace(token)), DurationSeconds: o.request.DurationSeconds,
		Policy: o.request.Policy, PolicyARNs: o.request.PolicyARNs}
	return printSession(cmd, a, (*client.Client).AssumeRoleWithWebIdentity, r, o.format)
}

func printSession[Request any](cmd *cobra.Command, a commands, call cli.Method[Request, kms.SessionAnswer], r *Request,
	f *credentialFormat) error {
	return printCredentials(cmd, a, f, call, r, cli.SessionCredentials, func(w io.Writer, s *kms.SessionAnswer) {
		cli.Pairs(w, "ACCESS KEY ID", s.AccessKeyID, "SECRET ACCESS KEY", string(s.SecretAccessKey), "SESSION TOKEN", string(s.SessionToken),
			"EXPIRES", s.Expiration, "ROLE", s.AssumedRoleARN, "ROLE ID", s.AssumedRoleID)
		cli.NonZeroPairs(w, "PERCENT OF TOKEN SIZE", s.PackedPolicySize, "SUBJECT", s.Subject, "PROVIDER", s.Provider,
			"AUDIENCE", s.Audience)
	})
}
