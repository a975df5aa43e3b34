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

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// report is the output of 'audit report'.
type report struct {
	Key         string            `json:"key"`
	Since       string            `json:"since,omitempty"`
	Until       string            `json:"until,omitempty"`
	Records     int               `json:"records"`
	Principals  []*principalUsage `json:"principals"` // sorted by number of calls, highest first
	SilentNodes int               `json:"silent_nodes,omitempty"`
}

// principalUsage summarizes the calls of one principal.
type principalUsage struct {
	Principal  string         `json:"principal"`
	Calls      int            `json:"calls"`
	Refused    int            `json:"refused"` // number of the calls that were refused
	First      time.Time      `json:"first"`
	Last       time.Time      `json:"last"`
	Operations map[string]int `json:"operations"`
	Sources    map[string]int `json:"sources"`
}

func (u *principalUsage) add(e *event) {
	if u.Calls == 0 {
		u.First, u.Last = e.Time, e.Time
	}
	if e.Time.Before(u.First) {
		u.First = e.Time
	}
	if e.Time.After(u.Last) {
		u.Last = e.Time
	}
	if u.Calls++; e.ErrorCode != "" {
		u.Refused++
	}
	u.Operations[e.Name]++
	u.Sources[e.Source]++
}

func (c commands) report() *cobra.Command {
	f := &filters{now: c.now}
	cmd := &cobra.Command{
		Use: "report KEY", Short: "Say who used a key, when, how often and from where", Args: cli.Exactly("KEY"),
		Long: `Lists a key's callers, with first and last call, number of calls and refusals, and source addresses. It reads
the audit trails of all nodes, and shows progress on standard error if that takes long.

` + cli.KeyHelp + " The key or its alias may have been deleted.\n" + timeHelp,
		Example: "  lockstep audit report alias/payments\n  lockstep audit report alias/payments --since 2026-01-01 -o json",
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.request.KeyID = args[0]; args[0] == "" {
				return cli.UsageErrorf("KEY is empty")
			}
			if err := c.resolve(cmd, f); err != nil {
				return err
			}
			client, err := c.Connect()
			if err != nil {
				return err
			}
			f.request.Limit = pageSize
			r := &report{Key: args[0], Since: f.request.StartTime, Until: f.request.EndTime,
				Principals: []*principalUsage{}}
			byName := map[string]*principalUsage{}
			scan := scanProgress{out: c.Err, now: c.now, lastReportAt: c.now()}
			r.SilentNodes, err = eachPage(cmd.Context(), client, f.request, func(a *kms.LookupEventsAnswer) (bool, error) {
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
					scan.lastRecordTime = e.Time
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
			warnSilentNodes(c.Err, r.SilentNodes)
			return c.Print(r, r.printTable)
		},
	}
	f.addTimeFlags(cmd, "30d")
	return cli.Calls(cmd, "LookupEvents")
}

func (r *report) printTable(w io.Writer) {
	cli.Row(w, "PRINCIPAL", "CALLS", "REFUSED", "FIRST", "LAST", "OPERATIONS", "SOURCES")
	cli.Spare(w, "FIRST", "SOURCES")
	for _, u := range r.Principals {
		cli.Row(w, u.Principal, u.Calls, u.Refused, u.First, u.Last, formatTopCounts(u.Operations),
			formatTopCounts(u.Sources))
	}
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
