package membership

import (
	"math"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
)

func TestLeftBehindUntil(t *testing.T) {
	const written = 9
	for n, want := range map[*Node]int64{
		{Removed: true}:                   0,
		{LeftBehind: true}:                math.MaxInt64,
		{LeftBehind: true, Fenced: true}:  written,
		{LeftBehind: true, Removed: true}: written,
		{Retired: []retiredNode{{ID: "1", At: 3, LeftBehind: true}, {ID: "2", At: 5}}}: 3,
	} {
		state := fsm.New(fsm.Options{})
		n.Schema, n.Name = 1, "a"
		v := state.View()
		applyTxn(t, state, written, membershipTxn(v, "test", 0, []fsm.Write{nodeWrite(v, "a", rpc.Encode(*n))}))
		if got := LeftBehindUntil(state.View()); got != want {
			t.Errorf("%+v: %d, want %d", n, got, want)
		}
	}
}

func TestFormerUntil(t *testing.T) {
	const written, bound = 9, time.Hour
	lease := (bound + MaxClockDrift(bound) + CommitSlack).Milliseconds()
	for n, want := range map[*Node]int64{
		{}:                               0,
		{Removed: true}:                  written + lease,
		{Removed: true, Fenced: true}:    written,
		{LeftBehind: true}:               math.MaxInt64,
		{LeftBehind: true, Fenced: true}: 0,
		{Retired: []retiredNode{{ID: "1", At: 3}, {ID: "2", At: 5, Fenced: true}}}: 3 + lease,
	} {
		state := fsm.New(fsm.Options{})
		n.Schema = 1
		n.Name = "a"
		v := state.View()
		applyTxn(t, state, written, membershipTxn(v, "test", 0, []fsm.Write{nodeWrite(v, "a", rpc.Encode(*n))}))

		if got := FormerUntil(state.View(), func(int64) time.Duration { return bound })["a"]; got != want {
			t.Errorf("%+v: got %d, want %d", n, got, want)
		}
	}
}
