package statuscmd

import (
	"context"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	day            = 24 * time.Hour
	year           = 365 * day
	rekeyWarnAfter = 7 * day // warn if a rekey has waited this long for holders to submit their new shares
)

// judgeTrails warns if healthy nodes cannot search their whole audit trail, for example because a rotated file is
// damaged. If the check cannot be run, it returns the reason.
func judgeTrails(ctx context.Context, r *status.Report, to *client.Client, members []kms.Member) (hidden string) {
	away, gone := 0, 0
	for _, m := range members {
		if !m.Healthy || m.Sealed {
			away++
		}
	}
	for _, n := range r.Nodes {
		if n.Health == nil || n.Health.Sealed {
			gone++
		}
	}
	away = max(away, gone) // Use the higher count, because the member list may still show a failed node as healthy.
	silent := 0
	for range 2 { // Try twice, because a busy node may respond late once.
		found, err := to.LookupEvents(ctx, &kms.LookupEventsRequest{Limit: 1})
		if err != nil {
			return "whether the audit files can be read: " + cli.OneLine(err)
		}
		if silent = found.SilentNodes - away; silent <= 0 {
			return ""
		}
	}
	r.Warn("audit_unreadable", "nodes that cannot read all of their audit files: %d", silent)
	return ""
}

// shareEvents lists the audit events of the operations that need valid key shares. A successful event proves that
// somebody still had a share at that time.
var shareEvents = []string{"SubmitUnsealShare", "CreateRootAccessKey", kms.OpRekeyFinish.Name, kms.OpAddAutoUnseal.Name}

// judgeShares warns if nobody has submitted a key share for a year, because it is then unknown whether the holders
// still have their shares. If the check cannot be run, it returns the reason.
func judgeShares(ctx context.Context, r *status.Report, to *client.Client, now time.Time) (hidden string) {
	if s, err := to.RekeyStatus(ctx); err == nil && s.Pending != nil && len(s.Pending.Missing) > 0 &&
		now.Sub(s.Pending.CreatedAt) > rekeyWarnAfter {
		missing := make([]string, len(s.Pending.Missing))
		for i, n := range s.Pending.Missing {
			missing[i] = strconv.Itoa(n)
		}
		r.Warn("rekey", "a rekey is under way since %s, and nobody has proven share %s", s.Pending.CreatedAt.Format(time.DateOnly), strings.Join(missing, ", "))
	}
	var last time.Time
	for _, event := range shareEvents {
		found, err := to.LookupEvents(ctx, &kms.LookupEventsRequest{EventName: event, Limit: 50})
		if err != nil {
			return "whether the key shares are there: " + cli.OneLine(err)
		}
		for _, line := range found.Events { // Events are listed newest first.
			var e struct {
				EventTime time.Time
				ErrorCode string
			}
			if json.Unmarshal(line, &e) == nil && e.ErrorCode == "" {
				if e.EventTime.After(last) {
					last = e.EventTime
				}
				break
			}
		}
	}
	switch {
	case last.IsZero():
		return "whether the key shares are there: this identity sees no record of one that was given"
	case now.Sub(last) > year:
		r.Warn("shares", "nobody has given a key share since %s", last.Format(time.DateOnly))
	}
	return ""
}
