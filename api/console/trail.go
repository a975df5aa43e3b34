package console

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/internal/listing"
	"github.com/lockstep-kms/lockstep/kms"
)

// record is an audit record.
type record struct {
	names.Record
	RequestParameters, ResponseElements, ServiceEventDetails map[string]json.RawMessage
}

// Principal returns the caller as the search form expects it, or "" for an unauthenticated caller.
func (r *record) Principal() string { return cmp.Or(r.UserIdentity.ARN, r.UserIdentity.PrincipalID) }

// Unknown explains an unknown outcome, and returns "" for any other.
func (r *record) Unknown() string {
	if r.ErrorCode == kms.CodeOutcomeUnknown {
		return names.UnknownOutcome
	}
	return ""
}

// ReadsValue reports whether the operation returns the value of a secret or KMIP object.
func (r *record) ReadsValue() bool {
	return r.EventName == kms.OpGetSecret.Name || r.EventName == kms.OpGetObject.Name
}

// Alias returns the alias by which the caller named the key, if any.
func (r *record) Alias() string {
	if name := displayJSON(r.RequestParameters["keyId"]); strings.HasPrefix(name, "alias/") && len(r.Resources) <= 1 {
		return name
	}
	return ""
}

// isPageView reports whether the record describes a successful read that the console made to render a page. Sign-ins,
// uses of keys, reads of a secret's value and refusals are not page views.
func (r *record) isPageView() bool {
	if r.AdditionalEventData.Door != kms.ConsoleDoor || !r.ReadOnly || r.ErrorCode != "" || r.EventName == kms.OpGetSessionToken.Name {
		return false
	}
	switch r.EventName {
	case kms.OpGetSecret.Name:
		return false
	case kms.OpRekeyStatus.Name, kms.OpDestructionStatus.Name:
		return true
	}
	return slices.ContainsFunc([]string{"Get", "List", "Describe", "Search", "Lookup", "Simulate", "WhoCan"}, func(verb string) bool { return strings.HasPrefix(r.EventName, verb) })
}

// filter is a field of the audit trail's search form.
type filter struct {
	Name, Label, Example string
	requestField         *string
}

const (
	trailRows     = 50
	maxTrailPages = 4 // maximum number of LookupEvents calls made to fill one page of the console
)

func showTrail(v *visit) error {
	r := &kms.LookupEventsRequest{Marker: v.Field("marker"), Limit: trailRows}
	if key := v.Field("key"); key != "" { // The field's former name, in bookmarks.
		v.query.Del("key")
		v.query.Set("resource", key)
		v.form.Set("resource", key)
	}
	filters := []filter{{"event", "Event", "Decrypt", &r.EventName}, {"principal", "Who", "user/NAME", &r.Principal},
		{"resource", "Resource", "Key, secret or folder", &r.Resource},
		{"error", "Error", "access_denied", &r.ErrorCode}, {"source", "From", "", &r.SourceIPAddress}, {"account", "Account", "", &r.AccountID},
		{"request", "Request", "", &r.RequestID}}
	for _, f := range filters {
		*f.requestField = v.Field(f.Name)
	}
	if arn := v.Text("resource"); secretPageOf(arn) != "" { // A secret's name may end in a space.
		r.Resource = arn
	}
	err := readTimeRange(v, r)
	if v.Field("show") == "changes" {
		r.ReadOnly = "false"
	}
	v.Data["Filters"] = filters
	var resource *kms.AuditResource
	if err == nil {
		resource, err = v.names().AuditResource(r)
	}
	if err == nil {
		v.Data["Namesakes"] = v.names().Namesakes(r.Principal)
		err = v.names().Trail(r)
	}
	v.showEquivalent(kms.OpLookupEvents, r)
	var found *trailPage
	if err == nil {
		found, err = lookUpTrail(v, r, v.Field("show") == "all" || r.EventName != "" || r.RequestID != "")
	}
	if err == nil {
		found.Resource = cmp.Or(resource, found.Resource)
	}
	if err == nil && len(found.Records) == 0 {
		v.Data["Doubts"] = names.Doubts(r)
	}
	v.Data["Found"] = pagePart{Answer: found}
	if err != nil {
		v.Data["Found"] = pagePart{Problem: kms.AsError(err)}
	}
	return nil
}

// formTime is the form of a time in the trail's search form and in its address, where it is in UTC.
const formTime = "2006-01-02T15:04:05"

