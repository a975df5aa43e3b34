package console

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// record is what the pages show of a record of the audit trail.
type record struct {
	EventID, EventName, RequestID, AWSRegion string
	SourceIPAddress, UserAgent               string
	ErrorCode, ErrorMessage                  string
	EventTime                                time.Time
	ReadOnly                                 bool
	UserIdentity                             struct{ Type, ARN, PrincipalID, AccountID, AccessKeyID string }
	Resources                                []struct{ ARN string }
	AdditionalEventData                      struct{ Node, Door string }

	RequestParameters, ResponseElements, ServiceEventDetails map[string]json.RawMessage
}

// Principal is who called, as the filter takes it; "" for a stranger.
func (r *record) Principal() string { return cmp.Or(r.UserIdentity.ARN, r.UserIdentity.PrincipalID) }

// Alias is the one by which the caller named the key, if any.
func (r *record) Alias() string {
	if name := plain(r.RequestParameters["keyId"]); strings.HasPrefix(name, "alias/") && len(r.Resources) <= 1 {
		return name
	}
	return ""
}

// looking reports whether the record is only that of a page of the console being shown. Sign-ins, uses of keys and refusals are not.
func (r *record) looking() bool {
	if r.AdditionalEventData.Door != kms.ConsoleDoor || !r.ReadOnly || r.ErrorCode != "" || r.EventName == kms.OpGetSessionToken.Name {
		return false
	}
	return slices.ContainsFunc([]string{"Get", "List", "Describe", "Search", "Lookup", "Simulate", "WhoCan"}, func(verb string) bool { return strings.HasPrefix(r.EventName, verb) })
}

// filter is a field of the trail's form.
type filter struct {
	Name, Label, Example string
	into                 *string
}

const (
	trailRows  = 50
	trailPages = 4 // that are read to fill them
)

func showTrail(v *visit) error {
	r := &kms.LookupEventsRequest{Marker: v.Field("marker"), Limit: trailRows}
	filters := []filter{{"event", "Event", "Decrypt", &r.EventName}, {"principal", "Who", "user/NAME", &r.Principal}, {"key", "Key", "alias/NAME", &r.KeyID},
		{"error", "Error", "access_denied", &r.ErrorCode}, {"source", "From", "", &r.SourceIPAddress}, {"account", "Account", "", &r.AccountID},
		{"request", "Request", "", &r.RequestID}, {"until", "Until", "", &r.EndTime}}
	for _, f := range filters {
		*f.into = v.Field(f.Name)
	}
	if r.Principal == "root" || strings.HasPrefix(r.Principal, "user/") || strings.HasPrefix(r.Principal, "role/") {
		r.Principal = v.principal(r.Principal)
	}
	if day, err := time.Parse(time.DateOnly, v.Field("day")); err == nil {
		r.StartTime, r.EndTime = day.Format(time.RFC3339), cmp.Or(r.EndTime, day.Add(24*time.Hour-time.Millisecond).Format(time.RFC3339Nano))
	}
	if v.Field("show") == "changes" {
		r.ReadOnly = "false"
	}
	v.Data["Filters"] = filters
	v.offer(kms.OpLookupEvents, r)
	found, err := lookUp(v, r, v.Field("show") == "all" || r.EventName != "" || r.RequestID != "")
	v.Data["Found"] = part{Answer: found}
	if err != nil {
		v.Data["Found"] = part{Problem: kms.AsError(err)}
	}
	return nil
}

// records is a page of the trail.
type records struct {
	Records             []*record
	Folded, SilentNodes int
	NextMarker          string
	Newest, Oldest      time.Time // of all that were read: the live tail sees by them whether it missed any
}

func lookUp(v *visit, r *kms.LookupEventsRequest, all bool) (*records, error) {
	found := &records{}
	for range trailPages {
		a, err := call[kms.LookupEventsAnswer](v, kms.OpLookupEvents, r)
		if err != nil {
			return nil, err
		}
		for _, line := range a.Events {
			e := new(record)
			if json.Unmarshal(line, e) != nil {
				return nil, errRecord()
			}
			found.Newest, found.Oldest = cmp.Or(found.Newest, e.EventTime), e.EventTime
			if e.looking() && !all {
				found.Folded++
			} else {
				found.Records = append(found.Records, e)
			}
		}
		found.SilentNodes, found.NextMarker, r.Marker = max(found.SilentNodes, a.SilentNodes), a.NextMarker, a.NextMarker
		if r.Marker == "" || a.SilentNodes > 0 || len(found.Records) >= trailRows/2 || v.q.Header.Get("Sec-Fetch-Dest") == "empty" { // the live tail has the older ones
			break
		}
	}
	return found, nil
}

func errRecord() error {
	return kms.Errorf(kms.CodeInvalidState, "A record has a form that the console does not know. 'lockstep audit search -o json' shows it as it is.")
}

func showRecord(v *visit) error {
	if _, err := v.ask("Found", kms.OpLookupEvents, &kms.LookupEventsRequest{EventID: v.q.PathValue("event")}); err != nil {
		return err
	}
	a, e := answered[kms.LookupEventsAnswer](v, "Found"), new(record)
	if len(a.Events) == 0 {
		return kms.Errorf(kms.CodeNotFound, "No node that answers has this record for you. The node that wrote it may be down, or have removed it by age.")
	}
	if json.Unmarshal(a.Events[0], e) != nil {
		return errRecord()
	}
	v.Data["Record"], v.Data["Line"] = e, string(a.Events[0])
	return nil
}
