package status

import (
	"context"
	"maps"
	"math"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/kms"
)

// The last hour is read off the metrics once a minute, so it costs a request nothing.

const keptMinutes = 60

// calls counts what a node was asked.
type calls struct {
	All     float64             `cbor:"1,keyasint"`
	Refused float64             `cbor:"2,keyasint"`
	Failed  float64             `cbor:"3,keyasint"`
	Took    map[float64]float64 `cbor:"4,keyasint"` // as Sample.Buckets has it
}

func (c *calls) add(more *calls) {
	c.All, c.Refused, c.Failed = c.All+more.All, c.Refused+more.Refused, c.Failed+more.Failed
	if c.Took == nil {
		c.Took = map[float64]float64{}
	}
	for bound, n := range more.Took {
		c.Took[bound] += n
	}
}

// Run counts each minute when it is over, until ctx ends.
func (w *Watch) Run(ctx context.Context) {
	for {
		now := w.now()
		select {
		case <-ctx.Done():
			return
		case <-time.After(now.Truncate(time.Minute).Add(time.Minute).Sub(now)):
			w.mu.Lock()
			w.read(now)
			w.mu.Unlock()
		}
	}
}

// read returns the metrics, and counts what was asked since the last reading for the minute of at. The caller holds mu.
func (w *Watch) read(at time.Time) *Sample {
	s := &Sample{At: at, families: map[string]*dto.MetricFamily{}}
	for _, f := range w.gather() {
		s.families[f.GetName()] = f
	}
	before, now, minute := w.counted, callsOf(s), at.Unix()/60
	w.counted = now
	if w.minutes[minute] == nil {
		w.minutes[minute] = &calls{}
	}
	w.minutes[minute].add(&calls{now.All - before.All, now.Refused - before.Refused, now.Failed - before.Failed, Grown(before.Took, now.Took)})
	maps.DeleteFunc(w.minutes, func(m int64, _ *calls) bool { return m <= minute-keptMinutes || m > minute+1 })
	return s
}

// callsOf leaves out the console's successes: who looks at a quiet cluster would see little but their own looking.
func callsOf(s *Sample) calls {
	c := calls{Took: map[float64]float64{}}
	s.Each("lockstep_requests_total", func(m *dto.Metric) {
		if Label(m, "door") == kms.ConsoleDoor && Label(m, "outcome") == "ok" {
			return
		}
		c.All += Number(m)
		switch Label(m, "outcome") {
		case "ok":
		case "internal", "unavailable", "outcome_unknown":
			c.Failed += Number(m)
		default:
			c.Refused += Number(m)
		}
	})
	s.Each("lockstep_request_duration_seconds", func(m *dto.Metric) {
		if Label(m, "door") == kms.ConsoleDoor && Label(m, "outcome") == "ok" {
			return
		}
		c.Took[math.Inf(1)] += float64(m.GetHistogram().GetSampleCount()) // only the text format has this bucket
		for _, b := range m.GetHistogram().GetBucket() {
			c.Took[b.GetUpperBound()] += float64(b.GetCumulativeCount())
		}
	})
	return c
}

// lastHour adds up the minutes of all nodes.
func lastHour(reports map[string]*ownReport, now time.Time) []kms.Minute {
	hour := make([]kms.Minute, keptMinutes)
	for i := range hour {
		minute := now.Unix()/60 - keptMinutes + 1 + int64(i)
		var sum calls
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