// readTimeRange sets the range of time to search, from the fields "since" and "until". Both ends count, and the field
// "day" stands for both.
func readTimeRange(v *visit, r *kms.LookupEventsRequest) error {
	if day := v.Field("day"); day != "" {
		v.query.Del("day")
		for _, name := range []string{"since", "until"} {
			v.form.Set(name, cmp.Or(v.Field(name), day))
			v.query.Set(name, v.Field(name))
		}
	}
	since, _, sinceErr := parseMoment(v.Field("since"))
	_, until, untilErr := parseMoment(v.Field("until"))
	if !since.IsZero() {
		v.Data["Since"], r.StartTime = since, since.Format(time.RFC3339Nano)
	}
	if !until.IsZero() {
		v.Data["Until"], r.EndTime = until, until.Format(time.RFC3339Nano)
		if until.Before(since) {
			return kms.Errorf(kms.CodeValidation, "The time range ends before it begins.")
		}
	}
	return cmp.Or(sinceErr, untilErr)
}

// parseMoment returns the first and the last millisecond of a second or a day. An empty text gives zero times.
func parseMoment(text string) (first, last time.Time, err error) {
	if text == "" {
		return first, last, nil
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return t.UTC(), t.UTC(), nil
	}
	// A browser leaves out seconds that are zero.
	for layout, length := range map[string]time.Duration{formTime: time.Second, "2006-01-02T15:04": time.Second,
		time.DateOnly: 24 * time.Hour} {
		if t, err := time.Parse(layout, text); err == nil {
			return t, t.Add(length - time.Millisecond), nil
		}
	}
	return first, last, kms.Errorf(kms.CodeValidation, "Invalid time %q. Use the format 2026-12-31T23:59:00.", text)
}

// SinceHours returns the URL of the trail from so many hours ago.
func (v *visit) SinceHours(hours int) string {
	return v.With("since", time.Now().UTC().Add(-time.Duration(hours)*time.Hour).Format(formTime))
}

// trailPage is one page of the audit trail.
type trailPage struct {
	Records  []*record
	Resource *kms.AuditResource
	Gaps     []string
	// Folded counts the records that are hidden because they are console page views or sign the trail. SilentNodes
	// counts the nodes that did not respond to the search.
	Folded, SilentNodes int
	NextMarker          string
	// Newest and Oldest are the times of the first and last records read, including hidden page views. The script that
	// refreshes the page uses them to detect records that it missed between two refreshes.
	Newest, Oldest time.Time
}

func lookUpTrail(v *visit, r *kms.LookupEventsRequest, all bool) (*trailPage, error) {
	found := &trailPage{}
	lookUp := func() (*kms.LookupEventsAnswer, error) { return call[kms.LookupEventsAnswer](v, kms.OpLookupEvents, r) }
	count := 0
	next := func(page *kms.LookupEventsAnswer) string { return page.NextMarker }
	for a, err := range listing.Pages(&r.Marker, next, lookUp) {
		if err != nil {
			return nil, err
		}
		for _, line := range a.Events {
			e := new(record)
			if json.Unmarshal(line, e) != nil {
				return nil, errUnknownRecordFormat()
			}
			found.Newest, found.Oldest = cmp.Or(found.Newest, e.EventTime), e.EventTime
			if (e.isPageView() || e.EventName == names.HeadEvent) && !all {
				found.Folded++
			} else {
				found.Records = append(found.Records, e)
			}
		}
		found.SilentNodes = max(found.SilentNodes, a.SilentNodes)
		found.Resource = a.Resource
		if a.Coverage != nil {
			found.Gaps = names.Gaps(a.Coverage)
		}
		found.NextMarker = a.NextMarker
		count++
		// The page's script needs only one call, because it already has the older records.
		if count == maxTrailPages || a.SilentNodes > 0 || len(found.Records) >= trailRows/2 || v.isRefresh() {
			break
		}
	}
	return found, nil
}

func errUnknownRecordFormat() error {
	return kms.Errorf(kms.CodeInvalidState, "The console does not recognize the format of a record. To see the raw "+
		"record, run 'lockstep audit search -o json'.")
}

func showRecord(v *visit) error {
	if _, err := v.loadPart("Found", kms.OpLookupEvents,
		&kms.LookupEventsRequest{EventID: v.q.PathValue("event")}); err != nil {
		return err
	}
	a, e := partResponse[kms.LookupEventsAnswer](v, "Found"), new(record)
	if len(a.Events) == 0 {
		return kms.Errorf(kms.CodeNotFound, "The record was not found, or you cannot view it. The node that wrote it "+
			"may be down, or its retention period may have passed.")
	}
	if json.Unmarshal(a.Events[0], e) != nil {
		return errUnknownRecordFormat()
	}
	v.Data["Record"], v.Data["Line"] = e, string(a.Events[0])
	return nil
}
