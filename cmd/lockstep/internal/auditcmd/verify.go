package auditcmd

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/verify"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
)

func (c commands) verify() *cobra.Command {
	var o verify.Options
	var checkpoint string
	var checkpoints int
	var complete completeFlag
	cmd := &cobra.Command{
		Use: "verify FILE...", Short: "Verify audit log files offline", Args: cli.AtLeast("FILE"),
		Long: `Verify the hash chain and signatures of audit log files, and report records that were changed, removed,
inserted or reordered.

FILE is a file, a pattern, or a directory, such as an archive with a
subdirectory for each node. Files can be compressed, in any order, and from
several nodes. By default, they must be the nodes' own files (audit.file) or
archived copies. If the files come from another audit destination (a sink), such
as a syslog collector, pass that sink's URL to --sink.

A checkpoint is the saved output of 'lockstep audit checkpoint -o json'. The log
is reported as complete if every record up to the checkpoint is present and
signed. If records are missing but the log gives a reason for every gap, such as
a sink outage or a retention limit, the result is intact but incomplete. It is
also intact but incomplete if a file ends just before it records the reason for
its last gap. Without --checkpoint, truncation is not detected.

The exit status is 1 if verification fails or a file is unreadable. With
--checkpoint, it is also 1 if a log is not verified, or if no file has the log of
a node that was neither removed nor replaced. Use --node to check only some
nodes. With --require-complete, it is 1 for every result except complete.`,
		Example: `  lockstep audit verify --checkpoint checkpoint.json --node kms1 /var/log/lockstep /mnt/archive/kms1
  lockstep audit verify --checkpoint checkpoint.json --sink syslog+tls://logs.example.com:6514 lockstep.jsonl
  lockstep audit verify --partial -o json audit-20261126T000000.000Z.jsonl`,
		RunE: func(_ *cobra.Command, args []string) error {
			if err := c.CheckOutput(); err != nil {
				return err
			}
			if checkpoints > 1 {
				c.Say("Warning: only the last --checkpoint is used. Run the command once for each checkpoint.")
			}
			if checkpoint != "" {
				text, err := c.ReadText(checkpoint)
				if err == nil {
					o.Checkpoint, err = verify.ParseCheckpoint(text)
				}
				if err != nil {
					return fmt.Errorf("the checkpoint %s: %w", checkpoint, err)
				}
			}
			return c.verifyFiles(args, o, complete)
		},
	}
	f := cmd.Flags()
	f.StringVar(&checkpoint, "checkpoint", "",
		"file with the output of 'lockstep audit checkpoint -o json' (-: standard input)")
	f.Lookup("checkpoint").Value = countedFlag{f.Lookup("checkpoint").Value, &checkpoints}
	f.StringVar(&o.Sink, "sink", "",
		"URL of the sink that wrote the files; if the URL has changed, list all its URLs, separated by commas "+
			"(default: each node's audit.file)")
	f.StringArrayVar(&o.Only, "node", nil,
		"check only the node with this `NAME`, or one chain such as kms1#2; repeatable")
	f.BoolVar(&o.Partial, "partial", false, "accept files that begin in the middle of the log")
	complete.addTo(cmd)
	return cmd
}

// countedFlag counts how often a flag is given.
type countedFlag struct {
	pflag.Value
	count *int
}

func (f countedFlag) Set(value string) error {
	*f.count++
	return f.Value.Set(value)
}

func (c commands) verifyFiles(args []string, o verify.Options, complete completeFlag) error {
	in, err := openInputs(func(l *listing) error { return l.addAll(args) })
	if err != nil {
		return err
	}
	defer in.close()
	stop := showProgress(c.Progress(), in.files)
	r, err := in.verify(o)
	stop()
	if err != nil {
		return err
	}
	faults := r.Faults()
	err = c.Print(r, func(w io.Writer) { printVerifyReport(w, r, o) })
	if err == nil && len(faults) > 0 {
		err = fmt.Errorf("the audit log failed verification: %v", faults[0])
	}
	switch {
	case err != nil:
	case o.Checkpoint == nil:
		err = complete.check("Without --checkpoint, the audit log is not known to be complete.")
	case !r.Complete:
		if err := checkAccounted(r); err != nil {
			return err
		}
		err = complete.check("The audit log is not known to be complete.")
	}
	return err
}

// checkAccounted returns an error if nothing is known about a log, and no record says why.
func checkAccounted(r *verify.Report) error {
	var absent, unverified []string
	for _, a := range r.Absent {
		if !a.Excused {
			absent = append(absent, a.Node)
		}
	}
	for _, n := range r.Nodes {
		if !n.IsVerified() {
			unverified = append(unverified, n.Label)
		}
	}

	switch {
	case absent != nil:
		return fmt.Errorf("no file has the audit log of %s: pass the files of every node, or select nodes with "+
			"--node. If a node was removed, use a checkpoint that was taken afterwards",
			strings.Join(slices.Compact(absent), ", "))
	case unverified != nil:
		return fmt.Errorf("the audit log of %s is not verified, and could be forged: use a checkpoint that was "+
			"taken after the node signed these records", strings.Join(unverified, ", "))
	}
	return nil
}

