package service_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// A request that needs a higher format level is refused entirely, and every door reports the reason in its own form.
func TestLevelNotTakenThroughEveryDoor(t *testing.T) {
	words := map[string]struct {
		status int
		name   string
	}{
		"rest": {http.StatusConflict, "level_not_taken"}, "awskms": {http.StatusBadRequest, "UnsupportedOperationException"}, "iam": {http.StatusBadRequest, "InvalidInput"},
	}
	later := &level.Feature{Name: "Later things", Level: level.Newest + 1}
	met := map[string]bool{}
	for _, op := range []*kms.Operation{kms.OpCreateKey, kms.OpDisableKey, kms.OpCreateUser} {
		for _, w := range ways(op) {
			f := newFront(t)
			request := f.requestOf(t, w, op)
			f.SetFaults(servicetest.Faults{Propose: func(*fsm.Txn) error { return level.Require(f.FSM.View(), later) }})
			before := f.State().Index()
			a := f.ask(t, w, w.make(op, request, false), f.Root)
			want := words[w.door]
			met[w.door] = true
			if a.status != want.status || !strings.Contains(string(a.body), want.name) || !strings.Contains(string(a.body), "Later things need level") ||
				!strings.Contains(string(a.body), "lockstep operator level") {
				t.Errorf("%s by %s: %d %s", op.Name, w.door, a.status, a.body)
			}
			if !slices.ContainsFunc(a.records, func(r map[string]any) bool { return r["errorCode"] == string(kms.CodeLevelNotTaken) }) {
				t.Errorf("%s by %s: %v", op.Name, w.door, a.records)
			}
			if f.State().Index() != before {
				t.Errorf("%s by %s wrote something", op.Name, w.door)
			}
		}
	}
	if len(met) != len(words) {
		t.Errorf("doors %v", met)
	}
}
