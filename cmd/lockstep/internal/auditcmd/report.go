package auditcmd

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// report is the output of 'audit report'.
type report struct {
	Key         string             `json:"key"` // the argument, whatever it names
	Resource    *kms.AuditResource `json:"resource,omitempty"`
	Since       string             `json:"since,omitempty"`
	Until       string             `json:"until,omitempty"`
	Records     int                `json:"records"`
	Principals  []*principalUsage  `json:"principals"` // sorted by number of calls, highest first
	SilentNodes int                `json:"silent_nodes,omitempty"`
	Coverage    *kms.AuditCoverage `json:"coverage,omitempty"`
	Complete    bool               `json:"complete"` // every node responded, and none has a gap in the period
}

// principalUsage summarizes the calls of one principal.
type principalUsage struct {
	Principal  string         `json:"principal"`
	Calls      int            `json:"calls"`
	Refused    int            `json:"refused"` // number of the calls that were refused
	Unknown    int            `json:"outcome_unknown"`
	ValueReads int            `json:"value_reads"` // successful reads of a secret's or KMIP object's value
	Changes    int            `json:"changes"`     // successful changes
	First      time.Time      `json:"first"`
	Last       time.Time      `json:"last"`
	Operations map[string]int `json:"operations"`
	Sources    map[string]int `json:"sources"`
}

func (u *principalUsage) add(e *event) {
	if u.Calls == 0 {
		u.First, u.Last = e.EventTime, e.EventTime
	}
	if e.EventTime.Before(u.First) {
		u.First = e.EventTime
	}
	if e.EventTime.After(u.Last) {
		u.Last = e.EventTime
	}
	u.Calls++
	switch {
	case e.isUnknown():
		u.Unknown++
	case e.ErrorCode != "":
		u.Refused++
	case e.EventName == kms.OpGetSecret.Name || e.EventName == kms.OpGetObject.Name:
		u.ValueReads++
	case !e.ReadOnly:
		u.Changes++
	}
	u.Operations[e.EventName]++
	u.Sources[e.SourceIPAddress]++
}

func (c commands) report() *cobra.Command {
	f := &filters{now: c.now}
	var complete completeFlag
	cmd := &cobra.Command{
		Use: "report RESOURCE", Short: "Show who used a key, secret, folder or KMIP object",
		Args: cli.Exactly("RESOURCE"),
		Long: `Lists the callers of a resource. For each caller, the report shows how many
calls were made and refused, the times of the first and last call, and the
source addresses. The VALUE READS column counts the calls that returned the
value of a secret or KMIP object.

The report reads the audit logs of all nodes, by default for the last 30 days. A
closing summary shows the period covered and any gaps in the records. The exit
status is 1 if a node does not respond, and with --require-complete for any gap.
If the resource is a key and you redirect the output, the summary goes to
standard error.

` + resourceHelp + "\n\n" + timeHelp,
		Example: "  lockstep audit report kv/shop/db\n  lockstep audit report kv/shop/ --since 90d\n" +
			"  lockstep audit report alias/payments --since 2026-01-01 -o json",
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.request.Resource = args[0]; args[0] == "" {
				return cli.UsageErrorf("RESOURCE is empty")
			}
			if err := c.resolve(cmd, f); err != nil {
				return err
			}
			client, err := c.Connect()
			if err != nil {
				return err
			}
			f.request.Limit = pageSize
			r := &report{Key: args[0], Resource: f.resource, Since: f.request.StartTime,
				Principals: []*principalUsage{}, Until: cmp.Or(f.request.EndTime, c.now().UTC().Format(timeLayout))}
			if f.request.KeyID != "" {
				r.Key = names.Key(args[0])
			}
			byName := map[string]*principalUsage{}
			scan := scanProgress{out: c.Progress(), now: c.now, lastReportAt: c.now()}
			r.SilentNodes, err = eachPage(cmd.Context(), client, f.request, func(a *kms.LookupEventsAnswer) (bool, error) {
				r.Resource = cmp.Or(r.Resource, a.Resource)
				r.Coverage = cmp.Or(r.Coverage, a.Coverage)
				for _, raw := range a.Events {
					e, err := readEvent(raw)
					if err != nil {
						return false, err
					}
					u := byName[e.principal()]
					if u == nil {
						u = &principalUsage{Principal: e.principal(), Operations: map[string]int{},
							Sources: map[string]int{}}
						byName[u.Principal] = u
						r.Principals = append(r.Principals, u)
					}
					u.add(&e)
					r.Records++
					scan.lastRecordTime = e.EventTime
				}
				scan.report(r.Records)
				return true, nil
			})
			if err != nil {
				return err
			}
			slices.SortFunc(r.Principals, func(a, b *principalUsage) int {
				return cmp.Or(cmp.Compare(b.Calls, a.Calls), cmp.Compare(a.Principal, b.Principal))
			})
			r.Complete = len(r.gaps()) == 0
			incomplete := complete.checkSearch(r.SilentNodes, r.gaps())
			if c.Width() == 0 && !c.WantsJSON() && r.about().Type == kms.AuditResourceKey {
				if incomplete == nil {
					defer r.printSummary(c.Err) // A script takes every line for a caller.
				}
				return cmp.Or(c.Print(r, r.printTable), incomplete)
			}
			err = c.Print(r, func(w io.Writer) {
				r.printTable(w)
				r.printSummary(w)
			})
			return cmp.Or(err, incomplete)
		},
	}
	f.addTimeFlags(cmd, "30d")
	complete.addTo(cmd)
	return cli.Calls(cmd, "LookupEvents")
}

