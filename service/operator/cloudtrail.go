package operator

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
)

// lookUpAsCloudTrail returns one page of the audit records that the caller may see.
func (c controls) lookUpAsCloudTrail(r *gate.Request, q *paging.CloudTrailRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	answer := &paging.CloudTrailAnswer{}
	if q.Insights {
		return answer, nil
	}
	ask, err := newEventsQuestion(r, &kms.LookupEventsRequest{Limit: q.MaxResults})
	if err != nil {
		return nil, err
	}
	narrowQuery(q, &ask.Query, r.Scope.Region)
	if ask.After, err = parseNextToken(r, q); err != nil {
		return nil, err
	}
	found, silent, err := c.searchTrails(r, ask)
	if err != nil {
		return nil, err
	}
	if silent > 0 { // CloudTrail's response has no field that could say that records are missing.
		return nil, kms.Errorf(kms.CodeUnavailable, "The audit log cannot currently be read on %d of the nodes. "+
			"Each node must be up and unsealed, and have an audit file; 'lockstep doctor' shows which nodes are "+
			"affected. To search the remaining nodes, run 'lockstep audit search'.", silent).RetryIn(time.Second)
	}
	hits, next := pageOfEvents(found, ask.Query.Limit)
	for _, h := range hits {
		summary, err := index.Summarize(h.Line)
		if err != nil {
			return nil, err
		}
		answer.Events = append(answer.Events, paging.CloudTrailEvent{Summary: summary, Line: h.Line})
	}
	if next != nil {
		answer.NextToken = paging.Marker(r, hashFilters(q)+next.encode())
	}
	return answer, nil
}

// narrowQuery adds the request's filters to a query. It uses the index wherever that has a column.
func narrowQuery(q *paging.CloudTrailRequest, query *index.Query, region string) {
	by := &index.Attributes{Region: region}
	query.Attributes = by
	if q.StartTime != nil {
		query.From = q.StartTime.UnixMilli()
	}
	if q.EndTime != nil {
		// CloudTrail's times are whole seconds, and some clients cut off the fraction. Such an end includes its second.
		if query.To = q.EndTime.UnixMilli(); query.To%1000 == 0 {
			query.To += 999
		}
	}
	switch value := q.AttributeValue; q.AttributeKey {
	case "EventId":
		query.EventID = value
	case "EventName":
		query.Event = value
	case "ReadOnly":
		readOnly := strings.EqualFold(value, "true")
		query.ReadOnly = &readOnly
	case "AccessKeyId":
		query.Principal, by.AccessKeyID = value, value
	case "EventSource":
		by.EventSource = value
	case "Username":
		by.Username = value
	case "ResourceType":
		by.ResourceType = value
	case "ResourceName":
		if strings.HasPrefix(value, "arn:") {
			query.Key = value
		} else {
			by.ResourceName = value
		}
	}
}

// hashFilters identifies the request's filters. As in CloudTrail, a token is valid only with the same filters.
func hashFilters(q *paging.CloudTrailRequest) string {
	millis := func(t *time.Time) int64 { return cmp.Or(t, &time.Time{}).UnixMilli() }
	sum := sha256.Sum256(fmt.Appendln(nil, millis(q.StartTime), millis(q.EndTime), q.AttributeKey, q.AttributeValue))
	return string(sum[:8])
}

// parseNextToken returns where the previous page ended, or nil for the first page.
func parseNextToken(r *gate.Request, q *paging.CloudTrailRequest) (*eventPosition, error) {
	if q.NextToken == "" {
		return nil, nil
	}
	p, err := paging.Of(r, q.NextToken, q.MaxResults, defaultEvents)
	after, same := strings.CutPrefix(p.After, hashFilters(q))
	if err != nil || !same {
		return nil, kms.Errorf(kms.CodeInvalidMarker,
			"NextToken must come from a lookup with the same attribute, times and region.")
	}
	return decodeEventPosition(after)
}
