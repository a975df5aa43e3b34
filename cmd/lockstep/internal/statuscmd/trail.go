package statuscmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	day            = 24 * time.Hour
	year           = 365 * day
	rekeyWarnAfter = 7 * day // warn if a rekey has waited this long for holders to submit their new shares
)

// judgeTrails warns if healthy nodes cannot search their whole audit trail, for example because a rotated file is
// damaged.
func judgeTrails(ctx context.Context, d *doctor) error {
	r, to := d.Report, d.client
	away, gone := 0, 0
	for _, m := range d.members {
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
	if away > 0 {
		r.Skip("the audit files of "+text.Count(away, "node"), "down or sealed")
	}
	which := ""
	for range 2 { // Try twice, because a busy node may respond late once.
		found, err := to.LookupEvents(ctx, &kms.LookupEventsRequest{Limit: 1})
		if err != nil {
			return err
		}
		silent := found.SilentNodes - away
		if silent <= 0 {
			return nil
		}
		which = cmp.Or(strings.Join(found.UnreadableNodes, ", "), strconv.Itoa(silent)) // A late node has no name here.
	}
	r.Warn(status.AuditUnreadable, which)
	return nil
}

// shareEvents lists the audit events of the operations that need valid key shares. A successful event proves that
// somebody still had a share at that time.
var shareEvents = []string{"SubmitUnsealShare", "CreateRootAccessKey", kms.OpRekeyFinish.Name, kms.OpAddAutoUnseal.Name}

// judgeRekey warns if a rekey has been waiting for its new shares for long, or only waits to be finished.
func judgeRekey(ctx context.Context, r *status.Report, to *client.Client) error {
	s, err := to.RekeyStatus(ctx)
	if err == nil && s.Pending != nil && len(s.Pending.Missing) > 0 &&
		time.Since(s.Pending.CreatedAt) > rekeyWarnAfter {
		missing := make([]string, len(s.Pending.Missing))
		for i, n := range s.Pending.Missing {
			missing[i] = strconv.Itoa(n)
		}
		r.Warn(status.RekeyUnproved, s.Pending.CreatedAt.Format(time.DateOnly), strings.Join(missing, ", "))
	}
	if err == nil && s.Pending != nil && len(s.Pending.Missing) == 0 {
		r.Warn(status.RekeyUnfinished, s.Pending.CreatedAt.Format(time.DateOnly))
	}
	if err != nil || s.Discard == nil {
		return err
	}
	if s.Discard.Overdue {
		r.Warn(status.DiscardOverdue)
	} else if waiting := s.Discard.WaitingFor; len(waiting) > 0 && time.Since(*s.Discard.DroppedAt) > time.Minute {
		r.Warn(status.DiscardWaiting, strings.Join(waiting, ", "))
	}
	return nil
}

// judgeShares warns if nobody has submitted a key share for a year, because it is then unknown whether the holders
// still have their shares.
func judgeShares(ctx context.Context, r *status.Report, to *client.Client) error {
	var last time.Time
	for _, event := range shareEvents {
		found, err := to.LookupEvents(ctx, &kms.LookupEventsRequest{EventName: event, Limit: 50})
		if err != nil {
			return err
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
		return errors.New("no record of a submitted share is visible to this identity")
	case time.Since(last) > year:
		r.Warn(status.SharesUnused, last.Format(time.DateOnly))
	}
	return nil
}
