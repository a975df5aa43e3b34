package keys_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestUsesByDay(t *testing.T) {
	c := servicetest.New(t)
	o := servicetest.Options{Now: func() time.Time { return kms.Time(c.Now()) }}
	a, b, asked := c.Node(o), c.Node(o), c.Node(o)
	key := a.CreateKey(c.Root)
	use := func(nodes ...*servicetest.Node) {
		for _, n := range nodes {
			servicetest.Want(t, "catch up", n.CatchUp(t.Context()), "")
			(&servicetest.World{Node: n}).Encrypt(t, c.Root, key, "x", nil)
			servicetest.Want(t, "write", n.WriteUsage(t.Context()), "")
		}
	}
	check := func(what string, deaf bool, counts ...int64) {
		t.Helper()
		a.SetFaults(servicetest.Faults{IgnoreMembers: deaf})
		b.SetFaults(servicetest.Faults{IgnoreMembers: deaf})
		answer, err := asked.Do(c.Root, kms.OpGetKeyLastUsage, &kms.KeyRequest{KeyID: key})
		servicetest.Want(t, what, err, "")
		if days := answer.(*kms.KeyLastUsageAnswer).UsesByDay; !slices.EqualFunc(days, counts, func(d kms.DayUses, n int64) bool { return d.Uses == n }) {
			t.Errorf("%s: %v, want %v", what, days, counts)
		}
	}
	use(a, a, b)
	check("remembered", false, 3)
	c.Advance(24 * time.Hour)
	use(a, b)
	check("stored", true, 3, 2)
	check("stored and remembered", false, 3, 2)
	c.Advance(29 * 24 * time.Hour)
	check("a month later", false, 2)
}
