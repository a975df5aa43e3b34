package iamcmd

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// credentials holds the fields that all responses with session credentials have in common.
type credentials struct {
	accessKeyID                   string
	secretAccessKey, sessionToken kms.SensitiveString
	expires                       time.Time
}

// credentialFormat selects how credentials are printed for other programs.
type credentialFormat struct {
	shellExport       bool
	credentialProcess bool
}

func credentialFormatFlags(cmd *cobra.Command) *credentialFormat {
	f := &credentialFormat{}
	cmd.Flags().BoolVar(&f.shellExport, "export", false, "print lines for eval instead of a table")
	cmd.Flags().BoolVar(&f.credentialProcess, "credential-process", false,
		"print JSON for the credential_process setting of AWS clients")
	cmd.MarkFlagsMutuallyExclusive("export", "credential-process")
	return f
}

// printCredentials calls an operation that returns credentials and prints them in the format that f selects. By default
// the callback table prints them.
func printCredentials[Request, Answer any](cmd *cobra.Command, a commands, f *credentialFormat,
	call cli.Method[Request, Answer], r *Request,
	of func(*Answer) credentials, table func(io.Writer, *Answer)) error {
	var write func(credentials) []byte
	switch {
	case f.shellExport:
		write = shellExports
	case f.credentialProcess:
		write = credentialProcessJSON
	default:
		return cli.Run(cmd.Context(), a.App, call, r, table)
	}
	if a.WantsJSON() {
		return cli.UsageErrorf("--export and --credential-process have a form of their own, without -o json")
	}
	return cli.RunRaw(cmd.Context(), a.App, call, r, func(answer *Answer) []byte { return write(of(answer)) })
}

// credentialProcessJSON formats credentials for the credential_process setting of AWS tools and SDKs, which run the
// command again when the session is about to expire. See
// https://docs.aws.amazon.com/sdkref/latest/guide/feature-process-credentials.html
func credentialProcessJSON(c credentials) []byte {
	var b bytes.Buffer
	_ = cli.PrintJSON(&b, struct { // Encoding strings and a time cannot fail.
		Version                       int
		AccessKeyId                   string
		SecretAccessKey, SessionToken kms.SensitiveString
		Expiration                    time.Time
	}{1, c.accessKeyID, c.secretAccessKey, c.sessionToken, c.expires})
	return b.Bytes()
}

// shellExports formats credentials as shell export statements, for both the lockstep command and AWS tools and SDKs.
func shellExports(c credentials) []byte {
	var b strings.Builder
	for _, prefix := range []string{"LOCKSTEP_", "AWS_"} {
		for _, v := range []struct{ name, value string }{
			{"ACCESS_KEY_ID", c.accessKeyID}, {"SECRET_ACCESS_KEY", string(c.secretAccessKey)}, {"SESSION_TOKEN", string(c.sessionToken)},
		} {
			fmt.Fprintf(&b, "export %s%s=%s\n", prefix, v.name, shellQuote(v.value))
		}
	}
	return []byte(b.String())
}

// shellQuote quotes s for a POSIX shell, so that eval cannot execute any part of a node's response.
func shellQuote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
