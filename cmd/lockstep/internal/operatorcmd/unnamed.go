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
		`Restores service on the surviving nodes after the cluster has lost its quorum. The command requires the
threshold number of key shares and the address of a running node. It works without a leader and without credentials.
If your nodes are assigned to sites, use 'lockstep operator site failover'.

First make sure that the other nodes are down. If they are running but disconnected, they keep serving and changing
their own copy of the data until the network recovers. The command refuses to fail over if any reachable node still
has a leader.

After the failover, the cluster lacks any changes that had not been replicated to the surviving nodes, including
revocations. The command shows the time range of the changes that may be missing. Nodes that do
not participate in the failover are reported as "left behind". Keep their data directories, so that you can recover
the missing changes later with
'lockstep operator rejoin --unseal'.`), "Fail over to the surviving nodes after quorum is lost")
}

func (a commands) operatorRejoin() *cobra.Command {
	return forUnnamedSite(a.siteRejoin(`Brings back the nodes that were left behind (did not take part in a failover
or recovery). First start those nodes with their old data directories. Keys and secrets that exist only on those nodes
are copied to the cluster. Access that was revoked on those nodes is also revoked in the cluster, and you can undo
each of these revocations. The nodes then rejoin with their previous voting roles. If your nodes are assigned to
sites, use 'lockstep operator site rejoin'.`),
		"Bring back the nodes that missed a failover or recovery")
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
			return cli.UsageErrorf("the arguments must be key shares; to specify a site, use the commands under " +
				"'lockstep operator site'")
		}
		return run(cmd, append([]string{sitename.None}, args...))
	}
	return cmd
}