func (r *report) gaps() []string { return searchGaps(r.Coverage, r.SilentNodes) }

func (r *report) about() *kms.AuditResource {
	return cmp.Or(r.Resource, &kms.AuditResource{ARN: r.Key, Type: kms.AuditResourceKey})
}

func (r *report) printTable(w io.Writer) {
	about := r.about()
	row := func(cells ...any) {
		switch about.Type {
		case kms.AuditResourceKey, kms.AuditResourceOther:
			cells = cells[:len(cells)-2]
		}
		cli.Row(w, cells...)
	}
	row("PRINCIPAL", "CALLS", "REFUSED", "FIRST", "LAST", "OPERATIONS", "SOURCES", "VALUE READS", "CHANGES")
	if about.Type == kms.AuditResourceKey {
		cli.Spare(w, "FIRST", "SOURCES")
	} else {
		cli.Spare(w, "FIRST", "SOURCES", "OPERATIONS", "LAST")
	}
	for _, u := range r.Principals {
		row(u.Principal, u.Calls, u.Refused, u.First, u.Last, formatTopCounts(u.Operations),
			formatTopCounts(u.Sources), u.ValueReads, u.Changes)
	}
}

func (r *report) printSummary(w io.Writer) {
	about := r.about()
	say := func(format string, args ...any) { fmt.Fprintln(w, cli.Cell(fmt.Sprintf(format, args...))) }
	fmt.Fprintln(w)
	say("Resource: %s", about.ARN)
	say("Period: %s to %s", cmp.Or(wholeSeconds(r.Since), "the first record"), wholeSeconds(r.Until))
	if r.Records == 0 {
		say("No calls were found in this period.")
	}
	for _, note := range about.Notes {
		say("Note: %s", note)
	}
	for _, u := range r.Principals {
		if u.Unknown > 0 {
			say("The outcome is unknown for %d of the calls by %s. %s", u.Unknown, u.Principal, names.UnknownOutcome)
		}
	}
	for _, gap := range r.gaps() {
		say("Incomplete: %s", gap)
	}
}

// wholeSeconds removes the fraction from a time in timeLayout.
func wholeSeconds(t string) string {
	if seconds, _, cut := strings.Cut(t, "."); cut {
		return seconds + "Z"
	}
	return t
}

// formatTopCounts formats the five names with the highest counts, and the number of other names.
func formatTopCounts(of map[string]int) string {
	const shown = 5
	names := slices.SortedFunc(maps.Keys(of), func(a, b string) int { return cmp.Or(cmp.Compare(of[b], of[a]), cmp.Compare(a, b)) })
	var parts []string
	for _, name := range names[:min(len(names), shown)] {
		parts = append(parts, fmt.Sprintf("%s %d", cmp.Or(name, "-"), of[name]))
	}
	if more := len(names) - shown; more > 0 {
		parts = append(parts, fmt.Sprintf("%d more", more))
	}
	return strings.Join(parts, ", ")
}

// scanProgress periodically reports the progress of a long scan.
type scanProgress struct {
	out            io.Writer
	now            func() time.Time
	lastReportAt   time.Time // time of the last report
	lastRecordTime time.Time // time of the last record that was read
}

func (p *scanProgress) report(records int) {
	const every = 2 * time.Second
	if p.now().Sub(p.lastReportAt) >= every {
		p.lastReportAt = p.now()
		fmt.Fprintf(p.out, "lockstep: %d records, back to %s\n", records, p.lastRecordTime.UTC().Format(time.RFC3339))
	}
}
