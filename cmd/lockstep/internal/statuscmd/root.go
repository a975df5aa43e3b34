package statuscmd

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

// rootInUse returns an item of the checklist if the root of the caller's account is in daily use. Work on identities
// does not count, because that is how the root makes its successor.
func rootInUse(ctx context.Context, to *client.Client, now time.Time) ([]kms.Finding, error) {
	item := func(text string) []kms.Finding {
		return []kms.Finding{{Check: "root_key", Text: "the root's access key is in use: " + text,
			Advice: "put it away, and work as a user: " +
				"'lockstep user create admin --policy LockstepAdministrator --access-key'"}}
	}
	who, err := to.GetCallerIdentity(ctx)
	if err != nil {
		return nil, err
	}
	if strings.HasSuffix(who.ARN, ":root") {
		return item("this command has it"), nil
	}
	found, err := to.LookupEvents(ctx, &kms.LookupEventsRequest{Principal: who.Account, Limit: 200,
		StartTime: now.Add(-day).UTC().Format(time.RFC3339)})
	if err != nil {
		return nil, err
	}
	for _, line := range found.Events {
		var e struct{ EventName, SourceIPAddress, ErrorCode string }
		if json.Unmarshal(line, &e) != nil || e.ErrorCode != "" {
			continue
		}
		op, known := kms.OperationByName(e.EventName)
		if known && (op.Used || op.Mutates) && op.Resource != kms.ResourceIdentity {
			return item(e.SourceIPAddress + " called " + op.Name + " with it in the last 24 hours"), nil
		}
	}
	return nil, nil
}
