package main

import "github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"

// helpSections arranges the top-level commands in 'lockstep --help'. A test asks for a place for each new one.
var helpSections = []cli.Section{
	{Title: "Get started", Commands: []string{"dev", "setup", "login", "logout", "profile", "whoami"}},
	{Title: "Manage keys and secrets", Commands: []string{"key", "alias", "secret", "run", "mount", "custom-key-store",
		"kmip", "migrate"}},
	{Title: "Encrypt", Commands: []string{"encrypt", "decrypt", "re-encrypt", "file", "volume", "kubernetes"}},
	{Title: "Sign", Commands: []string{"sign", "verify", "generate-mac", "verify-mac"}},
	{Title: "Generate keys for use elsewhere", Commands: []string{"generate-data-key", "generate-data-key-pair",
		"derive-shared-secret", "encapsulate", "decapsulate", "random"}},
	{Title: "Control access", Commands: []string{"user", "group", "role", "policy", "grant", "who-can", "access",
		"account", "approval"}},
	{Title: "Issue and obtain credentials",
		Commands: []string{"access-key", "oidc-provider", "trust-anchor", "assume-role",
			"get-session-token", "credentials", "auth-mount"}},
	{Title: "Run a cluster", Commands: []string{"server", "operator", "cert", "setting"}},
	{Title: "Monitor a cluster", Commands: []string{"status", "doctor", "top", "health", "audit"}},
	{Title: "About this program", Commands: []string{"version", "completion", "help"}},
}
