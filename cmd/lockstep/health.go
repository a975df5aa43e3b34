package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/statuscmd"
)

func (a commands) health() *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use: "health", Short: "Check a node's health, or whether one node can be stopped", Args: cobra.NoArgs,
		Long: `Checks whether the first node in --addr can serve cryptographic requests. The exit status is 0 if it
can, and 1 otherwise. Use this for container health checks.

With --all, the exit status is 0 only when one node can be stopped safely. Every member must be serving requests,
every voter must currently be able to vote, and there must be at least three voters. To use --all, either specify
every member in --addr or use credentials that have permission to list the members.`,
		Example: "  lockstep health --all\n  lockstep health --addr https://127.0.0.1:8200 --cacert ca.pem -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if all {
				return statuscmd.CheckAll(cmd.Context(), a.App)
			}
			a.RemarkFirstOnly("'lockstep health --all' asks every member")
			c, err := a.Connect()
			if err != nil {
				return err
			}
			h, err := c.Health(cmd.Context())
			if err != nil {
				return err
			}
			a.NoteLevels(h.Level)
			if err := a.Print(h, func(w io.Writer) {
				cli.Pairs(w, "NODE", h.Name, "LEADER", h.LeaderName, "CRYPTO", h.CanServeCrypto, "WRITES", h.CanWrite, "INDEX", h.AppliedIndex,
					"LAG", fmt.Sprintf("%.1fs", h.LagSeconds), "FIPS MODE", h.FIPS, "VERSION", h.Version)
				cli.NonZeroPairs(w, "REASON", h.Reason, "SITE", h.Site)
				if h.CutOff {
					cli.Row(w, "CUT OFF", "serves for another "+status.Span(h.ServesForSeconds))
				}
				if h.Level != nil {
					cli.Row(w, "LEVEL", h.Level.Taken)
					cli.NonZeroPairs(w, "NEXT LEVEL", h.Level.Next)
				}
				if h.Warning != "" {
					cli.Pairs(w, "WARNING", cli.Advice(w, h.Warning))
				}
			}); err != nil {
				return err
			}
			if !h.CanServeCrypto {
				return fmt.Errorf("the node cannot serve cryptographic requests: %s", h.Reason)
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "check every member, and report whether one can be stopped")
	return a.ClientFlags(cli.Calls(cmd, "Health"))
}
