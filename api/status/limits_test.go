package status

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestEveryLimitHasAFinding(t *testing.T) {
	for _, l := range limits.All {
		judge := func(usage ...kms.LimitUsage) []kms.Finding {
			n := &Reported{Node: Node{Health: warnedOf()}}
			if l.Code != limits.Silent {
				*n.Health.Warnings = []wire.NodeWarning{{Code: wire.WarningCode(l.Code), Text: l.Warning(),
					Limit: l.Name}}
			}
			r := Report{Nodes: []*Reported{n, n}}
			r.Judge(time.Now())
			r.JudgeLimits(usage)
			return r.rendered()
		}
		named := judge(kms.LimitUsage{Limit: l.Name, Used: 99, Max: 100, Account: "123"})
		if l.Code == limits.Silent {
			if len(named) > 0 {
				t.Errorf("%s: %v", l.Name, named)
			}
			continue
		}
		for _, got := range [][]kms.Finding{named, judge()} {
			if len(got) != 1 || isReminder(got[0]) != (l.Code != limits.AccountFull) ||
				l.Code != limits.AccountFull && got[0].Advice != l.Remedy {
				t.Fatalf("%s: %v", l.Name, got)
			}
		}
		fails := l.Code == limits.AccountFull || l.Items == "renewable tokens" || l.Items == "secret ids"
		if got := judge(kms.LimitUsage{Limit: l.Name, Used: 10, Max: 10}); isReminder(got[0]) == fails {
			t.Errorf("%s when it is reached: %v", l.Name, got)
		}
		if strings.Contains(named[0].Text, "123") == (l.Per == "cluster") {
			t.Errorf("%s: %v", l.Name, named)
		}
		if got := judge(kms.LimitUsage{Limit: l.Name, Used: 8, Max: 10}); l.Setting == "" && len(got) > 0 {
			t.Errorf("%s after the remedy: %v", l.Name, got)
		}
	}
}
