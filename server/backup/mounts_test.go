package backup_test

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestMergeBringsMountsBack(t *testing.T) {
	w := newWorld(t)
	w.do(kms.OpCreateMount, &kms.CreateMountRequest{Path: "team/kv", Type: kms.MountKV,
		MaxVersions: new(1)})
	w.do(kms.OpCreateMount, &kms.CreateMountRequest{Path: "team/pay", Type: kms.MountTransit})
	w.do(kms.OpCreateKey, &kms.CreateKeyRequest{AliasName: "alias/transit:team/pay:app"})
	w.putSecret("team/kv/db", "one")
	previous := w.rollBack()
	describe := func(path string) *kms.MountAnswer {
		return w.do(kms.OpDescribeMount, &kms.MountRequest{Path: path}).(*kms.MountAnswer)
	}
	w.merge(previous, "alias/transit:team/pay:app")
	if m := describe("team/pay"); m.Type != kms.MountTransit {
		t.Errorf("the key came back into %+v", m)
	}
	w.merge(previous)
	w.secretIs("team/kv/db", "one")
	if m := describe("team/kv"); m.EnabledAt == nil || m.MaxVersions != 0 {
		t.Errorf("%+v", m)
	}
}

func TestMergeOfTheLargestValues(t *testing.T) {
	w := newWorld(t)
	put := func(value string) {
		node := w.Node(servicetest.Options{Limits: gate.Limits{MaxSecretValue: kms.MaxSecretValue}})
		_, err := node.Do(w.Root, kms.OpPutSecret,
			&kms.PutSecretRequest{Name: "kv/a", KeyID: w.key, Value: []byte(`{"v":"` + value + `"}`)})
		w.must(err)
	}
	theirs, ours := strings.Repeat("t", kms.MaxSecretValue-8), strings.Repeat("o", kms.MaxSecretValue-8)
	put(theirs)
	previous := w.rollBack()
	put(ours)
	w.mergeNamed(previous, nil, []string{"kv/a"})
	w.secretIs("kv/a", ours, theirs, ours)
}

func TestMergeLowersNoLimitOfVersions(t *testing.T) {
	w := newWorld(t)
	w.do(kms.OpCreateMount, &kms.CreateMountRequest{Path: "enabled", Type: kms.MountKV, MaxVersions: new(10)})
	w.do(kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "tuned", MaxVersions: new(10)})
	w.do(kms.OpCreateMount, &kms.CreateMountRequest{Path: "outer/inner", Type: kms.MountKV})
	write := func(name string) {
		w.putSecret(name, "one", "two")
		w.do(kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: name, MaxVersions: new(1)})
	}
	write("enabled/db")
	write("tuned/db")
	previous := w.rollBack()
	w.do(kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "outer", MaxVersions: new(10)})
	write("outer/inner/db") // The merge puts the mount outer/inner around it.
	w.merge(previous)
	for _, name := range []string{"enabled/db", "tuned/db", "outer/inner/db"} {
		t.Run(name, func(t *testing.T) {
			w.t = t
			w.putSecret(name, "three")
			w.secretIs(name, "one", "two", "three")
		})
	}
}

func TestMergeChangesNoPathsOfSecrets(t *testing.T) {
	w := newWorld(t)
	want := map[string]int{"lost": 1, "reused": 2}
	for path := range want {
		w.do(kms.OpCreateMount, &kms.CreateMountRequest{Path: path, Type: kms.MountKV, KVVersion: new(1)})
		w.putSecret(path+"/a", "one")
	}
	previous := w.rollBack()
	w.putSecret("reused/b", "one")
	w.merge(previous)
	for path, version := range want {
		if m := w.do(kms.OpDescribeMount, &kms.MountRequest{Path: path}).(*kms.MountAnswer); m.KVVersion != version {
			t.Errorf("%+v", m)
		}
	}
}

func TestMergeKeepsUndoValuesHidden(t *testing.T) {
	for _, version := range []int{1, 2} { // of the mount in the backup
		w := newWorld(t)
		w.do(kms.OpCreateMount, &kms.CreateMountRequest{Path: "old", Type: kms.MountKV, KVVersion: new(1)})
		w.putSecret("old/a", "one", "two")
		w.do(kms.OpUpdateMount, &kms.UpdateMountRequest{Path: "old", KVVersion: &version})
		previous := w.rollBack()
		w.putSecret("old/b", "one") // The mount comes back as version 2.
		for range 2 {
			w.merge(previous)
			all := w.do(kms.OpDescribeSecret, &kms.SecretRequest{Name: "old/a"}).(*kms.SecretAnswer).Versions
			if len(all) != 2 || all[0].DeletedAt == nil || all[1].DeletedAt != nil {
				t.Errorf("from version %d: %+v", version, all)
			}
		}
		w.do(kms.OpGetSecret, &kms.GetSecretRequest{Name: "old/a", Version: 1})
	}
}
