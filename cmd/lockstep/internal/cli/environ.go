package cli

import (
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// publicVariables are the only LOCKSTEP_* variables that other programs inherit, so a new one is withheld by default.
var publicVariables = []string{"LOCKSTEP_ADDR", "LOCKSTEP_CACERT", "LOCKSTEP_REGION", "LOCKSTEP_SITE",
	"LOCKSTEP_ACCOUNT", "LOCKSTEP_SPREAD"}

// identityVariables select the caller's identity. Key shares and the init token are not among them.
var identityVariables = []string{idVariable, secretVariable, tokenVariable, certVariable, keyVariable, roleVariable,
	tokenFileVariable}

// KeepingCredentials is like WithoutCredentials, but keeps the caller's credentials.
func KeepingCredentials(environ []string) []string {
	return slices.DeleteFunc(environ, func(entry string) bool {
		name, _, _ := strings.Cut(strings.ToUpper(entry), "=")
		return isWithheld(name) && !slices.Contains(identityVariables, name)
	})
}

func isWithheld(name string) bool {
	return strings.HasPrefix(name, "LOCKSTEP_") && !slices.Contains(publicVariables, name)
}

// WithoutCredentials removes the command's credentials from a list of NAME=VALUE entries. It keeps the variables of AWS
// and Vault clients unless they hold the same credentials, because a program may need them for other services.
func (a *App) WithoutCredentials(environ []string) []string {
	used, _ := a.Identity() // Connect reports this error.
	given := credentialsOf(a.Env)
	secrets := []kms.SensitiveString{used.SecretAccessKey, used.SessionToken, given.SecretAccessKey, given.SessionToken}
	holdsSecret := func(name string) bool {
		return slices.ContainsFunc(secrets, func(s kms.SensitiveString) bool {
			return s != "" && strings.Contains(a.Env(name), string(s))
		})
	}
	keyFile := a.FlagOrEnv(a.clientKey, keyVariable, "")
	return slices.DeleteFunc(environ, func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		name = strings.ToUpper(name) // Windows ignores case.
		switch name {
		case "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN":
			return holdsSecret("AWS_SECRET_ACCESS_KEY") || holdsSecret("AWS_SESSION_TOKEN")
		case "AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE":
			return a.Env("AWS_ROLE_ARN") == a.tokenFile().RoleARN()
		case "VAULT_TOKEN", "BAO_TOKEN":
			return holdsSecret(name)
		case "VAULT_CLIENT_CERT", "VAULT_CLIENT_KEY", "BAO_CLIENT_CERT", "BAO_CLIENT_KEY":
			return keyFile != "" && a.Env(strings.Replace(name, "CERT", "KEY", 1)) == keyFile
		}
		return isWithheld(name)
	})
}
