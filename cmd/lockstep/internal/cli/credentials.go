package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/kms"
)

const (
	idVariable     = "LOCKSTEP_ACCESS_KEY_ID"
	secretVariable = "LOCKSTEP_SECRET_ACCESS_KEY"
	tokenVariable  = "LOCKSTEP_SESSION_TOKEN"
)

// CredentialsVar defines --credentials, for commands that run unattended.
func CredentialsVar(cmd *cobra.Command, file *string) {
	cmd.PersistentFlags().StringVar(file, "credentials", "", "`file` with LOCKSTEP_* lines, or the output of 'access-key create -o json'")
}

// WithCredentials reads a credentials file, and returns an App that prefers the file's variables to the environment. If
// file is "", it returns the receiver.
func (a *App) WithCredentials(file string) (*App, error) {
	if file == "" {
		return a, nil
	}
	content, err := a.ReadText(file)
	if err != nil {
		return nil, err
	}
	defer clear(content)
	variables, err := parseCredentials(content)
	if err != nil {
		return nil, fmt.Errorf("%s %w", file, err)
	}
	with := *a
	with.Env = func(name string) string {
		if value, ok := variables[name]; ok {
			return value
		}
		return a.Env(name)
	}
	return &with, nil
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
			return nil, errors.New("is not the whole output of 'lockstep access-key create -o json'")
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
			return nil, fmt.Errorf("has no NAME=VALUE in line %d", i+1)
		}
		value, _, _ = strings.Cut(value, " #")
		variables[strings.TrimSpace(name)] = strings.Trim(strings.TrimSpace(value), `"'`)
	}
	hasKey := variables[idVariable] != "" && variables[secretVariable] != ""
	if !hasKey && variables[tokenVariable] == "" && variables["LOCKSTEP_CLIENT_CERT"] == "" {
		return nil, fmt.Errorf("has no credentials: set %s and %s there", idVariable, secretVariable)
	}
	return variables, nil
}
