// Package runcmd implements 'lockstep run'. It writes nothing to disk, and no error message quotes a value.
package runcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/envfile"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// Command returns the 'lockstep run' command.
func Command(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{Use: "run --secret NAME -- PROGRAM [ARG...]", Args: cli.AtLeast("PROGRAM"),
		Short: "Run a program with secrets as environment variables",
		Long: `Reads the specified secrets and runs a program. Each field of each secret becomes
an environment variable of the program. Fields override inherited variables,
and later secrets override earlier ones. If any
read fails, the program does not start. Fields that control the loader or a
shell, such as LD_PRELOAD and PATH, are rejected.

Of the LOCKSTEP_* variables, the program inherits only ADDR, CACERT, REGION,
SITE and ACCOUNT. AWS and Vault variables are inherited, unless they contain the
credentials that 'lockstep run' itself uses. If the program calls Lockstep too,
add --keep-credentials. It then also inherits all variables with credentials,
but not key shares or the init token, and no field may be named LOCKSTEP_*.

The program receives signals directly, and its exit status is returned. The
status is 127 if the program is not found, and 126 if it cannot be started.`,
		Example: `  lockstep run --secret kv/shop/env -- ./shop
  lockstep run --secret kv/shop/env --secret kv/shop/db -- ./shop --port 8080
  lockstep run --secret kv/shop/env --keep-credentials -- ./shop`}
	names := cmd.Flags().StringArray("secret", nil, "`NAME` of a secret, repeatable")
	_ = cmd.MarkFlagRequired("secret") // The flag exists.
	keep := cmd.Flags().Bool("keep-credentials", false, "let the program inherit the credential variables")
	cmd.Flags().SetInterspersed(false) // Flags after PROGRAM belong to it.
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path, err := lookPath(args[0])
		if err != nil && cmd.ArgsLenAtDash() < 0 && slices.Contains(args, "--") {
			return cli.UsageErrorf("unexpected argument before --: repeat --secret for each secret")
		}
		if err != nil {
			return StartError{args[0], err}
		}
		fields, err := readFields(cmd.Context(), a, *names)
		if err != nil {
			return err
		}
		for _, f := range fields {
			if *keep && strings.HasPrefix(strings.ToUpper(f.Name), "LOCKSTEP_") {
				return fmt.Errorf("the field %q could replace the program's credentials, or send them elsewhere: "+
					"remove the field, or omit --keep-credentials", f.Name)
			}
		}
		return StartError{args[0], start(path, args, inherited(a, *keep), fields)}
	}
	return a.ClientFlags(cli.Calls(cmd, kms.OpGetSecret.Name))
}

// inherited returns the variables that the program inherits.
func inherited(a *cli.App, keepCredentials bool) []string {
	if !keepCredentials {
		return a.WithoutCredentials(os.Environ())
	}
	// The source of an identity is the name of a variable if it comes from one.
	if id, _ := a.Identity(); !strings.HasPrefix(id.Source, "LOCKSTEP_") {
		fmt.Fprintf(a.Err, "lockstep: warning: --keep-credentials passes on only variables, but this command uses %s. "+
			"Set variables such as LOCKSTEP_ACCESS_KEY_ID and LOCKSTEP_SECRET_ACCESS_KEY for the program.\n", id.Source)
	}
	return cli.KeepingCredentials(os.Environ())
}

func readFields(ctx context.Context, a *cli.App, names []string) (all []envfile.Variable, err error) {
	c, err := a.Connect()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if strings.HasSuffix(name, "/") {
			return nil, fmt.Errorf("%s is a folder: repeat --secret for each of the secrets that "+
				"'lockstep secret list %s' shows", name, text.ShellWord(name))
		}
		answer, err := c.GetSecret(ctx, &kms.GetSecretRequest{Name: name})
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, cli.WithSecretRecovery(err, name))
		}
		fields, err := envfile.Variables(answer.Value)
		clear(answer.Value)
		if err != nil {
			return nil, fmt.Errorf("%s: %w: rename such fields, or move them to another secret", name, err)
		}
		all = append(all, fields...)
	}
	return all, nil
}

// lookPath finds a program as env(1) does.
func lookPath(program string) (string, error) {
	path, err := exec.LookPath(program)
	if err == nil || errors.Is(err, exec.ErrDot) && trustsRelativePath {
		return path, nil
	}
	if errors.Is(err, exec.ErrNotFound) {
		for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
			if info, err := os.Stat(filepath.Join(dir, program)); err == nil && !info.IsDir() {
				return "", fs.ErrPermission
			}
		}
	}
	return "", errors.Unwrap(err)
}

// start runs the program. It returns only if that fails.
func start(path string, args, environ []string, fields []envfile.Variable) error {
	var largest envfile.Variable
	for _, f := range fields {
		if isReserved(f.Name) {
			return fmt.Errorf("the field %q would set an environment variable that controls which programs run: "+
				"rename the field", f.Name)
		}
		prefix := f.Name + "="
		environ = slices.DeleteFunc(environ, func(entry string) bool { return strings.HasPrefix(entry, prefix) })
		environ = append(environ, prefix+f.Value)
		if len(f.Value) >= len(largest.Value) {
			largest = f
		}
	}
	err := execute(path, args, environ)
	switch {
	case errors.Is(err, syscall.E2BIG):
		return fmt.Errorf("the environment is too large for this system, and the largest field is %q (%d bytes): "+
			"move that field to another secret, and read it with "+
			"'lockstep secret get'", largest.Name, len(largest.Value))
	case errors.Is(err, syscall.ENOEXEC), errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: check the program's #! line, or that the program was built for this system", err)
	}
	return err
}

// StartError reports that a program could not be started.
type StartError struct {
	program string
	cause   error
}

func (e StartError) Error() string { return fmt.Sprintf("cannot run %s: %v", e.program, e.cause) }

// Status returns the exit status that env(1) uses for the error.
func (e StartError) Status() int {
	if errors.Is(e.cause, exec.ErrNotFound) || errors.Is(e.cause, fs.ErrNotExist) {
		return 127
	}
	return 126
}
