package auditcmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

const limitReached = "There may be older records: raise --limit, or use --all."

func (c commands) search() *cobra.Command {
	f := &filters{now: c.now}
	var limit int
	var all bool
	var complete completeFlag
	cmd := &cobra.Command{
		Use: "search", Short: "Search the audit logs of all nodes, newest first", Args: cobra.NoArgs,
		Long: `Find records in the audit logs of all nodes, newest first. A record must match
all specified filters.

You see the calls of your own account. You also see calls by other accounts on
your keys, without details of those accounts. Identities of the operator account
with the lockstep:ReadAudit permission see the records of all accounts, and of
unauthenticated calls. Each node also signs its audit log and records the
signatures in the log. The table shows these signature records only if you
specify --event AuditHead.

The result outcome_unknown means that a change may or may not have been applied.
If a node does not respond, the command prints what it found, and exits with 1.

` + resourceHelp + "\n\n" + timeHelp,
		Example: "  lockstep audit search --resource kv/shop/db --since 1h\n  lockstep audit search --error " +
			"access_denied --since 2026-11-26 --all\n  lockstep audit search --principal shop --event Decrypt -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if limit < 1 {
				return cli.UsageErrorf("--limit must be at least 1")
			}
			if err := c.resolve(cmd, f); err != nil {
				return err
			}
			client, err := c.Connect()
			if err != nil {
				return err
			}
			out := c.newRecordPrinter()
			left := limit
			silent, err := eachPage(cmd.Context(), client, withLimit(f.request, limit, all), func(a *kms.LookupEventsAnswer) (bool, error) {
				hidden := func(raw json.RawMessage) bool { return c.hides(&f.request, raw) }
				a.Events = slices.DeleteFunc(a.Events, hidden)
				out.Resource = cmp.Or(out.Resource, f.resource, a.Resource)
				out.Coverage = cmp.Or(out.Coverage, a.Coverage)
				if !all {
					out.Truncated = len(a.Events) > left || len(a.Events) == left && a.NextMarker != ""
					a.Events = a.Events[:min(len(a.Events), left)]
					left -= len(a.Events)
				}
				return all || left > 0, out.add(a.Events)
			})
			if err != nil {
				return err
			}
			if doubts := names.Doubts(&f.request); out.recordCount == 0 && doubts != nil {
				c.Warn("No record matches. " + strings.Join(doubts, " "))
			} else if out.recordCount == 0 && c.Width() > 0 {
				c.Remark("No record matches.")
			}
			isNew := cmd.Flags().Changed("resource") // Scripts that use the other flags expect no remarks.
			if c.Width() > 0 || isNew {
				out.remark(c.Remark)
			}
			out.warnOfGaps(c.Warn)
			out.SilentNodes = silent
			gaps := searchGaps(out.Coverage, silent)
			if out.Truncated {
				gaps = append(gaps, limitReached)
			}
			if err := out.end(); err != nil {
				return err
			}
			return complete.checkSearch(silent, gaps)
		},
	}
	f.addFlags(cmd)
	f.addTimeFlags(cmd, "")
	cmd.Flags().IntVar(&limit, "limit", 50, "maximum number of records to show")
	cmd.Flags().BoolVar(&all, "all", false, "show all matching records")
	complete.addTo(cmd)
	cmd.MarkFlagsMutuallyExclusive("limit", "all")
	return cli.Calls(cmd, "LookupEvents")
}

// withLimit returns q with a page size that suits the number of records wanted.
func withLimit(q kms.LookupEventsRequest, limit int, all bool) kms.LookupEventsRequest {
	q.Limit = min(limit, pageSize)
	if all {
		q.Limit = pageSize
	}
	return q
}

// recordPrinter writes records as they arrive, without keeping them in memory.
type recordPrinter struct {
	out         io.Writer
	asJSON      bool
	recordCount int
	oldest      json.RawMessage
	table       eventTable
	searchSummary
}

// searchSummary holds the fields that follow the events in JSON.
type searchSummary struct {
	SilentNodes int                `json:"silent_nodes,omitempty"`
	Resource    *kms.AuditResource `json:"resource,omitempty"`
	Coverage    *kms.AuditCoverage `json:"coverage,omitempty"`
	Truncated   bool               `json:"truncated,omitempty"` // --limit ended the search
}

func (s *searchSummary) remark(say func(string)) {
	sayNotes(say, s.Resource)
	if s.Truncated {
		say(limitReached)
	}
}

// warnOfGaps names the missing records, except those that are older than a result that --limit has ended.
func (l *recordPrinter) warnOfGaps(say func(string)) {
	if l.Coverage == nil {
		return
	}
	oldest, _ := readEvent(l.oldest)
	gaps := slices.DeleteFunc(slices.Clone(l.Coverage.Gaps), func(g kms.AuditGap) bool {
		return l.Truncated && g.Until != nil && g.Until.Before(oldest.EventTime)
	})
	for _, gap := range names.Gaps(&kms.AuditCoverage{Gaps: gaps}) {
		say("Warning: " + gap)
	}
}

func (c commands) newRecordPrinter() *recordPrinter {
	return &recordPrinter{out: c.Out, asJSON: c.WantsJSON(), table: eventTable{out: c.Out, width: c.Width()}}
}

func (l *recordPrinter) add(records []json.RawMessage) error {
	if len(records) > 0 {
		l.oldest = records[len(records)-1]
	}
	if l.asJSON {
		for _, raw := range records {
			separator := ",\n    "
			if l.recordCount++; l.recordCount == 1 {
				separator = "{\n  \"events\": [\n    "
			}
			var b bytes.Buffer
			b.WriteString(separator)
			if err := json.Indent(&b, raw, "    ", "  "); err != nil {
				return fmt.Errorf("%w: %w", errUnreadable, err)
			}
			if _, err := l.out.Write(text.EscapeInvisible(b.Bytes())); err != nil {
				return err
			}
		}
		return nil
	}
	events := make([]event, 0, len(records))
	for _, raw := range records {
		e, err := readEvent(raw)
		if err != nil {
			return err
		}
		events = append(events, e)
	}
	l.recordCount += len(events)
	return l.table.write(events)
}

// end writes the end of a JSON listing. It does nothing for a table.
func (l *recordPrinter) end() error {
	if !l.asJSON {
		return nil
	}
	begin, end := "", "\n  ]"
	if l.recordCount == 0 {
		begin, end = "{\n  \"events\": [", "]"
	}
	rest, err := json.MarshalIndent(l.searchSummary, "", "  ")
	if err != nil {
		return err
	}
	if l.searchSummary != (searchSummary{}) {
		end += "," + strings.TrimSuffix(string(text.EscapeInvisible(rest[1:])), "\n}")
	}
	_, err = io.WriteString(l.out, begin+end+"\n}\n")
	return err
}
