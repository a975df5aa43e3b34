package statuscmd

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/names"
	"github.com/lockstep-kms/lockstep/kms"
)

const rootKeyCheck = "use of the root access key"

// judgeRootKey notes whether the root of the caller's account is in daily use. Work on identities does not count,
// because that is how the root makes its successor.
func judgeRootKey(ctx context.Context, d *doctor) error {
	who, err := d.client.GetCallerIdentity(ctx)
	if err != nil {
		return err
	}
	if strings.HasSuffix(who.ARN, ":root") {
		d.rootKeyUse = "this command uses it"
		return nil
	}
	found, err := d.client.LookupEvents(ctx, &kms.LookupEventsRequest{Principal: who.Account, Limit: 200,
		StartTime: time.Now().Add(-day).UTC().Format(time.RFC3339)})
	if err != nil {
		return err
	}
	for _, line := range found.Events {
		var e names.Record
		if json.Unmarshal(line, &e) != nil || e.ErrorCode != "" {
			continue
		}
		op, known := kms.OperationByName(e.EventName)
		if known && (op.Used || op.Mutates) && op.Resource != kms.ResourceIdentity {
			d.rootKeyUse = e.SourceIPAddress + " called " + op.Name + " with it in the last 24 hours"
			return nil
		}
	}
	if found.SilentNodes > 0 || found.NextMarker != "" {
		d.Report.Skip(rootKeyCheck, "only part of the last 24 hours of the audit log was searched")
	}
	return nil
}
