package backup_test

import (
	"context"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/merge"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

// forkedRejoin merges two states of one epoch.
type forkedRejoin struct {
	service.Cluster
	first, second *catalog.View
	covered       bool
}

func (f forkedRejoin) Rejoin(_ context.Context, _ *ceremony.RejoinSiteRequest, do merge.Func, _ merge.Remind,
	_ gate.Approve) (*ceremony.RejoinSiteAnswer, uint64, error) {
	one, err := do(f.first, &ceremony.MergeSnapshotRequest{Yes: true, RepeatRevocations: true}, true,
		merge.Siblings{Behind: []*catalog.View{f.second}})
	if err != nil {
		return nil, 0, err
	}
	two, err := do(f.second, &ceremony.MergeSnapshotRequest{Yes: true, RepeatRevocations: !f.covered}, true,
		merge.Siblings{Ahead: []*catalog.View{f.first}, Covered: f.covered})
	if err != nil {
		return nil, 0, err
	}
	return &ceremony.RejoinSiteAnswer{Merges: []ceremony.MergeSnapshotAnswer{*one, *two}}, 0, nil
}

// rejoinBoth reports whether a state has to be kept.
func (w *world) rejoinBoth(first, second *world, covered bool) (kept bool) {
	w.Advance(time.Duration(max(first.Now(), second.Now(), w.Now())-w.Now())*time.Millisecond + time.Second)
	w.node.Service.Controls.Cluster = forkedRejoin{w.node.Service.Controls.Cluster, first.node.Catalog.View(),
		second.node.Catalog.View(), covered}
	a := w.do(kms.OpRejoinSite, st.ValidRequests[kms.OpRejoinSite].Request(&st.Subject{})).(*ceremony.RejoinSiteAnswer)
	return a.Merges[0].Incomplete || a.Merges[1].Incomplete
}

func TestSiblingSecrets(t *testing.T) {
	for _, c := range []struct {
		first, second, want string // what each state does after both wrote "a", and the readable values
		kept                bool
	}{
		{"b", "", "a b", false},
		{"", "b", "a b", false},
		{"max:9 b", "c", "a b c b", false},
		{"b destroy:1", "", "b", false},
		{"destroy-all b", "", "b", false},
		{"destroy-all", "", "", false},
		{"destroy:1", "", "", false},
		{"destroy:1", "max:9 b", "", true},
		{"", "destroy-all", "", true},
	} {
		t.Run(c.first+"|"+c.second, func(t *testing.T) {
			for _, covered := range []bool{true, false} {
				w := newWorld(t)
				w.write("kv/other", "makes the managed key")
				first := w.leaveBehind()
				first.play("a")
				second := worldOf(t, first.Fork(t))
				first.play(c.first)
				second.play(c.second)
				if kept := w.rejoinBoth(first, second, covered); kept != c.kept {
					t.Errorf("kept: %t", kept)
				}
				if c.want != "" {
					w.reads(c.want)
				} else if w.valueOf(1) != "-" {
					t.Error("the destroyed value is back")
				}
			}
		})
	}
}

func TestSiblingKeys(t *testing.T) {
	for _, covered := range []bool{true, false} {
		w := newWorld(t)
		first := w.leaveBehind()
		create := func() string { return first.do(kms.OpCreateKey, &kms.CreateKeyRequest{}).(*kms.KeyAnswer).Key.KeyID }
		destroyed, disabled := create(), create()
		first.do(kms.OpCreateUser, &kms.CreateUserRequest{Name: "ann"})
		first.do(kms.OpCreateUser, &kms.CreateUserRequest{Name: "bob"})
		second := worldOf(t, first.Fork(t))
		second.Advance(time.Second)
		second.do(kms.OpDisableKey, &kms.KeyRequest{KeyID: disabled})
		second.do(kms.OpDeleteUser, &kms.IdentityRequest{Name: "bob"})
		first.destroy(destroyed)
		first.do(kms.OpDeleteUser, &kms.IdentityRequest{Name: "ann"})
		rotated := [][]byte{first.rotate(w.key), second.rotate(w.key)}
		if w.rejoinBoth(first, second, covered) {
			t.Error("a state is kept")
		}
		w.decrypts("", rotated...)
		if _, err := w.asRoot()(kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: destroyed}); err == nil {
			t.Error("the destroyed key is back")
		}
		if state := w.describe(disabled).KeyState; state != kms.StateDisabled {
			t.Errorf("the disabled key is %s", state)
		}
		for _, item := range w.listItems() {
			if item.Acceptable {
				t.Errorf("revoked access can be accepted: %+v", item)
			}
		}
	}
}

func TestAliasThatASiblingDeletedStaysDeleted(t *testing.T) {
	w := newWorld(t)
	first := w.leaveBehind()
	keys := []string{w.key, first.node.CreateKey(first.Root)}
	for _, key := range keys {
		first.do(kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: "alias/of-" + key, TargetKeyID: key})
	}
	second := worldOf(t, first.Fork(t))
	second.Advance(time.Second)
	for _, key := range keys {
		second.do(kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: "alias/of-" + key})
	}
	w.rejoinBoth(first, second, true)
	for i, key := range keys {
		if _, err := w.asRoot()(kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: "alias/of-" + key}); err == nil {
			t.Errorf("alias %d is back", i)
		}
	}
}

func TestLaggingSiblingKeepsNoOutdatedItemOpen(t *testing.T) {
	w := newWorld(t)
	first := w.leaveBehind()
	first.do(kms.OpCreateUser, &kms.CreateUserRequest{Name: "ann"})
	lagging := worldOf(t, first.Fork(t))
	w.mergeRepeating(lagging.save())
	first.do(kms.OpDeleteUser, &kms.IdentityRequest{Name: "ann"})
	first.Advance(9 * day)
	first.DropTombstones()
	first.rotate(w.key)
	w.rejoinBoth(first, lagging, true)
	for _, item := range w.listItems() {
		if item.Acceptable {
			t.Errorf("revoked access can be accepted: %+v", item)
		}
	}
}
