package rejoin

import (
	"cmp"
	"encoding/json"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/storage"
)

const (
	day   = int64(24 * time.Hour / time.Millisecond)
	start = 20_000 * day
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rejoined returns a node that set a state aside at the time start, and the id of that state.
func rejoined(t *testing.T, reach membership.Reach) (*Node, string) {
	old, err := storage.Open(t.TempDir())
	check(t, err)
	note, err := json.Marshal(kept{Since: start, Reach: reach})
	check(t, errors.Join(err, old.SetAside(note), old.Close()))
	dir, err := storage.Open(old.Path())
	check(t, err)
	t.Cleanup(func() { check(t, dir.Close()) })
	return &Node{Name: "a1", Dir: dir, FSM: fsm.New(fsm.Options{})}, old.NodeID()
}

func TestFormerStateGoesOnlyAfterItWasSettled(t *testing.T) {
	reach := membership.Reach{Epoch: 1, Term: 2, Index: 9}
	early := membership.Reach{Epoch: 1, Index: 8}
	merged := membership.Former{Settled: start, Merged: reach}
	for name, tt := range map[string]struct {
		former   membership.Former
		days     int64
		gaps     []fsm.Gap
		restored bool
		removed  bool
	}{
		"merged":                {former: merged, days: 31, removed: true},
		"given up":              {former: membership.Former{Settled: start, GivenUp: true}, days: 31, removed: true},
		"a restore since":       {former: membership.Former{Settled: start, Merged: reach, Restore: 5}, days: 31},
		"too early":             {former: merged, days: 29},
		"not merged":            {days: 1000},
		"merged later":          {former: membership.Former{Settled: start + 5*day, Merged: reach}, days: 31},
		"given up beforehand":   {former: membership.Former{Settled: start - 90*day, GivenUp: true}, days: 29},
		"another state":         {former: membership.Former{ID: "other", Settled: start, GivenUp: true}, days: 31},
		"an older copy":         {former: membership.Former{Settled: start, Merged: early}, days: 31},
		"the clocks jumped":     {former: merged, days: 31, gaps: []fsm.Gap{{From: start + day, To: start + 30*day}}},
		"an unreleased restore": {former: merged, days: 31, restored: true},
	} {
		t.Run(name, func(t *testing.T) {
			n, id := rejoined(t, reach)
			tt.former.ID = cmp.Or(tt.former.ID, id)
			v := n.FSM.View()
			record := membership.Node{Schema: 1, Name: n.Name, Former: []membership.Former{tt.former}}
			clock, _ := v.PutClock(fsm.Clock{Seen: start + tt.days*day, Gaps: tt.gaps})
			writes := append(membership.Replace(v, record, 0, "", 0).Writes, clock)
			if tt.restored {
				writes = append(writes,
					fsm.Write{Kind: fsm.KindRestore, ID: fsm.SwitchID, Revision: 1, Body: []byte{0}})
			}
			n.FSM.BeginEpoch(2, writes...)
			_, err := n.RemoveExpired()
			check(t, err)
			if _, err := os.Stat(n.Dir.AsidePath(id)); (err != nil) != tt.removed {
				t.Errorf("the state: %v; want it removed: %v", err, tt.removed)
			}
		})
	}
}
