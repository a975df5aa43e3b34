package secretcmd

import (
	"context"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/envfile"
	"github.com/lockstep-kms/lockstep/kms"
)

// writeCommand completes a command that writes a version of the secret NAME.
func (a commands) writeCommand(cmd *cobra.Command, r *kms.PutSecretRequest, fill func(fields []string) error,
	write cli.Method[kms.PutSecretRequest, kms.PutSecretAnswer]) *cobra.Command {
	cas := cmd.Flags().Int("cas", 0,
		"write only if the newest `version` has this number (check-and-set); use 0 for a secret that has no versions")
	writeAndWarn := func(c *client.Client, ctx context.Context, r *kms.PutSecretRequest, o ...client.Option) (
		*kms.PutSecretAnswer, error) {
		answer, err := write(c, ctx, r, o...)
		if answer != nil {
			for _, warning := range answer.Warnings {
				a.Warn("Warning: " + warning)
			}
		}
		return answer, err
	}
	return cli.Command(a.App, cmd, cli.NewOperation(kms.OpPutSecret, writeAndWarn), r, func(args []string) error {
		if name, _, isField := strings.Cut(args[0], "="); isField && !strings.Contains(name, "/") {
			// Sent as a name, the value would be written to the audit trail.
			return cli.UsageErrorf("NAME is missing before the fields")
		}
		if r.Name = args[0]; cmd.Flags().Changed("cas") {
			r.CAS = cas
		}
		return fill(args[1:])
	}, func(w io.Writer, answer *kms.PutSecretAnswer) {
		cli.Pairs(w, "NAME", r.Name, "VERSION", answer.Version.Version, "KEY ID", path.Base(answer.Version.KeyID))
		for _, n := range answer.Destroyed {
			cli.Pairs(w, "DESTROYED", n)
		}
	})
}

// compareWithPrevious names the fields that a write left out and, with checkRun, those that break 'lockstep run'. It
// reads after the write, so that a new secret or a refused write adds no failed read to the audit log.
func (a commands) compareWithPrevious(ctx context.Context, c *client.Client, r *kms.PutSecretRequest,
	put *kms.PutSecretAnswer, checkRun bool) {
	previous := put.Version.Version - 1
	if r.CAS != nil {
		previous = *r.CAS
	}
	if previous < 1 {
		return
	}
	unknown := "Note: this version has only the given fields. The previous one %s, so the command " +
		"cannot tell which fields, if any, were dropped."
	if slices.Contains(put.Destroyed, previous) {
		a.Warn(fmt.Sprintf(unknown, "is destroyed"))
		return
	}
	old, err := c.GetSecret(ctx, &kms.GetSecretRequest{Name: r.Name, Version: previous})
	if err != nil {
		a.Warn(fmt.Sprintf(unknown, "could not be read"))
		return
	}
	defer clear(old.Value)
	if dropped := envfile.Dropped(old.Value, r.Value); len(dropped) > 0 {
		a.Warn(fmt.Sprintf("Warning: this write dropped the fields %s. To keep them, run 'lockstep secret rollback "+
			"%s --version %d' and repeat the change with 'secret patch'.", envfile.List(dropped), r.Name, previous))
	}
	if checkRun {
		a.warnOfRun(old.Value, r.Value)
	}
}

