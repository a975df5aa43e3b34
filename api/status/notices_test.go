package status

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/api/wire"
)

func gauges(t *testing.T, values map[string]float64) *Sample {
	t.Helper()
	var text strings.Builder
	for name, v := range values {
		fmt.Fprintf(&text, "# TYPE lockstep_%[1]s gauge\nlockstep_%[1]s"+
			`{directory="audit",certificate="peer_ca",account="1",client="db",sink="file"} %g`+"\n", name, v)
	}
	s, err := Parse([]byte(text.String()), time.Time{})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestNotices moves the clock toward a deadline, for the console and for commands with and without a metrics token.
func TestNotices(t *testing.T) {
	end := time.Unix(2e9, 0)
	valid := func(from, until string, days float64) func(float64) map[string]float64 {
		return func(float64) map[string]float64 {
			return map[string]float64{from + "_timestamp_seconds": 2e9 - days*86400, until + "_timestamp_seconds": 2e9}
		}
	}
	for name, tt := range map[string]struct {
		metrics         func(secondsLeft float64) map[string]float64
		notice, problem int // the most days left at which each appears
	}{
		"disk": {func(left float64) map[string]float64 {
			return map[string]float64{"disk_remaining_seconds": left, "disk_sustained_remaining_seconds": left}
		}, 30, 6},
		"certificate": {valid("certificate_not_before", "certificate_not_after", 825), 90, 29},
		"one year":    {valid("certificate_not_before", "certificate_not_after", 365.1), 29, 29},
		"KMIP client": {valid("kmip_client_certificate_added", "kmip_client_certificate_expiry", 730), 90, 29},
	} {
		for days := 100; days > 0; days-- {
			now := end.Add(-time.Duration(days) * day)
			s, h := gauges(t, tt.metrics(end.Sub(now).Seconds())), wire.HealthAnswer{Name: "a", Leader: true}
			if name == "KMIP client" && days <= tt.problem {
				h = *warnedOf(wire.WarningKMIPClientExpiry)
			}
			w := NewWatch(func() wire.HealthAnswer { return h },
				func() []*dto.MetricFamily { return slices.Collect(maps.Values(s.families)) },
				func() time.Time { return now })
			report, err := w.Report()
			if err != nil {
				t.Fatal(err)
			}
			console := w.Judge(voters("a"), nil, [][]byte{report})
			if (checks(console.Findings) != "bearing") != (days <= tt.notice) {
				t.Fatalf("%s, %d days, console: %v", name, days, console.Findings)
			}
			for _, readable := range []*Sample{s, nil} {
				r := Report{Nodes: []*Reported{{Node: Node{Health: &h}, Sample: readable}}}
				r.Judge(now)
				r.JudgeCollected(console)
				fails := days <= tt.problem && (readable != nil || h.Warnings != nil)
				got := r.rendered()
				if len(got) != len(console.Findings)-1 || (len(got) > 0 && isReminder(got[0]) == fails) {
					t.Fatalf("%s, %d days, token %v: %v", name, days, readable != nil, got)
				}
				if readable == nil && (len(r.Unchecked) != 1 || strings.Contains(r.Unchecked[0], "disks")) {
					t.Fatal(r.Unchecked)
				}
			}
		}
	}
}

func TestAnAuditGapIsAReminderOnceTheSinkWorks(t *testing.T) {
	for healthy, want := range []string{"audit_sink", ""} {
		got := findingsOf(warnedOf(), gauges(t, map[string]float64{"audit_missed_records_total": 3,
			"audit_sink_healthy": float64(healthy)}))
		if said := fmt.Sprint(got); !strings.Contains(said, "no other sink") ||
			checks(slices.DeleteFunc(got, isReminder)) != want {
			t.Error(said)
		}
	}
}

func TestDiskGrowthWithoutAnEstimateIsNotChecked(t *testing.T) {
	for want, left := range []float64{math.Inf(1), math.NaN()} {
		s := gauges(t, map[string]float64{"disk_sustained_remaining_seconds": left})
		r := Report{Nodes: []*Reported{{Node: Node{Health: warnedOf()}, Sample: s}}}
		r.Judge(time.Unix(1, 0))
		if len(r.GrowthGaps()) != want {
			t.Errorf("%v: %v", left, r.Unchecked)
		}
	}
}
