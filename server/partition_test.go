package server

import "testing"

func TestJudgePartition(t *testing.T) {
	same, other := partitionReport{"a", false, true}, partitionReport{"b", false, true}
	for name, tt := range map[string]struct {
		reports         []partitionReport
		serves, problem bool
		confirmed       string
	}{
		"alone":             {reports: []partitionReport{same}},
		"majority":          {reports: []partitionReport{other, same, same}, serves: true, confirmed: "a"},
		"outvoted":          {reports: []partitionReport{same, other, other}, problem: true, confirmed: "b"},
		"tie":               {reports: []partitionReport{same, other}, problem: true},
		"replicas":          {reports: []partitionReport{same, {Partition: "a"}}},
		"confirmed replica": {reports: []partitionReport{{"b", true, false}}, problem: true, confirmed: "b"},
	} {
		v := judgePartition("a", tt.reports, 3, partitionVerdict{})
		if v.serves != tt.serves || v.confirmed != tt.confirmed || (v.problem != "") != tt.problem {
			t.Errorf("%s: got %+v", name, v)
		}
	}
}
