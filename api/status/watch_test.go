package status

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
)

// TestWatchWarnsOfTwoVoters checks that two voters produce a finding, because the console says "All is well" when there
// are none.
func TestWatchWarnsOfTwoVoters(t *testing.T) {
	for want, names := range map[string][]string{"bearing": {"a", "b"}, "": {"a", "b", "c"}} {
		var w *Watch
		var reports [][]byte
		for _, name := range names {
			health := wire.HealthAnswer{Name: name, Initialized: true, CanServeCrypto: true, CanWrite: true}
			w = NewWatch(func() wire.HealthAnswer { return health }, func() []*dto.MetricFamily { return nil },
				time.Now)
			report, err := w.Report()
			if err != nil {
				t.Fatal(err)
			}
			reports = append(reports, report)
		}
		if got := checks(w.Judge(voters(names...), nil, reports).Findings); got != want {
			t.Errorf("%d voters: %q, want %q", len(names), got, want)
		}
	}
}

func TestWatch(t *testing.T) {
	now, asked := time.Unix(1_800_000_000, 0), 0
	watch := func(name string) *Watch {
		return NewWatch(func() wire.HealthAnswer {
			return wire.HealthAnswer{Name: name, Initialized: true, CanServeCrypto: true, CanWrite: true}
		}, func() []*dto.MetricFamily {
			return slices.Collect(maps.Values(mustParse(t, fmt.Sprintf(`# TYPE lockstep_requests_total counter
lockstep_requests_total{door="rest",outcome="ok"} %d
lockstep_requests_total{door="console",outcome="ok"} 1000
lockstep_requests_total{door="rest",outcome="denied"} 2
lockstep_requests_total{door="rest",outcome="unavailable"} 1
# TYPE lockstep_request_duration_seconds histogram
lockstep_request_duration_seconds_bucket{le="1"} %[1]d
lockstep_request_duration_seconds_count %[1]d
# TYPE lockstep_unreadable_records gauge
lockstep_unreadable_records 1
`, asked), now).families))
		}, func() time.Time { return now })
	}
	a, b := watch("a"), watch("b")
	judge := func(later time.Duration, more int) *kms.ClusterStatusAnswer {
		now, asked = now.Add(later), asked+more
		ofA, _ := a.Report()
		ofB, _ := b.Report()
		members := voters("a", "b", "sealed", "silent")
		members[2].Sealed = true
		members[3].Healthy, members[3].Silent, members[3].Reason = false, true, "it is not responding"
		return a.Judge(members, nil, [][]byte{ofA, ofB, []byte("nonsense")})
	}
	judge(0, 10)
	s := judge(time.Minute, 4)
	if m := s.Minutes[58]; m.Requests != 26 || m.Refused != 4 || m.Failed != 2 || m.P50Seconds != .5 || s.Minutes[59].Requests != 8 {
		t.Errorf("%+v", s.Minutes[58:])
	}
	if checks(s.Findings) != "unreadable unreadable sealed unreachable bearing" || s.Nodes[3].Member.Healthy {
		t.Errorf("%+v of %+v", s.Findings, s.Nodes)
	}
	if got := s.Findings[3].Text; got != "silent is not responding: the node did not report in time" {
		t.Error(got)
	}
	if s = judge(59*time.Minute, 0); s.Minutes[0].Requests != 8 || len(a.minutes) != 2 {
		t.Errorf("an hour later: %+v, and %d minutes are kept", s.Minutes[0], len(a.minutes))
	}
}
