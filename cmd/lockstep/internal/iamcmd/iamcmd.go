// Package iamcmd implements the commands for identities: users, groups and roles, their access keys and policies,
// identity providers, sessions, and policy simulation.
//
// A policy is sent exactly as it appears in its file, so a position in an error message refers to that file. The most
// important invariant is that a secret is printed only once, by the command that created it.
package iamcmd

import (
	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// commands builds the commands of this package.
type commands struct{ *cli.App }

// Commands returns the commands of this package.
func Commands(a *cli.App) []*cobra.Command {
	c := commands{a}
	all := []*cobra.Command{c.user(), c.group(), c.role(), c.accessKey(), c.policy(), c.whoCan(), c.oidcProvider(), c.trustAnchor(), c.assumeRole(), c.getSessionToken()}
	all = append(all, c.authMount(), c.access())
	for _, cmd := range all {
		a.ClientFlags(cmd)
	}
	return all
}

// optionalArg returns the argument at index i, or "" if there is no such argument.
func optionalArg(args []string, i int) string {
	if i < len(args) {
		return args[i]
	}
	return ""
}
