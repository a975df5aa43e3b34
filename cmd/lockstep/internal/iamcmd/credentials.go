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

// credentials are those of a session, as every answer that carries some has them.
type credentials struct {
	accessKeyID                   string
	secretAccessKey, sessionToken kms.SensitiveString
	expires                       time.Time
}

// form says how credentials are printed for other programs.
type form struct {
	export  bool
	process bool
}

func formFlags(cmd *cobra.Command) *form {
	f := &form{}
	cmd.Flags().BoolVar(&f.export, "export", false, "print lines for eval instead of a table")
	cmd.Flags().BoolVar(&f.process, "credential-process", false, "print JSON for the credential_process setting of AWS clients")
	cmd.MarkFlagsMutuallyExclusive("export", "credential-process")
	return f
}

// printCredentials calls an operation that answers credentials, and prints them in the form that was asked for, or else as table
// does.
func printCredentials[Request, Answer any](cmd *cobra.Command, a commands, f *form, call cli.Method[Request, Answer], r *Request,
	of func(*Answer) credentials, table func(io.Writer, *Answer)) error {
	var write func(credentials) []byte
	switch {
	case f.export:
		write = exports
	case f.process:
		write = processOutput
	default:
		return cli.Run(cmd.Context(), a.App, call, r, table)
	}
	if a.JSON() {
		return cli.Misuse("--export and --credential-process have a form of their own, without -o json")
	}
	return cli.RunRaw(cmd.Context(), a.App, call, r, func(answer *Answer) []byte { return write(of(answer)) })
}

// processOutput renders a session for credential_process, a setting of AWS's tools and SDKs. They run the command again when the
// session is about to expire. https://docs.aws.amazon.com/sdkref/latest/guide/feature-process-credentials.html
func processOutput(c credentials) []byte {
	var b bytes.Buffer
	_ = cli.PrintJSON(&b, struct { // text and a time always encode
		Version                       int
		AccessKeyId                   string
		SecretAccessKey, SessionToken kms.SensitiveString
		Expiration                    time.Time
	}{1, c.accessKeyID, c.secretAccessKey, c.sessionToken, c.expires})
	return b.Bytes()
}

// exports renders a session for eval: for this command line, and for AWS's tools and SDKs.
func exports(c credentials) []byte {
	var b strings.Builder
	for _, prefix := range []string{"LOCKSTEP_", "AWS_"} {
		for _, v := range []struct{ name, value string }{
			{"ACCESS_KEY_ID", c.accessKeyID}, {"SECRET_ACCESS_KEY", string(c.secretAccessKey)}, {"SESSION_TOKEN", string(c.sessionToken)},
		} {
			fmt.Fprintf(&b, "export %s%s=%s\n", prefix, v.name, quote(v.value))
		}
	}
	return []byte(b.String())
}

// quote quotes a word for a POSIX shell, so that eval runs nothing of what a node answers.
func quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
