package auditcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

// pageSize is the number of records per request for commands that read many records.
const pageSize = 1000

// event is an audit record.
type event struct {
	names.Record
	raw json.RawMessage
}

// errUnreadable means that a node's response contained something that is not a record.
var errUnreadable = errors.New("a record cannot be read")

// readEvent parses a record from a node's response.
func readEvent(raw json.RawMessage) (e event, err error) {
	if err := json.Unmarshal(raw, &e); err != nil {
		return e, fmt.Errorf("%w: %w", errUnreadable, err)
	}
	e.raw = raw
	return e, nil
}

// principal returns the best available name of the caller. For a principal of another account, it returns the account
// and the principal id.
func (e *event) principal() string {
	if e.UserIdentity.Type == "AWSAccount" && e.UserIdentity.PrincipalID != e.UserIdentity.AccountID {
		return e.UserIdentity.AccountID + " " + e.UserIdentity.PrincipalID
	}
	return cmp.Or(e.UserIdentity.ARN, e.UserIdentity.AccessKeyID, e.UserIdentity.PrincipalID, e.UserIdentity.Type)
}

// shownPrincipal is like principal, but prefers a claim to nothing. Reports must not use it.
func (e *event) shownPrincipal(short func(arn string) string) string {
	if claim := e.AdditionalEventData.ClaimedIdentity.ARN; claim != "" && e.principal() == "Unknown" {
		return "unverified:" + short(claim)
	}
	return short(e.principal())
}

func (e *event) result() string { return cmp.Or(string(e.ErrorCode), "ok") }

// isUnknown reports whether the call neither succeeded nor failed, as far as the node knows.
func (e *event) isUnknown() bool { return e.ErrorCode == kms.CodeOutcomeUnknown }

// filters holds the flags that select records.
type filters struct {
	request      kms.LookupEventsRequest
	since, until string
	readOnly     bool
	failed       bool
	now          func() time.Time
	resource     *kms.AuditResource // what the resource's name stands for; nil until a node has said so
}

const resourceHelp = `A resource is a key, a secret (kv/shop/db), a folder with everything below it
(kv/shop/), or a KMIP object (ID or SCOPE/NAME). You can also specify a deleted
resource. The kv/ prefix and a folder's trailing slash are optional. If a secret
and a key alias have the same name, the key is selected. To select the secret,
use its ARN, arn:aws:kv:REGION:ACCOUNT:secret/NAME.`

// timeHelp describes the accepted time formats.
const timeHelp = "TIME is RFC 3339 (2026-11-26T20:53:13Z), a date (2026-11-26, meaning 00:00 UTC), or a duration " +
	"before now (90s, 1h, 30d)."

// addFlags adds the filter flags to cmd.
func (f *filters) addFlags(cmd *cobra.Command) {
	q, flags := &f.request, cmd.Flags()
	flags.StringVar(&q.Principal, "principal", "",
		"the caller, or whoever started the caller's session (name, ARN or access key ID)")
	cli.KeyVar(cmd, &q.KeyID, "key", "the key (ID, ARN or alias), key store or KMIP object that the call accessed")
	flags.StringVar(&q.Resource, "resource", "", "the key, secret, folder or KMIP object, by name or ARN")
	cmd.MarkFlagsMutuallyExclusive("key", "resource")
	flags.StringVar(&q.EventName, "event", "", "name of the operation or event, such as Decrypt")
	flags.StringVar(&q.SourceIPAddress, "source", "", "address that the call came from")
	flags.StringVar(&q.ErrorCode, "error", "", "error code, such as access_denied")
	flags.StringVar(&q.RequestID, "request-id", "", "request ID")
	flags.StringVar(&q.EventID, "event-id", "", "event ID of the record")
	flags.StringVar(&q.AccountID, "account", "", "account of the caller or of the key")
	flags.BoolVar(&f.readOnly, "read-only", false, "show only reads; with --read-only=false, show only writes")
	flags.BoolVar(&f.failed, "failed", false, "show only failed calls; with --failed=false, show only the others")
	cli.Verbatim(cmd, "principal", "key") // The trail also knows names that were deleted.
	var events []string
	for _, o := range names.Operations {
		events = append(events, o.Name)
	}
	cli.Complete(cmd, "event", events)
	cli.Complete(cmd, "error", kms.Codes())
}

