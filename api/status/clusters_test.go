package status

import (
	"strings"
	"testing"
	"time"
)

func TestSeparateClustersAreNoElection(t *testing.T) {
	for ids, want := range map[string]string{"111": "", "211": "(a versus b, c)"} {
		r := &Report{Nodes: clusterOf("up up up", nil).Nodes}
		for i, n := range r.Nodes {
			n.Health.UnsealClusters = &[]string{ids[i : i+1], "provider"}
			n.Health.Leader = i == 0 || ids[i] != ids[i-1]
		}
		r.Judge(time.Unix(1, 0))

		got := steps(r.Findings)
		if len(got) != min(len(want), 1) || (want != "" && !strings.HasSuffix(got[0].Text, want)) {
			t.Errorf("%s: got %+v, want only %q", ids, got, want)
		}
	}
}
