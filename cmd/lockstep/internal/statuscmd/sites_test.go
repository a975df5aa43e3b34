package statuscmd

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/status"
)

func TestTopShowsSites(t *testing.T) {
	var metrics, out strings.Builder
	for _, series := range []string{"initialized{} 1", "can_serve_crypto{} 1", "cut_off{} 1",
		"lease_remaining_seconds{} 90000", `site_info{site="b"} 1`, `site_members_healthy{site="a"} 2`,
		`site_critical{site="a"} 1`, `site_behind_entries{site="a"} 7`, `site_behind_seconds{site="a"} 3`} {
		name, _, _ := strings.Cut(series, "{")
		metrics.WriteString("# TYPE lockstep_" + name + " gauge\nlockstep_" + series + "\n")
	}
	sample, err := status.Parse([]byte(metrics.String()), testNow)
	if err != nil {
		t.Fatal(err)
	}
	activityBetween([]reading{{}}, []reading{{sample: sample}}).printTable(&out)
	for _, want := range []string{"\tb\tcut off\t", "\t1d1h\t", "\na\t2\t7 entries, 3s\tyes\t"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, &out)
		}
	}
}