// addTimeFlags adds the flags for a time range to cmd.
func (f *filters) addTimeFlags(cmd *cobra.Command, since string) {
	cmd.Flags().StringVar(&f.since, "since", since, "show records at or after TIME")
	cmd.Flags().StringVar(&f.until, "until", "", "show records at or before TIME")
}

// completeRequest completes f.request from the parsed flags.
func (f *filters) completeRequest(cmd *cobra.Command) (err error) {
	if f.request.StartTime, err = parseTime("since", f.since, f.now()); err != nil {
		return err
	}
	if f.request.EndTime, err = parseTime("until", f.until, f.now()); err != nil {
		return err
	}
	if flag := cmd.Flags().Lookup("read-only"); flag != nil && flag.Changed {
		f.request.ReadOnly = strconv.FormatBool(f.readOnly)
	}
	if cmd.Flags().Changed("failed") {
		f.request.Failed = strconv.FormatBool(f.failed)
	}
	return nil
}

// resolve completes f.request, and resolves the names in it.
func (c commands) resolve(cmd *cobra.Command, f *filters) error {
	if err := f.completeRequest(cmd); err != nil {
		return err
	}
	if cli.HasShare(f.request.Resource) { // The name would be written to the audit log.
		return cli.UsageErrorf("the argument is a key share, not the name of a resource")
	}
	since, _ := time.Parse(time.RFC3339, f.request.StartTime)
	if since.After(f.now()) || f.since != "" && f.since == f.until {
		c.Say("Warning: the period is empty or in the future. A date means the start of that day in UTC.")
	}
	r := c.Resolver(cmd.Context())
	var err error
	if f.resource, err = r.AuditResource(&f.request); err != nil {
		return err
	}
	if warning := r.Namesakes(f.request.Principal); warning != "" {
		c.Say("Warning: " + warning)
	}
	err = r.Trail(&f.request)
	if errors.As(err, &names.UnknownCallerError{}) {
		c.Say("Warning: " + kms.AsError(err).Message) // Not a remark, because 'audit tail' does not end.
		return nil
	}
	return err
}

// sayNotes prints what the user should know about the resource of a search, which may be nil.
func sayNotes(say func(string), r *kms.AuditResource) {
	if r != nil && len(r.Notes) > 0 {
		say(fmt.Sprintf("Showing the %s %s. %s", r.Type, r.ARN, strings.Join(r.Notes, " ")))
	}
}

// hides reports whether a table leaves a record out. The trail's own signatures would crowd out everything else.
func (c commands) hides(q *kms.LookupEventsRequest, raw json.RawMessage) bool {
	if c.WantsJSON() || q.EventName != "" || q.EventID != "" {
		return false
	}
	e, err := readEvent(raw)
	return err == nil && e.EventName == names.HeadEvent
}

const timeLayout = "2006-01-02T15:04:05.999Z07:00"

// parseTime parses an RFC 3339 time, a date, or an age such as "90s" or "30d". It returns the time in RFC 3339 format.
func parseTime(flag, text string, now time.Time) (string, error) {
	if text == "" {
		return "", nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		t, err = time.Parse(time.DateOnly, text)
	}
	if err != nil {
		ago, err := kms.ParseDuration(text)
		if err != nil || ago < 0 {
			return "", cli.UsageErrorf("--%s must be a time (2026-11-26T20:53:13Z), a date (2026-11-26) or a "+
				"duration before now (90s, 1h, 30d), not %q", flag, text)
		}
		t = now.Add(-ago)
	}
	return t.UTC().Format(timeLayout), nil
}

