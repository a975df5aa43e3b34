package operator

import (
	"fmt"
	"testing"

	"github.com/lockstep-kms/lockstep/audit/index"
)

func TestGapsOfACluster(t *testing.T) {
	type times = map[string]int64
	type files = index.Coverage
	for name, c := range map[string]struct {
		a, b     files
		lastSeen times
		silent   int
		want     string
	}{
		"young":          {lastSeen: times{"a": 30, "b": 30}},
		"added":          {b: files{Begins: 20}},
		"replaced":       {a: files{Departed: times{"b": 21}}, b: files{Begins: 20}, want: "b missing 20;"},
		"kept its files": {a: files{Departed: times{"b": 21}}},
		"former anchor":  {b: files{Begins: 20}, lastSeen: times{"b/1": 90000}, want: "b missing 20;"},
		"retention":      {b: files{Begins: 20, Gaps: []index.Gap{{To: 20}}}, want: "b missing 20;"},
		"removed":        {a: files{Departed: times{"c": 21}}, lastSeen: times{"c": 30}, want: "c removed 21;"},
		"removed before": {a: files{Departed: times{"c": 9}}},
		"left behind":    {lastSeen: times{"c": 90000}, want: "c removed 90000;"},
		"down":           {lastSeen: times{"c": 90000}, silent: 1},
		"restored":       {a: files{Begins: 20}, b: files{Begins: 21}, want: " missing 20;"},
	} {
		found := []eventsAnswer{{"a", index.Page{Coverage: &c.a}}, {"b", index.Page{Coverage: &c.b}}}
		got := ""
		for _, g := range gapsSince(10, found, c.silent, c.lastSeen) {
			got += fmt.Sprintf("%s %s %d;", g.Node, g.Reason, g.Until.UnixMilli())
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
