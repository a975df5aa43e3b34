package operator_test

import (
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// CloudTrail's look-up pages through the records of all nodes, within the caller's account, and with the same filters.
func TestLookupAsCloudTrail(t *testing.T) {
	p := servicetest.NewPair(t)
	key := p.CreateKey(p.Alice)
	p.On(t, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key})
	p.CreateKey(p.Alice)
	find := func(who servicetest.Credentials) (names []string) {
		q := paging.CloudTrailRequest{AttributeKey: "ResourceName", AttributeValue: key, MaxResults: 1}
		for {
			answer, err := p.Do(who, kms.OpLookupEvents, &q)
			servicetest.Want(t, "look up", err, "")
			page := answer.(*paging.CloudTrailAnswer)
			for _, e := range page.Events {
				names = append(names, e.EventName)
			}
			if q.NextToken = page.NextToken; q.NextToken == "" {
				return slices.Sorted(slices.Values(names))
			}
			_, err = p.Do(who, kms.OpLookupEvents, &paging.CloudTrailRequest{NextToken: q.NextToken})
			servicetest.Want(t, "other filters", err, kms.CodeInvalidMarker)
		}
	}
	if got := find(p.Alice); !slices.Equal(got, []string{"CreateKey", "DescribeKey"}) {
		t.Errorf("the key's account finds %v", got)
	}
	if got := find(p.Bob); got != nil {
		t.Errorf("another account finds %v", got)
	}
}
