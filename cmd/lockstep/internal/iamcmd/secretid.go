package iamcmd

import (
	"bytes"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// optionalFlags declares flags for those members of a request that stay nil unless their flag is given.
type optionalFlags struct {
	cmd   *cobra.Command
	names []string
	steps []func() error
}

func optional[T any](o *optionalFlags, to **T, declare func(string, T, string) *T, name, help string) {
	value := declare(name, *new(T), help)
	o.names = append(o.names, name)
	o.steps = append(o.steps, func() error {
		if o.cmd.Flags().Changed(name) {
			*to = value
		}
		return nil
	})
}

func (o *optionalFlags) seconds(to **int, name, help string) {
	value := o.cmd.Flags().Duration(name, 0, help)
	o.names = append(o.names, name)
	o.steps = append(o.steps, func() (err error) {
		*to, err = flagSeconds(o.cmd, name, *value)
		return err
	})
}

func (o *optionalFlags) read() error {
	for _, step := range o.steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func describeLogins(w io.Writer, l *kms.RoleLogins) {
	seconds := func(n int) time.Duration { return time.Duration(n) * time.Second }
	cli.NonZeroPairs(w, "ROLE ID", l.RoleID, "SECRET ID TTL", seconds(l.SecretIDTTL), "SECRET ID USES", l.SecretIDUses,
		"TOKEN TTL", seconds(l.TokenTTL), "TOKEN MAX TTL", seconds(l.TokenMaxTTL), "TOKEN PERIODIC", l.TokenPeriodic,
		"TOKEN USES", l.TokenUses, "ANY AZP", l.AnyAZP, "CLOCK LEEWAY", seconds(l.ClockLeeway))
}

func (a commands) secretID() *cobra.Command {
	return cli.Group("secret-id", "Manage the secret ids of AppRole logins",
		`Vault's clients log in at auth/PATH/login with a role id and a secret id. The
role needs 'lockstep role update --role-id', and a trust policy that allows
sts:AssumeRoleWithWebIdentity to the principal {"Federated": "auth/PATH"}.`,
		a.secretIDCreate(), a.secretIDImport(), a.secretIDList(), a.secretIDDelete())
}

func secretIDLimits(cmd *cobra.Command, lifetime, uses **int) *optionalFlags {
	o := &optionalFlags{cmd: cmd}
	o.seconds(lifetime, "ttl", "how long it lasts (default and at most: the role's)")
	optional(o, uses, cmd.Flags().Int, "uses", "number of logins (default and at most: the role's)")
	return o
}

func describeSecretID(w io.Writer, answer *kms.SecretIDAnswer) {
	e := &answer.Entry
	cli.NonZeroPairs(w, "ACCESSOR", e.Accessor, "EXPIRES", e.ExpiresAt, "USES LEFT", e.UsesLeft,
		"SECRET ID", string(answer.SecretID))
}

func (a commands) secretIDCreate() *cobra.Command {
	r := &kms.CreateSecretIDRequest{}
	cmd := &cobra.Command{Use: "create NAME", Short: "Issue a secret id; prints it, once",
		Example: "  lockstep role secret-id create jenkins --ttl 10m --uses 1"}
	limits := secretIDLimits(cmd, &r.Lifetime, &r.Uses)
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpCreateSecretID, (*client.Client).CreateSecretID), r,
		func(args []string) error {
			r.Name = args[0]
			return limits.read()
		}, describeSecretID)
}

func (a commands) secretIDImport() *cobra.Command {
	r := &kms.ImportSecretIDRequest{}
	cmd := &cobra.Command{Use: "import NAME [FILE]", Short: "Register a secret id that programs have already",
		Args: cli.Between(1, 2, "NAME", "FILE"),
		Long: `Registers the secret id in FILE or on standard input. Its lifetime and its uses
count from now, so give --ttl and --uses if it has less left in Vault.`,
		Example: "  lockstep role secret-id import jenkins /etc/jenkins/secret-id"}
	limits := secretIDLimits(cmd, &r.Lifetime, &r.Uses)
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpImportSecretID, (*client.Client).ImportSecretID), r,
		func(args []string) error {
			secret, err := a.ReadText(optionalArg(args, 1))
			if err != nil {
				return err
			}
			defer clear(secret)
			r.Name = args[0]
			r.SecretID = kms.SensitiveString(bytes.TrimSpace(secret))
			return limits.read()
		}, describeSecretID)
}

func (a commands) secretIDList() *cobra.Command {
	r := &kms.ListSecretIDsRequest{}
	cmd := &cobra.Command{Use: "list NAME", Short: "List the secret ids of a role that still work",
		Example: "  lockstep role secret-id list jenkins"}
	return cli.ListCommand(a.App, cmd, cli.NewOperation(kms.OpListSecretIDs, (*client.Client).ListSecretIDs), r,
		cli.Page{Limit: &r.Limit, Marker: &r.Marker}, cli.ArgsInto(&r.Name),
		func(all *kms.ListSecretIDsAnswer) (*[]kms.SecretIDEntry, *string) {
			return &all.SecretIDs, &all.NextMarker
		},
		func(w io.Writer, entries []kms.SecretIDEntry) {
			cli.Row(w, "ACCESSOR", "CREATED", "EXPIRES", "USES LEFT")
			cli.Spare(w, "CREATED")
			for _, e := range entries {
				var uses any = "any"
				if e.UsesLeft > 0 {
					uses = e.UsesLeft
				}
				cli.Row(w, e.Accessor, e.CreatedAt, e.ExpiresAt, uses)
			}
		})
}

func (a commands) secretIDDelete() *cobra.Command {
	r := &kms.DeleteSecretIDRequest{}
	cmd := cli.Grave(&cobra.Command{Use: "delete NAME ACCESSOR", Short: "Delete a secret id",
		Long:    "Ends a secret id. Its tokens go on; 'lockstep role revoke-sessions' ends them.",
		Example: "  lockstep role secret-id delete jenkins 5f0c2d1e-7a41-93be-0c55-d2a7e4b19f60"})
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpDeleteSecretID, (*client.Client).DeleteSecretID), r,
		cli.ArgsInto(&r.Name, &r.Accessor), cli.PrintSentence(func() string { return r.Accessor + " is deleted." }))
}
