package status

import (
	"context"
	"maps"
	"math"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/kms"
)

// keptMinutes is the number of minutes for which request counts are kept. The counts are read from the metrics once a
// minute, so keeping them adds no cost to a request.
const keptMinutes = 60

// callCounts counts the requests that a node received.
type callCounts struct {
	All     float64             `cbor:"1,keyasint"`
	Refused float64             `cbor:"2,keyasint"`
	Failed  float64             `cbor:"3,keyasint"`
	Took    map[float64]float64 `cbor:"4,keyasint"` // latency buckets, in the form that Sample.Buckets returns

	Throttled float64 `cbor:"5,keyasint"` // part of Refused
}

func (c *callCounts) add(more *callCounts) {
	c.All, c.Refused, c.Failed = c.All+more.All, c.Refused+more.Refused, c.Failed+more.Failed
	c.Throttled += more.Throttled
	if c.Took == nil {
		c.Took = map[float64]float64{}
	}
	for bound, n := range more.Took {
		c.Took[bound] += n
	}
}

// Run records the request counts at the end of each minute, until ctx ends.
func (w *Watch) Run(ctx context.Context) {
	for {
		now := w.now()
		select {
		case <-ctx.Done():
			return
		case <-time.After(now.Truncate(time.Minute).Add(time.Minute).Sub(now)):
			w.mu.Lock()
			w.takeSample(now)
			w.mu.Unlock()
		}
	}
}

// takeSample samples the metrics and returns the sample. Requests that arrived since the previous sample are counted in
// the minute that contains the given time. The caller must hold mu.
func (w *Watch) takeSample(at time.Time) *Sample {
	s := &Sample{At: at, families: map[string]*dto.MetricFamily{}}
	for _, f := range w.gather() {
		s.families[f.GetName()] = f
	}
	before, now, minute := w.totals, callsOf(s), at.Unix()/60
	w.totals = now
	if w.minutes[minute] == nil {
		w.minutes[minute] = &callCounts{}
	}
	w.minutes[minute].add(&callCounts{now.All - before.All, now.Refused - before.Refused, now.Failed - before.Failed,
		BucketIncrease(before.Took, now.Took), now.Throttled - before.Throttled})
	maps.DeleteFunc(w.minutes, func(m int64, _ *callCounts) bool { return m <= minute-keptMinutes || m > minute+1 })
	return s
}

// callsOf returns the request counts in a sample. It leaves out the console's successful requests, because on a quiet
// cluster an operator would otherwise see little but their own page views.
func callsOf(s *Sample) callCounts {
	c := callCounts{Took: map[float64]float64{}}
	s.Each("lockstep_requests_total", func(m *dto.Metric) {
		if Label(m, "door") == kms.ConsoleDoor && Label(m, "outcome") == "ok" {
			return
		}
		c.All += Number(m)
		switch Label(m, "outcome") {
		case "ok":
		case "internal", "unavailable", "outcome_unknown":
			c.Failed += Number(m)
		case "throttled":
			c.Throttled += Number(m)
			fallthrough
		default:
			c.Refused += Number(m)
		}
	})
	s.Each("lockstep_request_duration_seconds", func(m *dto.Metric) {
		if Label(m, "door") == kms.ConsoleDoor && Label(m, "outcome") == "ok" {
			return
		}
		// Only the text format includes the +Inf bucket, so add it here.
		c.Took[math.Inf(1)] += float64(m.GetHistogram().GetSampleCount())
		for _, b := range m.GetHistogram().GetBucket() {
			c.Took[b.GetUpperBound()] += float64(b.GetCumulativeCount())
		}
	})
	return c
}

// lastHour sums the per-minute counts of all nodes.
func lastHour(reports map[string]*nodeReport, now time.Time) []kms.Minute {
	hour := make([]kms.Minute, keptMinutes)
	for i := range hour {
		minute := now.Unix()/60 - keptMinutes + 1 + int64(i)
		var sum callCounts
		for _, r := range reports {
			if c := r.Minutes[minute]; c != nil {
				sum.add(c)
			}
		}
		hour[i] = kms.Minute{Start: time.Unix(minute*60, 0).UTC(), Requests: int64(sum.All), Refused: int64(sum.Refused), Failed: int64(sum.Failed)}
		hour[i].P50Seconds, _ = Quantile(.5, sum.Took)
		hour[i].P99Seconds, _ = Quantile(.99, sum.Took)
	}
	return hour
}
