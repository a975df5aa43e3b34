package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	idVariable     = "LOCKSTEP_ACCESS_KEY_ID"
	secretVariable = "LOCKSTEP_SECRET_ACCESS_KEY"
	tokenVariable  = "LOCKSTEP_SESSION_TOKEN"
	certVariable   = "LOCKSTEP_CLIENT_CERT"
	keyVariable    = "LOCKSTEP_CLIENT_KEY"
)

// Credentials are an access key or a session.
type Credentials struct {
	AccessKeyID                   string
	SecretAccessKey, SessionToken kms.SensitiveString
	Expiration                    time.Time // zero if it is not known
}

// SessionCredentials returns the credentials of a role's session.
func SessionCredentials(s *kms.SessionAnswer) Credentials {
	return Credentials{s.AccessKeyID, s.SecretAccessKey, s.SessionToken, s.Expiration}
}

func credentialsOf(variable func(string) string) Credentials {
	return Credentials{AccessKeyID: variable(idVariable),
		SecretAccessKey: kms.SensitiveString(variable(secretVariable)),
		SessionToken:    kms.SensitiveString(variable(tokenVariable))}
}

// ProcessJSON formats a session for the credential_process setting of AWS tools and SDKs, which run the command again
// when the session is about to expire. See
// https://docs.aws.amazon.com/sdkref/latest/guide/feature-process-credentials.html
func (c Credentials) ProcessJSON() []byte {
	var b bytes.Buffer
	_ = PrintJSON(&b, struct { // Encoding strings and a time cannot fail.
		Version                       int
		AccessKeyId                   string
		SecretAccessKey, SessionToken kms.SensitiveString
		Expiration                    time.Time
	}{1, c.AccessKeyID, c.SecretAccessKey, c.SessionToken, c.Expiration})
	return b.Bytes()
}

// ShellExports formats a session as shell export statements, for both the lockstep command and AWS tools and SDKs.
func (c Credentials) ShellExports() []byte { return c.exports("LOCKSTEP_", "AWS_") }

// AWSExports is like ShellExports for a login. It leaves out the variables of the lockstep command, which would send
// the session to the cluster of any profile, and after a logout too.
func (c Credentials) AWSExports() []byte { return c.exports("AWS_") }

func (c Credentials) exports(prefixes ...string) []byte {
	var b bytes.Buffer
	for _, prefix := range prefixes {
		for _, v := range [][2]string{{"ACCESS_KEY_ID", c.AccessKeyID},
			{"SECRET_ACCESS_KEY", string(c.SecretAccessKey)}, {"SESSION_TOKEN", string(c.SessionToken)}} {
			// The value is quoted, so that eval cannot execute any part of a node's response.
			fmt.Fprintf(&b, "export %s%s=%s\n", prefix, v[0], text.ShellQuoted(v[1]))
		}
	}
	return b.Bytes()
}

// CredentialsVar defines --credentials, for commands that run unattended.
func CredentialsVar(cmd *cobra.Command, file *string) {
	cmd.PersistentFlags().StringVar(file, "credentials", "", "`file` with LOCKSTEP_* lines, or the output of 'access-key create -o json'")
}

// WithCredentials reads a credentials file, and returns an App that prefers the file's variables to the environment.
// That App ignores the default profile and the logins, which a person may change at any time. If file is "",
// WithCredentials returns the receiver.
func (a *App) WithCredentials(file string) (*App, error) {
	if file == "" {
		return a, nil
	}
	variables, err := a.readCredentials(file)
	if err != nil {
		return nil, err
	}
	if a.stored != nil {
		a.stored.credentialsFile.Store(&file)
	}
	with := *a
	with.roleFromFile = variables[roleVariable] != "" && variables[certVariable] == ""
	with.stored, with.unattended = new(stored), true
	with.Env = func(name string) string {
		if value, ok := variables[name]; ok {
			return value
		}
		return a.Env(name)
	}
	return &with, nil
}

func (a *App) readCredentials(file string) (map[string]string, error) {
	content, err := a.ReadText(file)
	if err != nil {
		return nil, err
	}
	defer clear(content)
	variables, err := parseCredentials(content)
	if err != nil {
		return nil, fmt.Errorf("%s %w", file, err)
	}
	return variables, nil
}

// parseCredentials parses a credentials file. Its errors quote nothing from the file, because any part of it may be a
// secret.
func parseCredentials(content []byte) (map[string]string, error) {
	// Start with empty values, so that the file hides all credentials in these environment variables. A session token
	// left in the environment would otherwise take precedence over the file's access key.
	variables := map[string]string{idVariable: "", secretVariable: "", tokenVariable: ""}
	if bytes.HasPrefix(bytes.TrimSpace(content), []byte("{")) {
		var created kms.AccessKeyAnswer
		if json.Unmarshal(content, &created) != nil || created.AccessKey.AccessKeyID == "" || created.SecretAccessKey == "" {
			return nil, errors.New("is not the complete output of 'lockstep access-key create -o json'")
		}
		variables[idVariable], variables[secretVariable] = created.AccessKey.AccessKeyID, string(created.SecretAccessKey)
		return variables, nil
	}
	for i, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(content)), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		name, value, ok := strings.Cut(strings.TrimPrefix(line, "export "), "=")
		if !ok {
			return nil, fmt.Errorf("has an error on line %d: expected NAME=VALUE", i+1)
		}
		value, _, _ = strings.Cut(value, " #")
		variables[strings.TrimSpace(name)] = strings.Trim(strings.TrimSpace(value), `"'`)
	}
	hasKey := variables[idVariable] != "" && variables[secretVariable] != ""
	if !hasKey && variables[tokenVariable] == "" && variables[certVariable] == "" && variables[roleVariable] == "" {
		return nil, fmt.Errorf("has no credentials: set %s and %s in that file", idVariable, secretVariable)
	}
	return variables, nil
}
