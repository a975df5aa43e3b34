package status

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/wire"
)

func TestUncheckedNodesAreListed(t *testing.T) {
	without := func(subject string) *Sample {
		text := ""
		for _, g := range metricGroups {
			if g.subject != subject {
				text += g.metric + " 1\n"
			}
		}
		s, _ := Parse([]byte(text), time.Now())
		return s
	}
	for _, tt := range []struct {
		health *wire.HealthAnswer
		sample *Sample
		want   string
	}{
		{&wire.HealthAnswer{}, without(""), ""},
		{nil, nil, "all node checks: no answer"},
		{&wire.HealthAnswer{Initialized: true, Reason: "quarantined"}, without(""), "all node checks: quarantined"},
		{&wire.HealthAnswer{}, nil, "no metrics"},
		{&wire.HealthAnswer{Sealed: true}, without("keys"), ": keys: the node is sealed"},
		{&wire.HealthAnswer{Name: "a", Version: "1.2"}, without("memory"), "a, a: memory: the node (version 1.2)"},
	} {
		n := &Reported{Node: Node{Health: tt.health}, Sample: tt.sample}
		r := Report{Nodes: []*Reported{n, n}}
		r.Judge(time.Now())
		if got := strings.Join(r.Unchecked, "\n"); !strings.Contains(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("got %q, want %q", got, tt.want)
		}
	}
}
