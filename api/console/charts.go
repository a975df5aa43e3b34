package console

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

// chart is a bar chart. Each bar shows a total (Whole) and a highlighted portion of it (Part).
type chart struct {
	Title, Figure, Caption string
	Whole, Part            string // legend labels
	From, To, Top          string // axis labels
	// Bad is true if the chart shows errors.
	Bad  bool
	Bars []bar
}

type bar struct {
	Whole, Part float64 // percent of the chart's height, after scaling
	Label       string
}

// scaled returns c with its bar values converted to percentages of the tallest bar. A non-zero value gets a minimum
// height, so that it stays visible. unit formats the label at the top of the axis.
func (c chart) scaled(unit func(float64) string) chart {
	top := 0.0
	for _, b := range c.Bars {
		top = max(top, b.Whole)
	}
	if top == 0 {
		return c
	}
	c.Top = unit(top)
	for i := range c.Bars {
		for _, height := range []*float64{&c.Bars[i].Whole, &c.Bars[i].Part} {
			if *height > 0 {
				*height = max(3, math.Round(*height/top*100))
			}
		}
	}
	return c
}

func hourCharts(minutes []kms.Minute) []chart {
	rate := chart{Title: "Requests", Caption: "in the last hour", From: "1 hour ago", To: "now"}
	took, errs := rate, rate
	took.Title, took.Whole, took.Part, took.Figure, took.Caption = "Latency", "p99", "median", "–", "no requests"
	errs.Title, errs.Whole, errs.Part, errs.Bad = "Errors", "refused", "failed", true
	var all, refused, failed int64
	for i, m := range minutes {
		ago := fmt.Sprintf("%d min ago: ", len(minutes)-1-i)
		rate.Bars = append(rate.Bars, bar{float64(m.Requests), float64(m.Requests), ago + formatCount(m.Requests)})
		took.Bars = append(took.Bars, bar{m.P99Seconds, m.P50Seconds, ago + "median " + formatSeconds(m.P50Seconds) +
			", p99 " + formatSeconds(m.P99Seconds)})
		errs.Bars = append(errs.Bars, bar{float64(m.Refused + m.Failed), float64(m.Failed),
			ago + formatCount(m.Refused) + " refused, " + formatCount(m.Failed) + " failed"})
		all, refused, failed = all+m.Requests, refused+m.Refused, failed+m.Failed
		if m.Requests > 0 {
			took.Figure, took.Caption = formatSeconds(m.P50Seconds), "latest median, p99 "+formatSeconds(m.P99Seconds)
		}
	}
	rate.Figure, errs.Figure, errs.Caption = formatCount(all), formatCount(failed),
		"failed, "+formatCount(refused)+" refused"
	perMinute := func(n float64) string { return formatCount(int64(n)) + " per minute" }
	return []chart{rate.scaled(perMinute), took.scaled(formatSeconds), errs.scaled(perMinute)}
}

func usesChart(days []kms.DayUses, now time.Time) chart {
	c := chart{Title: "Daily usage",
		Caption: fmt.Sprintf("counted in the last %d days", kms.CountedDays), To: "today (UTC)"}
	var all int64
	for ago := kms.CountedDays - 1; ago >= 0; ago-- {
		day, uses := now.UTC().AddDate(0, 0, -ago), int64(0)
		if i := slices.IndexFunc(days, func(d kms.DayUses) bool { return d.Day == day.Format(time.DateOnly) }); i >= 0 {
			uses = days[i].Uses
		}
		all, c.From = all+uses, cmp.Or(c.From, day.Format("Jan 2"))
		c.Bars = append(c.Bars, bar{float64(uses), float64(uses), day.Format("Jan 2: ") + formatCount(uses)})
	}
	c.Figure = formatCount(all)
	return c.scaled(func(n float64) string { return formatCount(int64(n)) + " per day" })
}

// keyEvent is a point on a key's timeline.
type keyEvent struct {
	What, How string
	At        time.Time
	Kind      string // "past", "due" or "end"
}

// keyTimeline returns a key's past and scheduled events in chronological order. All arguments except k may be nil.
func keyTimeline(k *kms.KeyMetadata, rotations *kms.ListKeyRotationsAnswer, rotation *kms.KeyRotationStatusAnswer,
	usage *kms.KeyLastUsageAnswer) (all []keyEvent) {
	add := func(what, how string, at *time.Time, kind string) {
		if at != nil {
			all = append(all, keyEvent{what, how, *at, kind})
		}
	}
	add("Created", "", &k.CreatedAt, "past")
	if rotations != nil {
		shown := rotations.Rotations
		if earlier := len(shown) - 2; earlier > 1 {
			add(fmt.Sprintf("Rotated %d times", earlier), "up to this date", shown[earlier-1].RotationDate, "past")
			shown = shown[earlier:]
		}
		for _, r := range shown {
			how := strings.ToLower(humanize(r.RotationType))
			add(fmt.Sprintf("Rotated to version %d", r.KeyVersion), how, r.RotationDate, "past")
		}
	}
	last := k.LastUse
	if usage != nil {
		last = usage.LastUse
	}
	if last != nil {
		at := last.At
		if at.Before(k.CreatedAt) { // The request that first uses a managed key begins before the key exists.
			at = k.CreatedAt
		}
		add("Last used", last.Operation+" by "+arnResource(last.PrincipalARN), &at, "past")
	}
	if rotation != nil {
		add("Next rotation", fmt.Sprintf("every %d days", rotation.RotationPeriodInDays), rotation.NextRotationDate, "due")
	}
	add("Material expires", "reimport it before this date", k.ValidTo, "end")
	if k.NeedsApproval {
		add("Earliest deletion", "held until approved", k.DeletionDate, "end")
	} else {
		add("Deletion", "permanent", k.DeletionDate, "end")
	}
	slices.SortStableFunc(all, func(a, b keyEvent) int { return a.At.Compare(b.At) })
	if all[len(all)-1].Kind == "past" && rotation != nil {
		all = append(all, keyEvent{What: "Nothing scheduled", Kind: "due"})
	}
	return all
}
