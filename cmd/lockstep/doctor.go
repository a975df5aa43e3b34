package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/auditcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/backupcmd"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/statuscmd"
	"github.com/lockstep-kms/lockstep/server"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/offline"
)

func (a commands) doctor() *cobra.Command {
	var dir, configFile, token, caller string
	var production bool
	cmd := &cobra.Command{
		Use: "doctor", Short: "Find problems and suggest fixes", Args: cobra.NoArgs,
		Long: `Checks a running cluster: sealed and missing nodes, clock skew, lag, diverged state,
certificates, free space, the audit log, key shares, backups, versions, storage format levels, voters, sites and fault
tolerance. It lists keys that nobody can manage, limits that are nearly reached, and changes that are waiting
for approval. It shows each node's open and evicted client connections. It prints the next step first, then each other
cause once. JSON output has every finding. The command always lists what it could not check.

A reminder names each caller that worked within the last day and has kept failing in the last 10 minutes. With
--caller, the command examines only that caller. It shows the last success, the first failure, the cause, and the
changes in between. Specify a user, a role, an access key ID, an ARN, or the request ID from an error message.

The command also lists unmet items of the production checklist. The checklist covers separate machines, synchronized
clocks, no swap, memory and open file limits, a remote copy of the audit log, scheduled backups, more key shares than
the threshold, and a root access key that is not in daily use. Unmet items count as problems only if you pass
--production. With that flag, the command also recommends enabling two-person approval.

With --data-dir, the command checks a stopped node's data directory instead of a running cluster. With --config, it
also checks that node's certificates and audit files, including rotated audit files. All checks are read-only.

The exit status is 1 if the command finds a problem, or if its credentials are rejected. Reminders, such as changes to
review after a failover, never change the exit status.`,
		Example: `  lockstep doctor
  lockstep doctor --caller orders
  lockstep doctor --production
  LOCKSTEP_METRICS_TOKEN=... lockstep doctor -o json
  lockstep doctor --data-dir /var/lib/lockstep/data
  lockstep doctor --config /etc/lockstep/config.yaml`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if caller != "" {
				if production || dir+configFile != "" {
					return cli.UsageErrorf("--caller excludes --production, --data-dir and --config")
				}
				return statuscmd.ExplainCaller(cmd.Context(), a.App, caller)
			}
			if production && dir+configFile != "" {
				return cli.UsageErrorf("--production checks a running cluster: omit --data-dir and --config")
			}
			d, err := a.diagnose(cmd.Context(), dir, configFile, token)
			if err != nil {
				return err
			}
			d.Conclude(production)
			if err := a.Print(d, func(w io.Writer) { printDiagnosis(w, d) }); err != nil {
				return err
			}
			if len(d.Findings) > 0 {
				return a.countProblems(d)
			}
			if production && d.Incomplete {
				return fmt.Errorf("checks that could not be run: %d", len(d.Hidden))
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&caller, "caller", "", "explain why the calls of this identity fail (name or request ID)")
	cmd.Flags().BoolVar(&production, "production", false,
		"also fail if a production checklist item is unmet, or a check could not run")
	cmd.Flags().StringVar(&dir, "data-dir", "", "data directory of a stopped node to check")
	cmd.Flags().StringVar(&configFile, "config", "", "configuration of a stopped node to check")
	cmd.Flags().StringVar(&token, "metrics-token", "", "the nodes' metrics_token (LOCKSTEP_METRICS_TOKEN)")
	return a.ClientFlags(cli.Calls(cmd, "Health", "SealStatus", "Metrics", "ReadMembers", "LookupEvents",
		"RekeyStatus", "GetAutoUnseal", "ListLockedKeys", "ListSites", "ListOpenItems", "ListAccounts",
		"GetClusterStatus", "ListApprovals", "DestructionStatus", "ListAliases"))
}

// countProblems counts what was printed: the findings in JSON, and otherwise the causes.
func (a commands) countProblems(d *statuscmd.Diagnosis) error {
	if a.WantsJSON() {
		return fmt.Errorf("problems found: %d", len(d.Findings))
	}
	return fmt.Errorf("problems found: %d", d.Causes)
}

func (a commands) diagnose(ctx context.Context, dir, configFile, token string) (*statuscmd.Diagnosis, error) {
	r := new(status.Report)
	r.Skip("the running cluster, and the contents of encrypted records", "run 'lockstep doctor'")
	d := &statuscmd.Diagnosis{Report: r}
	switch {
	case dir != "" && configFile != "":
		return nil, cli.UsageErrorf("--config already specifies the data directory: omit --data-dir")
	case configFile != "":
		cfg, err := config.Load(configFile, os.LookupEnv, nil)
		if err != nil {
			return nil, err
		}
		return d, errors.Join(checkDataDir(r, cfg.DataDir), checkConfiguredFiles(r, cfg, configFile))
	case dir != "":
		r.Skip("configuration, certificates and audit files", "use --config instead of --data-dir")
		r.JudgeConfig(offline.CheckOwners(dir, ""))
		return d, checkDataDir(r, dir)
	}
	return statuscmd.Diagnose(ctx, a.App, token)
}

// checkDataDir checks the data directory of a stopped node.
func checkDataDir(r *status.Report, dir string) error {
	found, err := offline.Fsck(dir)
	if err != nil {
		return err
	}
	for _, p := range found.Problems {
		r.Warn(status.DataDamaged, p, found.Advice)
	}
	if found.LeftBehind {
		r.Warn(status.DirectoryLeftBehind)
	}
	free, size := offline.Inodes(dir)
	r.JudgeInodes("this machine", "data", float64(free), float64(size))

	free, size, err = offline.Space(dir)
	if err == nil && status.LowSpace(float64(free), float64(size)) {
		r.Warn(status.DataSpace, status.Tenths(float64(free)/1e9))
	}
	return err
}

// checkConfiguredFiles checks the certificates and the audit trail that a stopped node's configuration refers to.
func checkConfiguredFiles(r *status.Report, cfg config.Node, file string) error {
	denied, _, unreadable := server.CheckAccess(cfg, file)
	warnings, err := server.Check(cfg)
	for _, text := range denied { // The node may get access in a way that cannot be seen.
		r.Warn(status.ConfigReminder, text)
	}
	if err = cmp.Or(unreadable, err); err != nil {
		warnings = append(warnings, err.Error())
	}
	r.JudgeConfig(warnings)
	if len(cfg.Audit.Sinks) > 0 {
		r.Skip("the copies in audit.sinks", "run 'lockstep audit verify' on each")
	}
	if cfg.Audit.File == "" {
		return nil
	}
	damage, err := auditcmd.FindDamage(audit.PathInUse(cfg.Audit.File, cfg.Name))
	for _, text := range damage {
		r.Warn(status.AuditDamage, text)
	}
	return err
}

func printDiagnosis(w io.Writer, d *statuscmd.Diagnosis) {
	switch {
	case len(d.Findings)+len(d.Reminders) > 0:
	case len(d.Hidden) > 0:
		fmt.Fprintln(w, "No problem was found, but not everything could be checked.")
	case len(d.Checklist)+len(d.Recommended) > 0:
		fmt.Fprintln(w, "No problem was found.")
	default:
		fmt.Fprintln(w, "No action is needed.")
	}
	for i, f := range d.Steps {
		if i > 0 && f.Reminder && !d.Steps[i-1].Reminder { // countProblems leaves these out.
			fmt.Fprintln(w, "Reminders:")
		}
		if i == 0 {
			fmt.Fprintf(w, "Next step:\n! %s\n  %s\n\n", f.Text, f.Advice)
		} else {
			fmt.Fprintf(w, "! %s\n  %s\n", f.Text, f.Advice)
		}
	}
	if d.Bearing != nil && len(d.Findings) == 0 {
		fmt.Fprintln(w, d.Bearing)
	}
	printUnchecked(w, d.Hidden)
	backupcmd.ListOpenItems(w, "FIRST OPEN ITEMS", d.OpenItems)
	statuscmd.AppendConnections(w, d.Connections)
	statuscmd.AppendSites(w, d.Sites)
	if len(d.Recommended) > 0 {
		fmt.Fprintln(w, "\nRecommended:")
	}
	for _, f := range d.Recommended {
		fmt.Fprintf(w, "- %s\n  %s\n", f.Text, f.Advice)
	}
	if len(d.Checklist) > 0 {
		fmt.Fprintln(w, "\nBefore production:")
	}
	for _, f := range d.Checklist {
		fmt.Fprintf(w, "- %s\n  %s\n", f.Text, f.Advice)
	}
}

// printUnchecked prints each reason once, after the checks that it prevented.
func printUnchecked(w io.Writer, hidden []string) {
	var reasons []string
	subjects := map[string][]string{}
	for _, text := range hidden {
		subject, _, _ := strings.Cut(text, ": ")
		reason := text[len(subject):]
		if subjects[reason] == nil {
			reasons = append(reasons, reason)
		}
		subjects[reason] = append(subjects[reason], subject)
	}
	for _, reason := range reasons {
		fmt.Fprintf(w, "? not checked: %s%s\n", strings.Join(subjects[reason], "; "), reason)
	}
}
