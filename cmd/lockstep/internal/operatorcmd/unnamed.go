package operatorcmd

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/transport"
)

func (a commands) operatorFailover() *cobra.Command {
	return forUnnamedSite(a.siteFailover(
		`Continues the cluster with the nodes that still run. It needs a threshold of the
key shares and the address of a running node, but no leader and no credentials.
With named sites, use 'lockstep operator site failover'.

First make sure that the other nodes are down. If they are only cut off, they
keep serving and changing their own copy of the data until the network is back. The command
refuses while any node that it can reach has a leader.

Changes that had not been replicated, including revocations, are missing
afterwards. The command shows the affected period and asks for confirmation.
Nodes that do not participate in the failover are "left behind". Keep their data directories for
'lockstep operator rejoin'.`), "Continue with the surviving nodes when the majority is lost")
}

func (a commands) operatorRejoin() *cobra.Command {
	return forUnnamedSite(a.siteRejoin(`Brings back the nodes that were left behind (did not take part in a failover
or recovery). First start those nodes with their old data directories. The command adds the keys and secrets that
only those nodes have. It applies their revocations in a way that you can undo. The nodes then rejoin with their
previous voting roles. With named sites, use 'lockstep operator site rejoin'.`),
		"Bring back the nodes that a failover or recovery left behind")
}

// forUnnamedSite turns a command whose first argument is a site into the same command for the unnamed site.
func forUnnamedSite(cmd *cobra.Command, short string) *cobra.Command {
	run := cmd.RunE
	cmd.Use = cmd.Name() + " [SHARE...]"
	cmd.Short = short
	cmd.Example = strings.NewReplacer("site failover b", "failover", "site rejoin a", "rejoin").Replace(cmd.Example)
	cmd.Args = cobra.ArbitraryArgs
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 && !cli.HasShare(args[0]) && transport.ValidName(args[0]) {
			return cli.UsageErrorf("the arguments must be key shares; 'lockstep operator site' has the " +
				"commands for sites")
		}
		return run(cmd, append([]string{sitename.None}, args...))
	}
	return cmd
}
