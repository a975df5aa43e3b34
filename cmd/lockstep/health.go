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
	cmd := &cobra.Command{
		Use: "health", Short: "Exit 0 when the first address's node can serve cryptography now", Args: cobra.NoArgs,
		Long:    "Asks the first address's node whether it can serve cryptography now: exit status 0 if it can, else 1. For container health checks.",
		Example: "  lockstep health\n  lockstep health --addr https://127.0.0.1:8200 --cacert ca.pem -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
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
					"LAG", fmt.Sprintf("%.1fs", h.LagSeconds), "REASON", h.Reason, "FIPS MODE", h.FIPS, "VERSION", h.Version)
				cli.NonZeroPairs(w, "SITE", h.Site)
				if h.CutOff {
					cli.Row(w, "CUT OFF", "serves for another "+status.Span(h.ServesForSeconds))
				}
				if h.Level != nil {
					statuscmd.PrintLevelRows(w, h.Level)
				}
				if h.Warning != "" {
					cli.Pairs(w, "WARNING", cli.Advice(w, h.Warning))
				}
			}); err != nil {
				return err
			}
			if !h.CanServeCrypto {
				return fmt.Errorf("the node cannot serve cryptography: %s", h.Reason)
			}
			return nil
		},
	}
	return a.ClientFlags(cli.Calls(cmd, "Health"))
}
