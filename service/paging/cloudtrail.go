package paging

import (
	"time"

	"github.com/lockstep-kms/lockstep/audit/index"
)

// CloudTrailRequest is the AWS door's request for LookupEvents. It finds only the records of the request's region.
type CloudTrailRequest struct {
	AttributeKey   string     `is:"noted,LookupAttribute"`
	AttributeValue string     `is:"noted,LookupValue"`
	StartTime      *time.Time `is:"noted"`
	EndTime        *time.Time `is:"noted"`
	Insights       bool       `is:"noted"` // asks for CloudTrail's Insights events, of which there are none
	MaxResults     int        `is:"noted,Page50"`
	NextToken      string     `is:"noted,PageToken"`
}

// CloudTrailAnswer is the response to a CloudTrailRequest.
type CloudTrailAnswer struct {
	Events    []CloudTrailEvent
	NextToken string
}

// CloudTrailEvent is an audit record with its summary.
type CloudTrailEvent struct {
	index.Summary
	Line []byte
}