func (a commands) patch() *cobra.Command {
	cmd := &cobra.Command{Use: "patch NAME [FIELD=VALUE...]", Short: "Change some fields of a secret and keep the rest",
		Args: cli.AtLeast("NAME"),
		Long: `Reads the newest version, changes the given fields and writes the next version.
If another client updates the secret while the command is running, the command
fails without writing, and you can run it again. Specify fields in the same way
as for 'lockstep secret put'.`,
		Example: `  lockstep secret patch kv/shop/db password=-
  lockstep secret patch kv/shop/db --env-file .env --remove OLD_TOKEN`}
	envFile := addEnvFlags(cmd)
	remove := cmd.Flags().StringArray("remove", nil, "remove this `field`; repeatable")
	r := &kms.PutSecretRequest{}
	fill := func(args []string) (err error) {
		switch {
		case envFile.given():
			r.Value, err = a.valueOfEnvFile(envFile, args)
		case len(args)+len(*remove) == 0:
			err = cli.UsageErrorf("nothing to change: specify FIELD=VALUE, --env-file or --remove")
		default:
			r.Value, err = a.valueOfFields(args)
		}
		return err
	}
	return a.writeCommand(cmd, r, fill, func(c *client.Client, ctx context.Context, r *kms.PutSecretRequest,
		o ...client.Option) (*kms.PutSecretAnswer, error) {
		defer clear(r.Value)
		read := &kms.GetSecretRequest{Name: r.Name}
		if r.CAS != nil {
			read.Version = *r.CAS
		}
		old, err := c.GetSecret(ctx, read)
		if err != nil {
			return nil, err
		}
		defer clear(old.Value)
		if r.Value, err = patched(old.Value, r.Value, *remove); err != nil {
			return nil, err
		}
		defer clear(r.Value)
		if !envFile.given() { // A file was checked when it was read.
			a.warnOfRun(old.Value, r.Value)
		}
		return putAfter(ctx, c, r, old.Version.Version, o)
	})
}

// patched sets and removes fields.
func patched(old, changes []byte, remove []string) ([]byte, error) {
	all, set := envfile.FieldsOf(old), envfile.FieldsOf(changes)
	defer all.Wipe()
	defer set.Wipe()
	next := maps.Clone(all)
	maps.Copy(next, set)
	for _, name := range remove {
		if set[name] != nil {
			return nil, cli.UsageErrorf("the field %q cannot be both set and removed", name)
		}
		if all[name] == nil { // The argument may be FIELD=VALUE, so it is not quoted.
			return nil, fmt.Errorf("--remove specifies a field that does not exist; the secret has %s",
				envfile.List(all.Names()))
		}
		delete(next, name)
	}
	return next.Object(), nil
}

func (a commands) rollback() *cobra.Command {
	cmd := &cobra.Command{Use: "rollback NAME", Short: "Copy an earlier version of a secret into a new version",
		Long: `Copies the value of an earlier version into a new version. If another client
updates the secret while the command is running, the command fails without
writing. Without --cas, the command also needs permission to describe the
secret.`,
		Example: "  lockstep secret rollback kv/shop/db --version 1"}
	version := cmd.Flags().Int("version", 0, "the version to copy")
	fill := func([]string) error {
		if *version < 1 {
			return cli.UsageErrorf("specify the version to restore with --version N; 'lockstep secret describe NAME' " +
				"lists the versions")
		}
		return nil
	}
	return a.writeCommand(cmd, &kms.PutSecretRequest{}, fill, func(c *client.Client, ctx context.Context,
		r *kms.PutSecretRequest, o ...client.Option) (*kms.PutSecretAnswer, error) {
		newest := 0
		if r.CAS == nil { // The newest version may be deleted, so reading it would not do.
			s, err := c.DescribeSecret(ctx, &kms.SecretRequest{Name: r.Name})
			if err != nil {
				return nil, err
			}
			for _, v := range s.Versions {
				newest = max(newest, v.Version)
			}
		}
		old, err := c.GetSecret(ctx, &kms.GetSecretRequest{Name: r.Name, Version: *version})
		if err != nil {
			return nil, err
		}
		defer clear(old.Value)
		r.Value = old.Value
		return putAfter(ctx, c, r, newest, o)
	})
}

// putAfter writes only if the newest version is still that of --cas, or else the given one.
func putAfter(ctx context.Context, c *client.Client, r *kms.PutSecretRequest, newest int, o []client.Option) (
	*kms.PutSecretAnswer, error) {
	if r.CAS != nil {
		return c.PutSecret(ctx, r, o...)
	}
	r.CAS = &newest
	answer, err := c.PutSecret(ctx, r, o...)
	if kms.CodeOf(err) == kms.CodeIdempotencyMismatch && newest > 1 {
		// A repeated command has read its own write. The original request gets the original response, and cannot write.
		r.CAS = new(newest - 1)
		if first, err := c.PutSecret(ctx, r, o...); err == nil {
			return first, nil
		}
	}
	return answer, err
}
