package status

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// Sample holds a node's metrics at one point in time. A nil Sample has no metrics.
type Sample struct {
	At       time.Time
	families map[string]*dto.MetricFamily
}

// Parse parses metrics in Prometheus's text format.
func Parse(text []byte, at time.Time) (_ *Sample, err error) {
	defer func() {
		if recover() != nil || err != nil { // The parser panics on some names in braces.
			err = fmt.Errorf("the node's response is not in a metrics format")
		}
	}()
	p := expfmt.NewTextParser(model.LegacyValidation)
	families, err := p.TextToMetricFamilies(bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	return &Sample{at, families}, nil
}

// Each calls f for every series of the named metric that matches all the given labels. The labels are alternating names
// and values.
func (s *Sample) Each(name string, f func(*dto.Metric), labels ...string) {
	if s == nil {
		return
	}
	for _, m := range s.families[name].GetMetric() {
		have := 0
		for _, l := range m.GetLabel() {
			for i := 0; i+1 < len(labels); i += 2 {
				if l.GetName() == labels[i] && l.GetValue() == labels[i+1] {
					have += 2
				}
			}
		}
		if have == len(labels) {
			f(m)
		}
	}
}

// Sum adds up the series of a gauge or counter that have all of these labels.
func (s *Sample) Sum(name string, labels ...string) (total float64) {
	s.Each(name, func(m *dto.Metric) { total += Number(m) }, labels...)
	return total
}

// Value is like Sum, but ok is false if no series matches.
func (s *Sample) Value(name string, labels ...string) (v float64, ok bool) {
	s.Each(name, func(m *dto.Metric) { v, ok = v+Number(m), true }, labels...)
	return v, ok
}

// Number returns the value of a gauge or counter.
func Number(m *dto.Metric) float64 { return m.GetGauge().GetValue() + m.GetCounter().GetValue() }

// Label returns the value of a label of a series.
func Label(m *dto.Metric, name string) string {
	for _, l := range m.GetLabel() {
		if l.GetName() == name {
			return l.GetValue()
		}
	}
	return ""
}

// Buckets sums the classic buckets of a histogram. It maps each upper bound to the number of observations at or below
// that bound.
func (s *Sample) Buckets(name string, labels ...string) map[float64]float64 {
	all := map[float64]float64{}
	s.Each(name, func(m *dto.Metric) {
		for _, b := range m.GetHistogram().GetBucket() {
			all[b.GetUpperBound()] += float64(b.GetCumulativeCount())
		}
	}, labels...)
	return all
}

// Increase returns how much a counter has grown. A counter that decreased is taken to have been reset by a restart.
func Increase(before, now float64) float64 {
	if now < before {
		return now
	}
	return now - before
}

// BucketIncrease returns how much each bucket of a node's histogram has grown. If any bucket decreased, the node has
// restarted. Every bucket is then counted from zero, even a bucket that is higher than before.
func BucketIncrease(before, now map[float64]float64) map[float64]float64 {
	counts := map[float64]float64{}
	anew := false
	for bound, n := range now {
		anew = anew || n < before[bound]
	}
	for bound, n := range now {
		if counts[bound] = n; !anew {
			counts[bound] -= before[bound]
		}
	}
	return counts
}

// Quantile estimates a quantile from a histogram's buckets by linear interpolation within a bucket, as Prometheus does.
// ok is false if there are no observations.
func Quantile(q float64, counts map[float64]float64) (v float64, ok bool) {
	rank := q * counts[math.Inf(1)]
	if !(rank > 0) {
		return 0, false
	}
	lower, below := 0.0, 0.0
	for _, bound := range slices.Sorted(maps.Keys(counts)) {
		if counts[bound] < rank {
			lower, below = bound, counts[bound]
			continue
		}
		if math.IsInf(bound, 1) || counts[bound] <= below {
			return lower, true
		}
		return lower + (bound-lower)*(rank-below)/(counts[bound]-below), true
	}
	return lower, true
}
