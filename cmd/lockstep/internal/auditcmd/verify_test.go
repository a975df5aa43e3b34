package auditcmd

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/audit/verify"
)

func TestCompleteUpToTheOldestCurrentAnchor(t *testing.T) {
	at := func(node string, second int64) chain.Anchor {
		return chain.Anchor{Node: node, Time: time.Unix(second, 0)}
	}
	for _, c := range []chain.Checkpoint{
		{Anchors: []chain.Anchor{at("a", 9), at("b", 5)}, Former: []chain.Anchor{at("a", 1)}},
		{Anchors: []chain.Anchor{at("a", 5), at("a"+chain.FormerSeparator+"1", 1)}},
		{Former: []chain.Anchor{at("a", 5)}},
	} {
		var out strings.Builder
		printVerifyReport(&out, &verify.Report{Complete: true}, verify.Options{Checkpoint: &c})
		if !strings.Contains(out.String(), "00:00:05Z") {
			t.Errorf("%+v: %s", c, &out)
		}
	}
}
