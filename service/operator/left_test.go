package operator_test

import (
	"reflect"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func (c *rekeying) destruction(t *testing.T, key string) *ceremony.DestructionStatusAnswer {
	t.Helper()
	answer, err := c.Do(c.Root, kms.OpDestructionStatus, &ceremony.DestructionStatusRequest{KeyID: key})
	servicetest.Want(t, "destruction status of "+key, err, "")
	return answer.(*ceremony.DestructionStatusAnswer)
}

// TestDestructionStatus deletes a key and checks what is reported to remain of it: in each node's copies, under the
// keyring's keys, and after the tombstone is gone.
func TestDestructionStatus(t *testing.T) {
	c := newRekeying(t)
	arn := kms.ARN("aws", servicetest.AliceScope, "key/"+c.key)
	_, err := c.Do(c.Root, kms.OpDestructionStatus, &ceremony.DestructionStatusRequest{KeyID: arn})
	servicetest.Want(t, "a key that lives", err, kms.CodeConflict)
	_, err = c.Do(c.Root, kms.OpDestructionStatus, &ceremony.DestructionStatusRequest{KeyID: "alias/a"})
	servicetest.Want(t, "an alias", err, kms.CodeValidation)
	_, err = c.Do(c.Root, kms.OpDestructionStatus, &ceremony.DestructionStatusRequest{KeyID: kms.KeyIDFromBytes([16]byte{1})})
	servicetest.Want(t, "a key that never was", err, kms.CodeNotFound)
	if s := c.destruction(t, ""); len(s.Keys) != 0 || len(s.Nodes) != 3 {
		t.Errorf("before: %+v", s)
	}

	c.ScheduleDeletion(t, c.key, 7)
	c.Advance(7*servicetest.Day + time.Minute)
	c.MustRunDue(t)
	s := c.destruction(t, "")
	if len(s.Keys) != 1 || s.Keys[0].ARN != arn || s.Keys[0].Keyring != ceremony.KeyringPresent || len(s.Keys[0].Left) != 0 {
		t.Fatalf("deleted: %+v", s)
	}
	at := s.Keys[0].DeletedAt.UnixMilli()
	const minute = 60_000
	c.SetFaults(servicetest.Faults{Copies: ceremony.Copies{Log: at - 1, Snapshots: at + 1, Backups: at - minute,
		Keep: minute}})
	c.second.SetFaults(servicetest.Faults{Copies: ceremony.Copies{Log: at + 1, Snapshots: at, Backups: at + minute,
		Kept: at - minute}})
	c.third.SetFaults(servicetest.Faults{IgnoreMembers: true})
	until := kms.Time(at + minute)
	left := []ceremony.LeftCopy{{Node: c.Name, Copy: ceremony.CopyLog}, {Node: c.Name, Copy: ceremony.CopyBackups, Until: &until},
		{Node: c.second.Name, Copy: ceremony.CopySnapshots}, {Node: c.second.Name, Copy: ceremony.CopyBackups}}
	for _, key := range []string{"", c.key, arn} {
		if s = c.destruction(t, key); !reflect.DeepEqual(s.Keys[0].Left, left) ||
			s.Nodes[2].Reason != "it does not respond" || s.Nodes[0].Log.UnixMilli() != at-1 {
			t.Errorf("%q: %+v", key, s)
		}
	}
	c.third.SetFaults(servicetest.Faults{Copies: ceremony.Copies{Trouble: true}})
	if s = c.destruction(t, ""); s.Nodes[2].Reason != "see the node's log" {
		t.Errorf("copies that cannot be read: %+v", s.Nodes)
	}
	c.third.Catalog.Seal()
	if s = c.destruction(t, ""); s.Nodes[2].Reason != "it is sealed" {
		t.Errorf("a sealed node: %+v", s.Nodes)
	}

	c.finish(t)
	if k := c.destruction(t, "").Keys[0]; k.Keyring != ceremony.KeyringReplaced || k.KeyringUntil == nil {
		t.Errorf("after a rekey: %+v", k)
	}
	c.Advance(8 * servicetest.Day)
	c.DropTombstones()
	if s = c.destruction(t, ""); len(s.Keys) != 0 {
		t.Errorf("without a tombstone: %+v", s)
	}
	// Audit records carry this machine's time, not the test's log time.
	c.SetFaults(servicetest.Faults{Copies: ceremony.Copies{Log: 1}})
	if k := c.destruction(t, arn).Keys[0]; k.Keyring != ceremony.KeyringReplaced || len(k.Left) != 1 {
		t.Errorf("by the audit trail: %+v", k)
	}
	servicetest.Want(t, "sealing anew", c.Reseal(t.Context()), "")
	servicetest.Want(t, "ending the old keys", c.Reseal(t.Context()), "")
	if k := c.destruction(t, arn).Keys[0]; k.Keyring != ceremony.KeyringGone {
		t.Errorf("when the old keys are gone: %+v", k)
	}
	key := c.CreateKey(c.Alice)
	c.ScheduleDeletion(t, key, 7)
	c.Advance(7*servicetest.Day + time.Minute)
	c.MustRunDue(t)
	c.Advance(8 * servicetest.Day)
	c.DropTombstones()
	if k := c.destruction(t,
		kms.ARN("aws", servicetest.AliceScope, "key/"+key)).Keys[0]; k.Keyring != ceremony.KeyringPresent {
		t.Errorf("a key that was deleted since: %+v", k)
	}
}

// A key whose material another region still uses is not reported as destroyed, whether or not its tombstone exists.
func TestDestructionOfReplicas(t *testing.T) {
	w := newWorld(t, servicetest.TwoRegions)
	key := w.Must(t, w.Alice, kms.OpCreateKey, &kms.CreateKeyRequest{MultiRegion: true}).(*kms.KeyAnswer).Key.KeyID
	w.Must(t, w.Alice, kms.OpReplicateKey,
		&kms.ReplicateKeyRequest{KeyID: key, ReplicaRegion: servicetest.SecondRegion})
	w.Must(t, w.Alice, kms.OpUpdatePrimaryRegion, &kms.UpdatePrimaryRegionRequest{KeyID: key,
		PrimaryRegion: servicetest.SecondRegion})
	w.ScheduleDeletion(t, key, 7)
	w.Advance(7*servicetest.Day + time.Minute)
	w.MustRunDue(t)
	for range 2 {
		answer, err := w.Do(w.Root, kms.OpDestructionStatus,
			&ceremony.DestructionStatusRequest{KeyID: kms.ARN("aws", servicetest.AliceScope, "key/"+key)})
		servicetest.Want(t, "status", err, "")
		if s := answer.(*ceremony.DestructionStatusAnswer); len(s.Keys) != 1 || !s.Keys[0].InUse {
			t.Errorf("%+v", s)
		}
		w.Advance(8 * servicetest.Day)
		w.DropTombstones()
	}
}
