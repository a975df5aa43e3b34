package statuscmd

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// ReportCommand returns the 'operator report' command, in which one node collects the status of all nodes.
func ReportCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{Use: "report",
		Short: "Show the status of all nodes and the last hour of activity",
		Long: `Collects the status of all nodes through one unsealed node, and runs the same checks as
'lockstep status'. The command requires credentials in the operator account. You need the address of only one node,
and you do not need the metrics_token. With -o json, the output includes per-minute data for the last hour.`,
		Example: "  lockstep operator report\n  lockstep operator report -o json"}
	return cli.Command(a, cmd, cli.NewOperation(kms.OpGetClusterStatus,
		cli.NoRequest((*client.Client).GetClusterStatus)), &kms.Empty{}, cli.ArgsInto(), printClusterStatus)
}

func printClusterStatus(w io.Writer, s *kms.ClusterStatusAnswer) {
	var all, refused, failed int64
	for _, m := range s.Minutes {
		all, refused, failed = all+m.Requests, refused+m.Refused, failed+m.Failed
	}
	cli.Pairs(w, "CRYPTO", s.Serves, "WRITES", s.Writes,
		"BACKUP", formatBackup(s.Backup, status.BackupUnknown(s), time.Now()),
		"LAST HOUR", fmt.Sprintf("%s, %d refused, %d failed", text.Count(all, "call"), refused, failed))
	fmt.Fprintln(w)
	row := SiteRows(w, s.Sites != nil)
	row("NODE", "SITE", "HEALTHY", "SEALED", "LEADS", "AUDIT", "DISK LASTS", "VERSION")
	for _, n := range s.Nodes {
		m := n.Member
		row(m.Name, m.Site, m.Healthy, m.Sealed, m.Leader, n.Audit, n.DiskLasts, m.Version)
	}
	AppendSites(w, s.Sites)
	for _, f := range s.Findings {
		fmt.Fprintf(w, "\n! %s\n  %s\n", f.Text, f.Advice)
	}
	for _, gap := range s.Unchecked {
		fmt.Fprintf(w, "? not checked: %s\n", gap)
	}
}
