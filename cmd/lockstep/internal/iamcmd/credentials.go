package iamcmd

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// credentialFormat selects how credentials are printed for other programs.
type credentialFormat struct {
	shellExport       bool
	credentialProcess bool
}

func credentialFormatFlags(cmd *cobra.Command) *credentialFormat {
	f := &credentialFormat{}
	cmd.Flags().BoolVar(&f.shellExport, "export", false, "print shell export commands instead of a table")
	cmd.Flags().BoolVar(&f.credentialProcess, "credential-process", false,
		"print JSON for the credential_process setting of AWS clients")
	cmd.MarkFlagsMutuallyExclusive("export", "credential-process")
	return f
}

// printCredentials calls an operation that returns credentials and prints them in the format that f selects. By default
// the callback table prints them.
func printCredentials[Request, Answer any](cmd *cobra.Command, a commands, f *credentialFormat,
	call cli.Method[Request, Answer], r *Request,
	of func(*Answer) cli.Credentials, table func(io.Writer, *Answer)) error {
	var write func(cli.Credentials) []byte
	switch {
	case f.shellExport:
		write = cli.Credentials.ShellExports
	case f.credentialProcess:
		write = cli.Credentials.ProcessJSON
	default:
		return cli.Run(cmd.Context(), a.App, call, r, table)
	}
	if a.WantsJSON() {
		return cli.UsageErrorf("--export and --credential-process cannot be used with -o json")
	}
	return cli.RunRaw(cmd.Context(), a.App, call, r, func(answer *Answer) []byte { return write(of(answer)) })
}
