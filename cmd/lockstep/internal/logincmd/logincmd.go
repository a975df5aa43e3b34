// Package logincmd holds the commands that choose a cluster and an identity: profile, login, logout, credentials and
// whoami.
package logincmd

import (
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

type commands struct{ *cli.App }

// Commands returns the package's commands.
func Commands(app *cli.App) []*cobra.Command {
	a := commands{app}
	return []*cobra.Command{a.ClientFlags(a.login()), a.logout(), a.credentials(), a.ClientFlags(a.whoami()),
		a.profile()}
}

// caller is the output of whoami.
type caller struct {
	*kms.CallerIdentityAnswer
	Source     string    `json:"source"`
	Profile    string    `json:"profile,omitempty"`
	Expiration time.Time `json:"expiration,omitzero"`
}

func (a commands) whoami() *cobra.Command {
	cmd := &cobra.Command{Use: "whoami", Short: "Show your identity and credential source", Args: cobra.NoArgs,
		Long: `Asks the cluster who you are. The identity comes from the first of these sources
that is set:

  LOCKSTEP_SESSION_TOKEN
  LOCKSTEP_ACCESS_KEY_ID and LOCKSTEP_SECRET_ACCESS_KEY
  --client-cert or LOCKSTEP_CLIENT_CERT
  your newest 'lockstep login' for this profile and cluster
  the profile's credentials
  the profile's certificate
  LOCKSTEP_ROLE and LOCKSTEP_WEB_IDENTITY_TOKEN_FILE`,
		Example: "  lockstep whoami\n  lockstep whoami --profile prod",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.Connect()
			if err != nil {
				return err
			}
			answer, err := c.GetCallerIdentity(cmd.Context())
			if err != nil {
				return err
			}
			id, _ := a.Identity()     // Connect would have failed with this error.
			name, _, _ := a.Profile() // Connect has warned if a profile does not apply.
			return a.Print(caller{answer, id.Source, name, id.Expiration}, func(w io.Writer) {
				cli.Pairs(w, "ACCOUNT", answer.Account, "ARN", answer.ARN, "USER ID", answer.UserID)
				cli.NonZeroPairs(w, "SOURCE", id.Source, "PROFILE", name, "EXPIRES", id.Expiration)
			})
		}}
	return cli.Calls(cmd, kms.OpGetCallerIdentity.Name)
}
