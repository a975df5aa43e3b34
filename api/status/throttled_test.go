package status

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/api/wire"
)

func TestThrottlingReminder(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	var served, denied, refused int
	w := NewWatch(func() wire.HealthAnswer { return wire.HealthAnswer{Name: "a", Initialized: true} },
		func() []*dto.MetricFamily {
			return slices.Collect(maps.Values(mustParse(t, fmt.Sprintf(`# TYPE lockstep_requests_total counter
lockstep_requests_total{door="rest",outcome="ok"} %d
lockstep_requests_total{door="rest",outcome="denied"} %d
lockstep_requests_total{door="vault",outcome="throttled"} %d
`, served, denied, refused), now).families))
		}, func() time.Time { return now })

	const flood = "a has throttled 830 of 1000 requests (83%) in the last 5 minutes"
	for _, step := range []struct {
		name                    string
		later                   time.Duration
		served, denied, refused int
		want                    string
	}{
		{"a handful", 0, 1, 0, 20, ""},
		{"a small share", time.Hour, 100_000, 0, 500, ""},
		{"other errors", time.Hour, 0, 1000, 0, ""},
		{"a flood", time.Hour, 170, 0, 830, flood},
		{"soon after", 5 * time.Minute, 0, 0, 0, flood},
		{"later", time.Minute, 0, 0, 0, ""},
	} {
		now = now.Add(step.later)
		served += step.served
		denied += step.denied
		refused += step.refused
		report, err := w.Report()
		if err != nil {
			t.Fatal(err)
		}

		var r Report
		r.CollectThrottling(w.Judge(voters("a"), nil, [][]byte{report}))
		got := ""
		for _, f := range r.rendered() {
			got += f.Text
			if !isReminder(f) {
				t.Errorf("%s: %q is not a reminder", step.name, f.Text)
			}
		}
		if got != step.want {
			t.Errorf("%s: got %q, want %q", step.name, got, step.want)
		}
	}
}
