package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/approvalcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/auditcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cryptocmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/dev"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/filecmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/iamcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/keycmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/kmipcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/kubecmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/logincmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/migratecmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/mountcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/operatorcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/runcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/secretcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/setupcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/statuscmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/volumecmd"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/internal/nonblock"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/config"
)

// runError marks an error from a command that started running. Any earlier failure is a usage error.
type runError struct{ error }

// Unwrap returns the wrapped error.
func (e runError) Unwrap() error { return e.error }

// run runs one command line and returns the exit status: 0 for success, 1 for a refusal or failure, and 2 for a usage
// error. 'lockstep run' adds 126 and 127.
func run(ctx context.Context, args []string, s cli.Streams) int {
	root := newRootCommand(s, args...)
	cmd, err := root.ExecuteContextC(ctx)
	s.SyncOutput(cmd)
	if err == nil {
		return 0
	}
	message := cli.HideSecrets(cli.OneLine(err))
	last := nonblock.ExitWriter(s.Err) // The process must exit even if nothing reads its standard error.
	if cli.IsUsageError(err) || !errors.As(err, new(runError)) {
		fmt.Fprintf(last, "lockstep: %s (see '%s --help')\n", message, cmd.CommandPath())
		return 2
	}
	fmt.Fprintf(last, "lockstep: %s\n", message)
	if e, ok := errors.AsType[runcmd.StartError](err); ok {
		return e.Status()
	}
	return 1
}

// commands has the methods that build this package's commands.
type commands struct{ *cli.App }

// newRootCommand returns the command tree, ready to run with the given arguments.
func newRootCommand(s cli.Streams, args ...string) *cobra.Command {
	root := cli.Group("lockstep", "A key management cluster", `Lockstep is a key management cluster: AWS KMS on your own machines.

Client commands connect to LOCKSTEP_ADDR (comma-separated URLs of the nodes). They authenticate with
LOCKSTEP_ACCESS_KEY_ID and LOCKSTEP_SECRET_ACCESS_KEY, or with LOCKSTEP_SESSION_TOKEN. When needed, they also read
LOCKSTEP_REGION, LOCKSTEP_CACERT, LOCKSTEP_CLIENT_CERT, LOCKSTEP_CLIENT_KEY, LOCKSTEP_ACCOUNT and LOCKSTEP_SITE.
Values that are not set in the environment come from 'lockstep login' and from a profile (LOCKSTEP_PROFILE,
'lockstep profile'). If no other credentials are set, commands assume the role in LOCKSTEP_ROLE by using the OIDC
token in LOCKSTEP_WEB_IDENTITY_TOKEN_FILE.

Exit status: 0 success, 1 refused or failed, 2 usage error.`)
	root.Example = `  lockstep dev
  lockstep key create --alias alias/app
  echo -n hello | lockstep encrypt alias/app | lockstep decrypt`
	root.Version = version
	root.SetVersionTemplate("{{.Name}} {{.Version}}\n")
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetArgs(args)
	root.SetIn(s.In)
	root.SetOut(s.Out)
	root.SetErr(s.Err)

	c := commands{&cli.App{Streams: s, Version: version, Level: level.Newest}}
	root.AddCommand(newServerCommand(), dev.Command(), newCertCommand(), newVersionCommand(),
		operatorcmd.Command(c.App), c.doctor(), c.health(), c.account(), c.setting())
	root.AddCommand(logincmd.Commands(c.App)...)
	root.AddCommand(keycmd.Commands(c.App)...)
	root.AddCommand(cryptocmd.Commands(c.App)...)
	root.AddCommand(setupcmd.Command(c.App, cluster.MaxMembers, config.CheckARNs))
	root.AddCommand(filecmd.Command(c.App), secretcmd.Command(c.App), mountcmd.Command(c.App), kmipcmd.Command(c.App))
	root.AddCommand(iamcmd.Commands(c.App)...)
	root.AddCommand(statuscmd.Commands(c.App)...)
	root.AddCommand(auditcmd.Command(c.App), migratecmd.Command(c.App), kubecmd.Command(c.App), volumecmd.Command(c.App))
	root.AddCommand(approvalcmd.Command(c.App), runcmd.Command(c.App), newManCommand())
	explainRemovals(root)
	cli.MeetGuesses(root)
	if cmd, _, err := root.Find(args); err == nil {
		cli.AcceptDays(cmd)
	}
	cli.SetHelp(root, s, helpSections)
	if slices.Contains(args, cobra.ShellCompRequestCmd) || slices.Contains(args, cobra.ShellCompNoDescRequestCmd) {
		c.AddCompletion(root)
	}
	wrapRunErrors(root, c.App)
	return root
}

// wrapRunErrors wraps the errors of cmd and its subcommands in runError. It adds advice to each error, and says so
// if the command is older than the cluster.
func wrapRunErrors(cmd *cobra.Command, a *cli.App) {
	if inner := cmd.RunE; inner != nil {
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			err := prepare(cmd, a, args)
			if err == nil {
				err = inner(cmd, args)
			}
			if err := a.SayIfOlder(cmd.Context(), err); err != nil {
				return runError{a.WithAdvice(err)}
			}
			a.SayRemarks()
			return nil
		}
	}
	for _, child := range cmd.Commands() {
		wrapRunErrors(child, a)
	}
}

// prepare does what comes before every command: it checks the flags, and resolves names.
func prepare(cmd *cobra.Command, a *cli.App, args []string) error {
	if err := cli.CheckEmptyFlags(cmd); err != nil {
		return err
	}
	return a.ResolveNames(cmd, args)
}
