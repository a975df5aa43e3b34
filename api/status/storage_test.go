package status

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
)

func TestFullAccountsAndShortMemory(t *testing.T) {
	const types = `# TYPE lockstep_account_used_ratio gauge
# TYPE lockstep_memory_used_bytes gauge
# TYPE lockstep_memory_limit_bytes gauge
`
	const memory = "lockstep_memory_used_bytes 81e6\nlockstep_memory_limit_bytes "
	for _, tt := range []struct{ metrics, told, checks, says string }{
		{metrics: memory + "0"},
		{metrics: memory + "102e6"},
		{metrics: `lockstep_account_used_ratio{account="1",limit="x"} 0.94`},
		{memory + "100e6", "", "memory memory ", "81 of 100 MB"},
		{"", "memory_low", "memory memory ", "a is short of memory"},
		{`lockstep_account_used_ratio{account="1",limit="x"} 1`, "account_full", "account_full ",
			"account 1 is full"},
		{"", "account_full", "account_full ", "--metrics-token"},
	} {
		n := &Reported{Node: Node{Health: warnedOf()}}
		if tt.told != "" {
			n.Health = warnedOf(wire.WarningCode(tt.told))
		}
		if tt.metrics != "" {
			var err error
			if n.Sample, err = Parse([]byte(types+tt.metrics+"\n"), time.Now()); err != nil {
				t.Fatal(err)
			}
		}
		r := Report{Nodes: []*Reported{n, n}}
		r.Judge(time.Now())
		checks := ""
		for _, f := range r.rendered() {
			checks += f.Check + " "
			if !strings.Contains(f.Text, tt.says) || !strings.Contains(f.Advice, "raise") {
				t.Errorf("%+v: %+v", tt, f)
			}
		}
		if checks != tt.checks {
			t.Errorf("%+v: %s", tt, checks)
		}
	}
}
