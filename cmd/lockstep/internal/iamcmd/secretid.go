package iamcmd

import (
	"bytes"
	"errors"
	"io"
	"regexp"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/envfile"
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
	return cli.Group("secret-id", "Manage the secret IDs of AppRole logins",
		`Vault clients log in at auth/PATH/login with a role ID and a secret ID. The role
ID is set with 'lockstep role update --role-id'. The role's trust policy must
allow sts:AssumeRoleWithWebIdentity to the principal {"Federated": "auth/PATH"}.`,
		a.secretIDCreate(), a.secretIDImport(), a.secretIDList(), a.secretIDDelete())
}

func secretIDLimits(cmd *cobra.Command, lifetime, uses **int) *optionalFlags {
	o := &optionalFlags{cmd: cmd}
	o.seconds(lifetime, "ttl", "lifetime (default and maximum: the role's setting)")
	optional(o, uses, cmd.Flags().Int, "uses", "number of logins (default and maximum: the role's setting)")
	return o
}

func describeSecretID(w io.Writer, answer *kms.SecretIDAnswer) {
	e := &answer.Entry
	cli.NonZeroPairs(w, "ACCESSOR", e.Accessor, "EXPIRES", e.ExpiresAt, "USES LEFT", e.UsesLeft,
		"SECRET ID", string(answer.SecretID))
}

func (a commands) secretIDCreate() *cobra.Command {
	r := &kms.CreateSecretIDRequest{}
	cmd := &cobra.Command{Use: "create NAME", Short: "Issue a secret ID and print it once",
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
	cmd := &cobra.Command{Use: "import NAME [FILE]", Short: "Register an existing secret ID",
		Args: cli.Between(1, 2, "NAME", "FILE"),
		Long: `Registers the secret ID in FILE or on standard input. Importing resets the
secret ID's lifetime and login count. To keep the limits from Vault, set --ttl
to the remaining lifetime and --uses to the remaining number of logins.

If the input is a .env file, the command reads the variable whose name ends in
SECRET_ID.`,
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
			if r.SecretID, err = a.secretIDIn(secret); err != nil {
				return err
			}
			return limits.read()
		}, describeSecretID)
}

var secretIDAssignment = regexp.MustCompile(`(?i)secret[_-]?id[ \t]*=`)

// secretIDIn returns the secret id in a file. An id may contain "=", so only the variable's name marks a .env file.
func (a commands) secretIDIn(file []byte) (kms.SensitiveString, error) {
	if !secretIDAssignment.Match(file) {
		id := bytes.TrimSpace(file)
		if bytes.ContainsAny(bytes.TrimRight(id, "="), "=\n") {
			a.Warn("Warning: the whole input is used as the secret ID. To import from a .env file, name the " +
				"variable SECRET_ID.")
		}
		return kms.SensitiveString(id), nil
	}
	isID := func(name string) bool { return secretIDAssignment.MatchString(name + "=") }
	variables, err := envfile.Parse(file, envfile.Options{Only: isID})
	if err != nil {
		return "", err
	}
	var ids []kms.SensitiveString
	for _, value := range variables {
		if value != "" {
			ids = append(ids, kms.SensitiveString(value))
		}
	}
	if len(ids) != 1 {
		return "", errors.New("the input must set exactly one variable whose name ends in SECRET_ID")
	}
	return ids[0], nil
}

func (a commands) secretIDList() *cobra.Command {
	r := &kms.ListSecretIDsRequest{}
	cmd := &cobra.Command{Use: "list NAME", Short: "List the valid secret IDs of a role",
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
	cmd := &cobra.Command{Use: "delete NAME ACCESSOR", Short: "Delete a secret ID",
		Long: "Deletes a secret ID. Tokens that were obtained with the secret ID remain valid; to revoke them, " +
			"run 'lockstep role revoke-sessions'.",
		Example: "  lockstep role secret-id delete jenkins 5f0c2d1e-7a41-93be-0c55-d2a7e4b19f60"}
	return cli.Command(a.App, cmd, cli.NewEmptyOperation(kms.OpDeleteSecretID, (*client.Client).DeleteSecretID), r,
		cli.ArgsInto(&r.Name, &r.Accessor), cli.PrintSentence(func() string { return r.Accessor + " is deleted." }))
}
