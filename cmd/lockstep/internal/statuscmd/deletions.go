package statuscmd

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

const maxDeletionsDescribed = 10

// describeDeletions adds names to the findings about keys that are pending deletion. The metrics have only a key's ID,
// because their readers may not learn more. A key that the person may not look up keeps its finding as it is.
func (d *doctor) describeDeletions(ctx context.Context) {
	keys := d.Report.RequestedDeletions()
	for _, key := range keys[:min(len(keys), maxDeletionsDescribed)] {
		if about := describeDeletion(ctx, d.client, key); about != "" {
			d.Report.DescribeDeletion(key, about)
		}
	}
}

func describeDeletion(ctx context.Context, c *client.Client, key string) string {
	scheduled := latestEvent(ctx, c, key, kms.OpScheduleKeyDeletion)
	var facts []string
	if page, err := c.ListAliases(ctx, &kms.ListAliasesRequest{KeyID: key}); err == nil {
		for _, a := range page.Aliases {
			facts = append(facts, a.AliasName)
		}
	} else if name := scheduled.RequestParameters.KeyID; strings.HasPrefix(name, kms.AliasPrefix) {
		facts = append(facts, name)
	} else if name := latestEvent(ctx, c, key, kms.OpCreateAlias).RequestParameters.AliasName; name != "" {
		facts = append(facts, "once named "+name)
	}

	if who := scheduled.UserIdentity.ARN; who != "" {
		facts = append(facts, "scheduled by "+who+" at "+scheduled.EventTime.Format(time.RFC3339))
	}
	return strings.Join(facts, ", ")
}

type keyEvent struct {
	EventTime         time.Time
	UserIdentity      struct{ ARN string }
	RequestParameters struct{ KeyID, AliasName string }
}

// latestEvent returns the last success of an operation on a key, or the zero value.
func latestEvent(ctx context.Context, c *client.Client, key string, op *kms.Operation) (e keyEvent) {
	q := &kms.LookupEventsRequest{KeyID: key, EventName: op.Name, Failed: "false", Limit: 1}
	page, err := c.LookupEvents(ctx, q)
	if err == nil && len(page.Events) > 0 {
		_ = json.Unmarshal(page.Events[0], &e)
	}
	return e
}
