package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/bench/lab"
)

// measurement is the result of one row in one round. Times are in microseconds.
type measurement struct {
	cpu       float64 // the server's CPU time per request
	library   float64 // CPU time of the bare library call; 0 if the row has none
	perSecond float64
	p50, p99  float64
}

// table collects the rounds of each row.
type table struct {
	rows   []row
	rounds map[string][]measurement // by the row's name
}

func newTable(rows []row) *table { return &table{rows: rows, rounds: map[string][]measurement{}} }

func (t *table) add(name string, m measurement) { t.rounds[name] = append(t.rounds[name], m) }

// String formats the medians, followed by the ratio of each row whose baseline was measured.
func (t *table) String() string {
	var b strings.Builder
	for _, r := range t.rows {
		fmt.Fprintf(&b, "median   %s\n", formatMeasurement(r.name, medians(t.rounds[r.name])))
	}
	b.WriteString("\n")
	for _, r := range t.rows {
		if t.rounds[r.baseline] != nil {
			b.WriteString(t.formatRatio(r))
		}
	}
	return b.String()
}

// formatRatio formats the median and the range of a row's ratios to its baseline, each taken within one round.
func (t *table) formatRatio(r row) string {
	var ratios []float64
	for round, m := range t.rounds[r.name] {
		base := t.rounds[r.baseline][round]
		if r.oneClient {
			ratios = append(ratios, m.p50/base.p50)
		} else {
			ratios = append(ratios, m.cpu/(base.cpu+m.library))
		}
	}
	figure, baseline := "CPU", r.baseline
	if r.oneClient {
		figure = "p50"
	}
	if r.library != nil {
		baseline = "(" + baseline + " + library)"
	}
	return fmt.Sprintf("%s of %s / %s: %.2f (rounds %.2f to %.2f)\n", figure, r.name, baseline, lab.Median(ratios),
		slices.Min(ratios), slices.Max(ratios))
}

func formatMeasurement(name string, m measurement) string {
	line := fmt.Sprintf("%-17s %7.1f us CPU/request  %7.0f requests/s  p50 %7.0f us  p99 %7.0f us", name, m.cpu,
		m.perSecond, m.p50, m.p99)
	if m.library > 0 {
		line += fmt.Sprintf("  library %7.1f us", m.library)
	}
	return line
}

func medians(rounds []measurement) measurement {
	of := func(field func(measurement) float64) float64 {
		values := make([]float64, len(rounds))
		for i, m := range rounds {
			values[i] = field(m)
		}
		return lab.Median(values)
	}
	return measurement{
		cpu:       of(func(m measurement) float64 { return m.cpu }),
		library:   of(func(m measurement) float64 { return m.library }),
		perSecond: of(func(m measurement) float64 { return m.perSecond }),
		p50:       of(func(m measurement) float64 { return m.p50 }),
		p99:       of(func(m measurement) float64 { return m.p99 }),
	}
}
