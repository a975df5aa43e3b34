package rejoin

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
)

func TestAncestorExpires(t *testing.T) {
	type states = []membership.Former
	merged := membership.Former{ID: "a", Settled: start + day}
	givenUp := membership.Former{ID: "b", Settled: start + 5*day, GivenUp: true}
	for name, tt := range map[string]struct {
		former            states
		gaps              []fsm.Gap
		days, until       int64
		failover, removed bool
	}{
		"settled":             {former: states{givenUp, merged}, days: 35, until: 35, removed: true},
		"too early":           {former: states{givenUp, merged}, days: 34, until: 35},
		"one is unmerged":     {former: states{merged, {ID: "b"}}, days: 1000},
		"nobody left behind":  {days: 30, until: 30, removed: true},
		"the clocks jumped":   {gaps: []fsm.Gap{{From: start, To: start + 9*day}}, days: 31, until: 39},
		"concurrent failover": {days: 31, until: 30, failover: true},
	} {
		t.Run(name, func(t *testing.T) {
			n := &Node{FSM: fsm.New(fsm.Options{})}
			apply := func(txn fsm.Txn) {
				index := n.FSM.View().Index() + 1
				txn.ID = fsm.TxnID{byte(index)}
				data, err := fsm.EncodeBatch(start, []fsm.Txn{txn})
				check(t, err)
				n.FSM.Apply(&raft.Log{Index: index, Data: data})
			}
			write := func(w ...fsm.Write) { apply(fsm.Txn{Event: "test", Based: start, Writes: w}) }
			write(fsm.Write{Kind: fsm.KindLevel, ID: fsm.LevelID(fsm.AncestorLevel), Revision: 1, Body: []byte{0}})
			write(n.FSM.View().PutFailover(100))
			v := n.FSM.View()
			clock, _ := v.PutClock(fsm.Clock{Seen: start + tt.days*day, Gaps: tt.gaps})
			write(clock)
			write(membership.Replace(v, membership.Node{Schema: 1, Name: "a1", Former: tt.former}, 0, "", 0).Writes...)
			until := n.Ancestor().Until
			if (until == nil) != (tt.until == 0) || until != nil && until.UnixMilli() != start+tt.until*day {
				t.Errorf("kept until %v, want day %d", until, tt.until)
			}
			drop := planDrop(n.FSM.View(), start)
			if tt.failover {
				write(n.FSM.View().PutFailover(200))
			}
			if drop != nil {
				apply(*drop)
			}
			if (n.Ancestor() == nil) != tt.removed || tt.removed && planDrop(n.FSM.View(), start) != nil {
				t.Errorf("the ancestor is %+v; want it removed: %v", n.Ancestor(), tt.removed)
			}
		})
	}
}
