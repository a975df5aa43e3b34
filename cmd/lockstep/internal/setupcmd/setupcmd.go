// Package setupcmd implements 'lockstep setup', which writes the certificates and configuration of a new cluster.
//
// It contacts no machine. The most important invariant is that it never changes a file that exists. Every folder is
// written under a temporary name and then renamed, so a folder is whole or absent, and another run adds what is absent.
package setupcmd

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// result is the output of the command.
type result struct {
	Operator folder   `json:"operator"`
	Nodes    []folder `json:"nodes"`
}

// folder describes one folder below --out.
type folder struct {
	Name    string `json:"name,omitempty"`
	Path    string `json:"path"`
	Written bool   `json:"written"` // false if the folder was there before
	APIAddr string `json:"api_addr,omitempty"`
}

// Command returns 'lockstep setup'. A cluster has at most maxNodes nodes.
func Command(app *cli.App, maxNodes int, checkARNs func(partition, account string, regions []string) error,
) *cobra.Command {
	var given arnParts
	var dir, backupTo, retainSize string
	var hosts []string
	cmd := &cobra.Command{
		Use: "setup --out DIR NAME=HOST...", Short: "Write the certificates and configuration of a new cluster",
		Args: cli.AtLeast("NAME=HOST"),
		Long: `Writes each node's config.yaml and certificates to the folder DIR/NAME. The script
DIR/deploy.sh installs the nodes over SSH. The folder DIR/operator contains the CA and a profile for the command line.
Do not copy DIR/operator to the nodes. The command prints the next steps, and does not contact any machine.

HOST is the DNS name or IP address under which clients and the other nodes reach
the node. By default, the node listens on port 8200 for API clients, 8300 for
other nodes, 8400 for Vault clients, and 5696 for KMIP clients. If you specify
HOST:PORT or [IPV6]:PORT, these four ports are PORT, PORT+100, PORT+200 and
PORT+300 instead. If several nodes share a machine, each node stores its data
next to its config.yaml instead of in /var/lib/lockstep.

To assign a node to a site, such as a data center, use NAME=HOST@SITE. If the
initial nodes span three or more sites, every node is a voter. Otherwise, the
voters are the nodes at the first site that you list, and the other nodes are
non-voting replicas.

For production, specify --backup-to and --audit-retain-size. Nodes that you add
later get the same values. For a backup directory, each node's folder also gets
the systemd drop-in backup.conf. Beyond the audit size, a node deletes its oldest
audit files. By default, it takes no backups and deletes no audit files.

--partition, --regions and --account-id become part of every ARN. A node that you add later gets the values in the
other nodes' folders, or else those of the earlier runs.

No file is ever overwritten. Run the command again to finish an interrupted run, or with a new NAME to add a node.`,
		Example: `  lockstep setup --out prod kms1=10.0.0.1 kms2=10.0.0.2 kms3=10.0.0.3 \
    --backup-to /mnt/backups/lockstep --audit-retain-size 20GiB
  lockstep setup --out prod kms4=10.0.0.4
  lockstep setup --out wide k1=10.1.0.1@a k2=10.2.0.1@b k3=10.3.0.1@c
  lockstep setup --out trial a=127.0.0.1 b=127.0.0.2 c=127.0.0.3`,
	}
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if dir == "" {
			return cli.UsageErrorf("--out is required: specify the folder to write to")
		}
		if err := app.CheckOutput(); err != nil {
			return err
		}
		nodes, err := parseNodes(args)
		if err != nil {
			return cli.AsUsageError(err)
		}
		if err := checkARNs(given.Partition, given.Account, given.Regions); err != nil {
			return cli.AsUsageError(err)
		}
		p, err := newPlan(dir, nodes, hosts, maxNodes)
		if err != nil {
			return err
		}
		if err := p.planUpkeep(backupTo, retainSize, given); err != nil {
			return err
		}
		r, err := p.write()
		if err != nil {
			return err
		}
		p.warnOfMissingHosts(app.Err)
		p.warnOfVaultPorts(app.Err)
		p.warnOfKMIPPorts(app.Err)
		defer p.warnOfARNs(app)
		defer p.warnOfUpkeep(app) // after the steps, which fill a screen
		if app.WantsJSON() {
			return cli.PrintJSON(app.Out, r)
		}
		return p.printSteps(app, r)
	}
	f := cmd.Flags()
	f.StringVar(&dir, "out", "", "folder to write to")
	f.StringArrayVar(&hosts, "host", nil, "additional API host name, such as a load balancer's; repeatable")
	f.StringVar(&backupTo, "backup-to", "", "directory on the nodes, or s3://BUCKET/PREFIX, for daily backups")
	f.StringVar(&retainSize, "audit-retain-size", "", "total size of audit files to keep per node, such as 20GiB")
	f.StringVar(&given.Partition, "partition", "", "partition in ARNs (default aws)")
	f.StringSliceVar((*[]string)(&given.Regions), "regions", nil,
		"regions to serve, the default one first (default us-east-1)")
	f.StringVar(&given.Account, "account-id", "", "12-digit ID of the operator account (default 000000000000)")
	return app.OutputFlag(cmd)
}

// exists reports whether anything has the name path. If that cannot be told, the write that follows fails.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
