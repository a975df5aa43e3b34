package logincmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/profile"
	"github.com/lockstep-kms/lockstep/kms"
)

func (a commands) logout() *cobra.Command {
	var all bool
	cmd := &cobra.Command{Use: "logout", Short: "Log out of this cluster", Args: cobra.NoArgs,
		Long: `Deletes the logins for this profile and cluster from this machine, and revokes
their sessions, so that exported copies of the credentials stop working too. If
the cluster cannot be reached, the logins are still deleted, and the exit status
is 1.`,
		Example: "  lockstep logout\n  lockstep logout --all",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := a.CheckOutput(); err != nil {
				return err
			}
			selected := func(*profile.Login) bool { return true }
			if !all {
				_, p, err := a.Profile()
				if err != nil {
					return err
				}
				selected = func(l *profile.Login) bool { return l.Touches(p.File, a.Addrs()) }
			}
			removed, err := a.Store().RemoveLogins(selected)
			for _, l := range removed {
				for _, session := range l.LiveSessions() {
					err = errors.Join(err, a.revoke(cmd.Context(), *l, session))
				}
			}
			if err != nil {
				return err
			}
			return a.printLogout(removed)
		}}
	cmd.Flags().BoolVar(&all, "all", false, "log out of all profiles and clusters")
	return a.ClientFlags(cli.Calls(cmd, kms.OpRevokeOwnSession.Name))
}

func (a commands) printLogout(removed []*profile.Login) error {
	entries := []loginEntry{}
	for _, l := range removed {
		entries = append(entries, describeLogin(l))
	}
	others := slices.DeleteFunc(a.Store().Logins(), (*profile.Login).Expired)
	return a.Print(map[string]any{"logins": entries}, func(w io.Writer) {
		if len(entries) == 0 {
			fmt.Fprintln(w, "You were not logged in to this cluster.")
		}
		for _, e := range entries {
			cli.Row(w, fmt.Sprintf("%s is logged out of the role %s.", e.Person, e.Role))
		}
		if len(others) > 0 {
			fmt.Fprintln(w, "Logins of other profiles or clusters remain; --all removes them too.")
		}
	})
}

// revoke ends a login's session at its cluster. A session that the cluster no longer accepts has ended already.
func (a commands) revoke(ctx context.Context, l profile.Login, session kms.SessionAnswer) error {
	l.Session = session
	c, err := a.ConnectAs(&l)
	if err == nil {
		var meta client.Meta
		err = c.RevokeOwnSession(ctx, client.WithMeta(&meta))
		a.SayAwaited(&meta)
	}
	if err == nil || kms.CodeOf(err) == kms.CodeUnauthenticated {
		return nil
	}
	return fmt.Errorf("the login for %s was deleted locally but not revoked, so a copy of its credentials works "+
		"until %s, unless an administrator revokes the role's sessions: %w",
		l.Asked.Name, l.Session.Expiration.Format(time.RFC3339), err)
}
