package backup_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// partedRole returns both sides of a failover in a cluster with the role "jobs".
func partedRole(t *testing.T) (*walkRun, *walkSide) {
	return parted(t, func(f *walkFixture) { f.tenants().NewRole(t, "jobs", st.TrustPolicy(ownARN("root")), "") })
}

func parted(t *testing.T, build func(*walkFixture)) (*walkRun, *walkSide) {
	f := newWalkFixture(t, fsm.NewestLevel, build)
	here, there := newWalkSide(t, f.Fork(t), "here", f.key), newWalkSide(t, f.Fork(t), "there", f.key)
	here.node.SetFaults(st.Faults{ReadStaged: func(_ context.Context, _ *ceremony.MergeSnapshotRequest,
		read func(*catalog.View) (bool, error)) (uint64, error) {
		_, err := read(there.node.Catalog.View())
		return here.State().Index(), err
	}})
	there.Advance(time.Second)
	here.Advance(time.Minute)
	here.beginFailoverEpoch()
	here.must(here.node.CatchUp(t.Context()))
	return &walkRun{walkSide: here}, there
}

func (r *walkRun) role() kms.IdentityEntry {
	return ask[kms.RoleAnswer](r.world, kms.OpGetRole, &kms.IdentityRequest{Name: "jobs"}).Role
}

func TestRejoinOfLargeInlinePolicies(t *testing.T) {
	here, there := partedRole(t)
	for _, s := range []*walkSide{here.walkSide, there} {
		for i := range 10 {
			s.do(kms.OpPutRolePolicy, &kms.PutInlinePolicyRequest{Name: "jobs", PolicyName: fmt.Sprint(s.name, i),
				PolicyDocument: denyLabel(strings.Repeat("a", 9000))})
		}
	}
	there.do(kms.OpSuspendAccess, &kms.AccessRequest{Name: "jobs"})
	a := here.mergeLostSide(false)
	if n := strings.Count(fmt.Sprint(a), "no room"); n == 0 || len(a.Open) != 9 || !here.role().Suspended {
		t.Fatalf("%d policies have no room, and %d items are open: %+v", n, len(a.Open), here.role())
	}
	for removed := range 2 {
		if !here.acceptAll(here.listItems()) || len(here.listItems()) != 9-removed {
			t.Errorf("%d items are open with room for %d", len(here.listItems()), removed)
		}
		here.do(kms.OpDeleteRolePolicy,
			&kms.DeleteInlinePolicyRequest{Name: "jobs", PolicyName: fmt.Sprint("here", removed)})
	}
}

func TestRejoinOffersClaimTags(t *testing.T) {
	here, there := partedRole(t)
	there.do(kms.OpUpdateRole,
		&kms.UpdateRoleRequest{Name: "jobs", ClaimTags: &map[string]string{"job": "id", "team": "group"}})
	items := here.mergeLostSide(false).Open
	if len(items) != 2 || len(here.role().ClaimTags) > 0 {
		t.Fatal(items, here.role())
	}
	here.do(kms.OpTagRole, &kms.TagIdentityRequest{Name: "jobs", Tags: tagged("Team", "a")})
	here.acceptAll(items)
	if got := fmt.Sprint(here.role().ClaimTags); got != "map[job:id]" || len(here.listItems()) != 1 {
		t.Error(got, here.listItems())
	}
}