// eachPage runs the audit search q and passes each page of results to the callback. It stops when the callback returns
// false or the pages end. A page may be empty even though more follow, if the nodes have not found anything yet.
//
// The result silent counts the nodes that did not respond or could not read all their records. It is the highest such
// count of any page.
func eachPage(ctx context.Context, c *client.Client, q kms.LookupEventsRequest, take func(*kms.LookupEventsAnswer) (bool, error), opts ...client.Option) (silent int, err error) {
	next := func(page *kms.LookupEventsAnswer) string { return page.NextMarker }
	for answer, err := range cli.Pages(ctx, c, (*client.Client).LookupEvents, &q, &q.Marker, next, opts...) {
		if err != nil {
			return silent, err
		}
		silent = max(silent, answer.SilentNodes)
		more, err := take(answer)
		if err != nil || !more {
			return silent, err
		}
	}
	return silent, nil
}

// warnSilentNodes warns on w that records may be missing, if any nodes did not respond.
func warnSilentNodes(w io.Writer, silent int) {
	if silent > 0 {
		fmt.Fprintf(w, "lockstep: %d of the nodes did not respond or cannot read all of their audit files: their "+
			"records are missing from the results\n", silent)
	}
}

// eventTable prints audit records as a table, one batch at a time. Columns widen as needed and never shrink.
type eventTable struct {
	out    io.Writer
	width  int   // of the terminal; 0 for other output
	widths []int // nil before the first row
}

// eventRowWidth is the width of a usual row, with the ARNs of a user and a key.
const eventRowWidth = 230

func (t *eventTable) write(events []event) error {
	if t.width > 0 && t.width < eventRowWidth {
		return t.writeNarrow(events)
	}
	var rows [][]string
	if t.widths == nil {
		rows = append(rows, []string{"TIME", "EVENT", "RESULT", "SOURCE", "PRINCIPAL", "RESOURCE", "EVENT ID"})
	}
	for i := range events {
		e := &events[i]
		resource := ""
		if len(e.Resources) > 0 {
			resource = e.Resources[0].ARN
		}
		rows = append(rows, []string{e.EventTime.UTC().Format("2006-01-02T15:04:05.000Z"), e.EventName, e.result(),
			cmp.Or(e.SourceIPAddress, "-"), cmp.Or(e.shownPrincipal(strings.Clone), "-"), cmp.Or(resource, "-"),
			e.EventID})
	}
	for _, row := range rows {
		t.widths = append(t.widths, make([]int, len(row)-len(t.widths))...)
		for i, cell := range row {
			row[i] = cli.Cell(cell)
		}
		for i, cell := range row[:len(row)-1] {
			t.widths[i] = max(t.widths[i], utf8.RuneCountInString(cell))
		}
	}
	var b strings.Builder
	for _, row := range rows {
		for i, cell := range row {
			gap := "  "
			if i == len(row)-1 {
				gap = "\n"
			}
			fmt.Fprintf(&b, "%-*s%s", t.widths[i], cell, gap)
		}
	}
	_, err := io.WriteString(t.out, b.String())
	return err
}

// writeNarrow gives each record as many lines as it needs on a terminal, and leaves out the headings. It shortens ARNs,
// but keeps an account that is not the record's own.
func (t *eventTable) writeNarrow(events []event) error {
	const indent = "  "
	var b strings.Builder
	for _, e := range events {
		own := func(account string) bool { return account == e.RecipientAccountID }
		cells := []string{e.EventTime.UTC().Format("2006-01-02T15:04:05.000Z"), e.EventName, e.result(),
			e.shownPrincipal(func(arn string) string { return cli.ShortARN(arn, own) }), e.SourceIPAddress}
		if len(e.Resources) > 0 {
			cells = append(cells, cli.ShortARN(e.Resources[0].ARN, own))
		}
		var words []string
		for _, cell := range append(cells, "id "+e.EventID) {
			if cell != "" {
				words = append(words, cli.Cell(cell))
			}
		}
		b.WriteString(strings.Join(cli.Flow(words, "  ", t.width, t.width-len(indent)), "\n"+indent) + "\n")
	}
	_, err := io.WriteString(t.out, b.String())
	return err
}
