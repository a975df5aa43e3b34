// Package callers finds the identities whose calls used to work and now fail, and explains why. The command line and
// the console both use it. It keeps no state, and learns everything from calls that the person may make.
//
// The most important invariant is that every result names what could not be searched.
package callers

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	day         = 24 * time.Hour
	maxFailures = 3000 // records that are read
	maxPages    = 12   // of one search; a page is short if a node runs out of time

	countedRefusals = "UnauthenticatedRefusals" // the event that stands for a flood
)

// searcher searches the audit log. After an error or the deadline, it finds nothing more.
type searcher struct {
	*names.Resolver
	nodes          []kms.NodeStatus
	deadline       time.Time
	horizon        time.Time // how far back the failures were read
	silent         bool      // A node's records are missing.
	ownAccountOnly bool      // The person may not read the records of other accounts.

	gaps []string // sentences about what could not be checked
	err  error
}

// query builds an audit search.
type query struct {
	kms.LookupEventsRequest
	from, to time.Time // zero for an open end
}

func (q query) between(from, to time.Time) query {
	q.from, q.to = from, to
	return q
}

func (q query) failed() query {
	q.Failed = "true"
	return q
}

func (q query) succeeded() query {
	q.Failed = "false"
	return q
}

func (q query) named(event string) query {
	q.EventName = event
	return q
}

func (q query) at(source string) query {
	q.SourceIPAddress = source
	return q
}

// on ignores the ARN of an alias, which the node would replace with its current key.
func (q query) on(arn string) query {
	if !strings.HasPrefix(local(arn), kms.AliasPrefix) {
		q.Resource = arn
	}
	return q
}

func by(principal string) query {
	return query{LookupEventsRequest: kms.LookupEventsRequest{Principal: principal}}
}

func (s *searcher) lacks(sentences ...string) {
	for _, sentence := range sentences {
		if !slices.Contains(s.gaps, sentence) {
			s.gaps = append(s.gaps, sentence)
		}
	}
}

// read returns up to limit records, newest first, and whether those are all.
func (s *searcher) read(q query, limit int) (found []*record, all bool) {
	if !q.from.IsZero() {
		q.StartTime = q.from.Format(time.RFC3339Nano)
	}
	if !q.to.IsZero() {
		q.EndTime = q.to.Format(time.RFC3339Nano)
	}

	for range maxPages {
		if s.err != nil || time.Now().After(s.deadline) {
			break
		}
		q.Limit = min(limit-len(found), 1000)
		page, err := names.Call[kms.LookupEventsAnswer](s.Resolver, kms.OpLookupEvents, &q.LookupEventsRequest)
		if err != nil {
			s.fail(q, err)
			return found, false
		}

		s.noteGaps(q, page)
		for _, line := range page.Events {
			r := new(record)
			if json.Unmarshal(line, r) != nil {
				s.lacks("A record has an unknown format.")
				continue
			}
			found = append(found, r)
		}
		if q.Marker = page.NextMarker; q.Marker == "" || len(found) >= limit {
			return found, q.Marker == ""
		}
	}
	s.lacks("The audit search was stopped early, because it took too long.")
	return found, false
}

func (s *searcher) fail(q query, err error) {
	switch class := kms.CodeOf(err).Class(); {
	case q.Resource != "" && (class == kms.ClassInvalid || class == kms.ClassNotFound): // A caller chose this name.
		s.lacks("The records of " + kms.Printable(q.Resource) + " could not be searched.")
	default:
		s.err = err
	}
}

// failures returns the latest failed calls since a time.
func (s *searcher) failures(q query, since time.Time) []*record {
	found, all := s.read(q.failed().between(since, time.Time{}), maxFailures)
	if !all && len(found) > 0 {
		since = found[len(found)-1].EventTime
		s.lacks(fmt.Sprintf("Only the latest %d failed calls were read, back to %s.", len(found), stamp(since)))
	}
	if r := s.latest(query{}.named(countedRefusals).between(since, time.Time{})); r != nil {
		s.lacks("Many unauthenticated requests, last from " + kms.Printable(r.SourceIPAddress) + ", were only " +
			"counted. A caller whose credentials are unknown to the cluster may be among them.")
	}
	s.horizon = since
	return found
}

// latest returns the newest record, or nil.
func (s *searcher) latest(q query) *record {
	found, _ := s.read(q, 1)
	return first(found)
}

func first(records []*record) *record {
	if len(records) == 0 {
		return nil
	}
	return records[0]
}

// newer returns the later of two records, of which either may be nil.
func newer(a, b *record) *record {
	if a == nil || (b != nil && b.isAfter(a)) {
		return b
	}
	return a
}

// earliest returns the oldest record up to a known one. Searches return the newest first, so it halves the period.
func (s *searcher) earliest(q query, known *record) *record {
	for end := known.EventTime; end.Sub(q.from) >= time.Millisecond; end = q.from.Add(known.EventTime.Sub(q.from) / 2) {
		found, all := s.read(q.between(q.from, end), 200)
		if len(found) == 0 {
			q.from = end
			continue
		}
		if known = found[len(found)-1]; all {
			break
		}
	}
	return known
}

// now returns the time of the newest record, because the clock of the person's machine may be wrong.
func (s *searcher) now() time.Time {
	if r := s.latest(query{}); r != nil {
		return r.EventTime
	}
	return time.Now()
}

func (s *searcher) noteGaps(q query, page *kms.LookupEventsAnswer) {
	if q.StartTime != "" && page.Coverage != nil {
		s.lacks(names.Gaps(page.Coverage)...)
	}
	s.ownAccountOnly = page.OwnAccountOnly
	if s.ownAccountOnly {
		s.lacks("The records of other accounts and of the nodes need the permission " + kms.ActionReadAudit + ".")
	}
	if page.SilentNodes == 0 {
		return
	}

	s.silent = true
	missing := page.UnreadableNodes
	for _, n := range s.nodes {
		if !n.Member.Healthy || n.Member.Sealed {
			missing = append(missing, n.Member.Name)
		}
	}
	if len(missing) != page.SilentNodes {
		missing = nil
	}
	s.lacks("The records of " + cmp.Or(strings.Join(missing, ", "), text.Count(page.SilentNodes, "node")) +
		" could not be searched.")
}

// short returns an ARN as the person would type it.
func (s *searcher) short(arn string) string {
	if account, resource := splitARN(arn); s.Who != nil && account == s.Who.Account {
		return resource
	}
	return arn
}