func printVerifyReport(w io.Writer, r *verify.Report, o verify.Options) {
	cli.Row(w, "NODE", "FILES", "RECORDS", "HEADS", "FIRST", "LAST", "SIGNED UP TO", "RESULT")
	cli.Spare(w, "HEADS", "FILES", "FIRST", "LAST")
	for _, n := range r.Nodes {
		signed := ""
		if n.SignedSeq > 0 {
			signed = fmt.Sprintf("record %d, %s", n.SignedSeq, formatTime(n.SignedTime))
		}
		cli.Row(w, n.Label, n.Files, n.Records, n.Heads, formatTime(n.FirstTime), formatTime(n.LastTime),
			signed, verdict(n))
	}
	var hints []string
	for _, n := range r.Nodes {
		printFindings(w, n.Label, n)
		hints = append(hints, n.SinkHints...)
	}
	for _, a := range r.Absent {
		why := ""
		if a.Excused {
			why = "; the node was removed or replaced"
		}
		fmt.Fprintf(w, "missing: %s: no files for the log that reached record %d at %s%s\n", cli.Cell(a.Node), a.Seq,
			formatTime(a.Time), why)
	}
	for _, remark := range r.Remarks {
		fmt.Fprintln(w, "remark:", remark)
	}
	if len(hints) > 0 {
		fmt.Fprintln(w, "The gaps lie within outages of the following sink. Add the flag below only if that sink "+
			"wrote the files. If the files came from anywhere else, a gap means that records were removed.")
		for _, sink := range slices.Compact(slices.Sorted(slices.Values(hints))) {
			fmt.Fprintln(w, "  --sink", cli.Cell(text.ShellQuoted(sink)))
		}
	}
	switch {
	case len(r.Faults()) > 0:
	case r.Complete && len(o.Only) > 0:
		fmt.Fprintln(w, "The selected logs are complete up to the checkpoint.")
	case r.Complete:
		fmt.Fprintf(w, "The audit log is complete up to the checkpoint (%s).\n",
			formatTime(completeUntil(o.Checkpoint)))
	case o.Checkpoint != nil && checkAccounted(r) != nil:
		fmt.Fprintln(w, "The audit log is not verified.")
	case !slices.ContainsFunc(r.Nodes, func(n verify.Node) bool { return !n.Complete }):
		fmt.Fprintf(w, "These files are complete, but the checkpoint lists %s for which no files were given.\n",
			text.Count(len(r.Absent), "other log"))
	case len(r.Absent) > 0 || slices.ContainsFunc(r.Nodes, lacksRecords):
		fmt.Fprintln(w, "The audit log is intact but incomplete.")
	default:
		fmt.Fprintln(w, "No faults were found, but the audit log is not known to be complete.")
	}
}

// completeUntil returns the time of the oldest current anchor, after which that node's log could have been truncated.
// Replaced nodes write no more records, so their anchors count only if there are no others.
func completeUntil(c *chain.Checkpoint) time.Time {
	anchors := slices.DeleteFunc(slices.Clone(c.Anchors), func(a chain.Anchor) bool {
		return strings.Contains(a.Node, chain.FormerSeparator)
	})
	if len(anchors) == 0 {
		anchors = slices.Concat(c.Anchors, c.Former)
	}
	return slices.MinFunc(anchors, func(a, b chain.Anchor) int { return a.Time.Compare(b.Time) }).Time
}

func lacksRecords(n verify.Node) bool { return len(n.Missing) > 0 || n.Dropped > 0 }

func verdict(n verify.Node) string {
	switch {
	case n.Fault != nil:
		return "FAILED"
	case n.Complete && len(n.Unverified) > 0:
		return "complete as signed"
	case n.Complete:
		return "complete"
	case !n.IsVerified():
		return "not verified"
	case lacksRecords(n):
		return "intact but incomplete"
	}
	return "intact"
}

func printFindings(w io.Writer, name string, n verify.Node) {
	more := func(label string, count uint64, what string) {
		if count > 0 {
			fmt.Fprintf(w, "%s: %s: %d more %s are not listed\n", label, name, count, what)
		}
	}
	for _, f := range n.Faults {
		fmt.Fprintln(w, "fault:", f)
	}
	more("fault", n.MoreFaults, "faults")
	for _, r := range n.Missing {
		fmt.Fprintf(w, "missing: %s: %v\n", name, r)
	}
	for _, r := range n.Unverified {
		fmt.Fprintf(w, "unverified: %s: %v\n", name, r)
	}
	more("remark", n.MoreRanges, "ranges")
	for _, f := range n.Remarks {
		fmt.Fprintln(w, "remark:", f)
	}
	more("remark", n.MoreRemarks, "remarks")
}

func formatTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}
