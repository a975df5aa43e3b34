package servicetest

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// Day is the length of a day.
const Day = 24 * time.Hour

// MustRunDue lets each node apply the whole log and then run the scheduled work that is due, such as rotations and
// deletions. If no nodes are given, it uses the first node.
func (w *World) MustRunDue(t testing.TB, nodes ...*Node) {
	t.Helper()
	if nodes == nil {
		nodes = []*Node{w.Node}
	}
	for _, n := range nodes {
		if err := n.CatchUp(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := n.RunDue(t.Context()); err != nil {
			t.Fatalf("RunDue on %s: %v", n.Name, err)
		}
	}
}

// RawKeyID returns the bytes of a key id.
func RawKeyID(t testing.TB, id string) [16]byte {
	t.Helper()
	raw, err := kms.KeyIDBytes(id)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// KeyOn returns one of alice's keys from a node that has caught up, or nil if the key is gone.
func KeyOn(t testing.TB, n *Node, id string) *catalog.Key {
	t.Helper()
	if err := n.CatchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	k, err := n.Catalog.View().Key(AliceScope, RawKeyID(t, id))
	if err == catalog.ErrNotFound {
		return nil
	}
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// CountAudited returns how many audit records the nodes have written for an event on a key, and how many of those
// report an error.
func CountAudited(event, key string, nodes ...*Node) (all, failed int) {
	for _, n := range nodes {
		for _, r := range n.Records() {
			if r["eventName"] == event && bytes.Contains(fmt.Append(nil, r["resources"]), []byte("key/"+key)) {
				all++
				if r["errorCode"] != nil {
					failed++
				}
			}
		}
	}
	return all, failed
}

// ScheduleDeletion schedules a key for deletion. The parameter window is the waiting period in days.
func (w *World) ScheduleDeletion(t testing.TB, key string, window int) kms.KeyMetadata {
	t.Helper()
	return w.Must(t, w.Alice, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key,
		PendingWindowInDays: new(window)}).(*kms.KeyAnswer).Key
}

// Keys lists up to 1,000 keys of the caller's account.
func (w *World) Keys(t *testing.T, who Credentials) []kms.KeyEntry {
	t.Helper()
	answer, err := w.Do(who, kms.OpListKeys, &kms.ListRequest{Limit: 1000})
	Want(t, "list", err, "")
	return answer.(*kms.ListKeysAnswer).Keys
}

// ManagedAlias is the alias of a managed key, which is created when it is first used.
const ManagedAlias = "alias/aws/test"

// DescribeAs returns the metadata of a key as the given caller sees it.
func (w *World) DescribeAs(t *testing.T, who Credentials, key string) kms.KeyMetadata {
	t.Helper()
	return w.Must(t, who, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: key}).(*kms.KeyAnswer).Key
}

// KeyARN returns the ARN of one of Alice's keys in the first region.
func KeyARN(id string) string {
	return "arn:aws:kms:" + FirstRegion + ":" + AliceID + ":key/" + id
}

// ScheduledTasks has one key for each task of the scheduler: a key to rotate, a key to destroy, and a key whose
// imported material expires.
type ScheduledTasks struct {
	Rotate, Destroy, expire string
	ciphertext              []byte // a ciphertext of the key that is rotated
}

// NewScheduledTasks creates keys whose scheduled work is due 100 days later.
func (w *World) NewScheduledTasks(t *testing.T) ScheduledTasks {
	t.Helper()
	c := ScheduledTasks{Rotate: w.CreateKey(w.Alice), Destroy: w.CreateKey(w.Alice),
		expire: w.NewKey(t, w.Alice, ExternalKey).KeyID}
	c.ciphertext = w.Encrypt(t, w.Alice, c.Rotate, Message, nil)
	w.Must(t, w.Alice, kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: c.Rotate,
		RotationPeriodInDays: new(90)})
	q := ImportRequest(t, w, c.expire, make([]byte, 32))
	q.ExpirationModel, q.ValidTo = kms.MaterialExpires, new(kms.Time(w.State().LogTime()).Add(95*Day))
	w.Must(t, w.Alice, kms.OpImportKeyMaterial, q)
	w.ScheduleDeletion(t, c.Destroy, 30)
	return c
}

// WantNotDone fails the test if the rotation, the destruction or the expiry has been carried out or audited.
func (c ScheduledTasks) WantNotDone(t testing.TB, w *World, nodes ...*Node) {
	t.Helper()
	rotate, destroy, expire := KeyOn(t, w.Node, c.Rotate), KeyOn(t, w.Node, c.Destroy), KeyOn(t, w.Node, c.expire)
	if len(rotate.Materials) != 1 || destroy == nil || destroy.State != kms.StatePendingDeletion || expire.State != kms.StateEnabled {
		t.Errorf("%d materials, to be destroyed: %v, to expire: %s", len(rotate.Materials), destroy, expire.State)
	}
	for event, key := range c.Events() {
		if all, _ := CountAudited(event, key, nodes...); all != 0 {
			t.Errorf("%s: %d audit records of what was not done", event, all)
		}
	}
}

// Events maps the audit event name of each scheduled task to the id of the key that the task acts on.
func (c ScheduledTasks) Events() map[string]string {
	return map[string]string{"RotateKey": c.Rotate, "DeleteKey": c.Destroy, "DeleteExpiredKeyMaterial": c.expire}
}

// WantDone fails the test unless each task was done exactly once and has one audit record on one of the nodes. The
// parameter uncertain is the number of those records that must report an error, such as an unknown outcome.
func (c ScheduledTasks) WantDone(t testing.TB, w *World, uncertain int, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		if n.Catalog.Sealed() {
			continue
		}
		k := KeyOn(t, n, c.Rotate)
		if len(k.Materials) != 2 || k.Current().Rotation != kms.RotationAutomatic {
			t.Errorf("%s: %d materials", n.Name, len(k.Materials))
		}
		if KeyOn(t, n, c.Destroy) != nil {
			t.Errorf("%s: the key is not destroyed", n.Name)
		}
		if k := KeyOn(t, n, c.expire); k.State != kms.StatePendingImport || !k.Materials[0].Missing {
			t.Errorf("%s: the imported material did not expire: %s", n.Name, k.State)
		}
		if n.Catalog.View().Has(n.Catalog.View().IDs().Material(KeyOn(t, n, c.expire).Materials[0].ID)) {
			t.Errorf("%s: the expired material has a record", n.Name)
		}
	}
	failures := 0
	for event, key := range c.Events() {
		all, failed := CountAudited(event, key, nodes...)
		if all != 1 {
			t.Errorf("%s: %d audit records", event, all)
		}
		failures += failed
	}
	if failures != uncertain {
		t.Errorf("%d audit records of errors, want %d", failures, uncertain)
	}
	w.WantDecrypts(t, c.ciphertext, Message)
}

// ReachableStates lists the states that NewKeyInState can produce.
var ReachableStates = []kms.KeyState{kms.StateEnabled, kms.StateDisabled, kms.StatePendingDeletion,
	kms.StatePendingReplicaDeletion, kms.StatePendingImport}

// NewKeyInState creates a key of the right kind for an operation, prepares what the request needs, and puts the key
// into the given state.
func (w *World) NewKeyInState(t *testing.T, op *kms.Operation, state kms.KeyState) *Subject {
	t.Helper()
	q := *SymmetricKey
	if r := ValidRequests[op].key; r != nil {
		q = *r
	}
	q.MultiRegion = q.MultiRegion || state == kms.StatePendingReplicaDeletion
	switch {
	case op == kms.OpDeleteImportedKeyMaterial:
		q.Origin = kms.OriginAWSKMS // The key is marked as imported below, without the import steps.
	case state == kms.StatePendingImport:
		q.Origin = kms.OriginExternal
	}
	s := &Subject{Alias: "alias/a", peerPublicKey: []byte("p"), Signature: []byte("s"), MAC: []byte("m")}
	s.ID = w.NewKey(t, w.Alice, &q).KeyID
	s.Name = s.ID
	w.Must(t, w.Alice, kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: s.Alias, TargetKeyID: s.ID})
	if op == kms.OpDeleteImportedKeyMaterial {
		w.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Key(AliceScope, s.ID) }, func(body any) {
			k := body.(*kms.Key)
			k.Origin = kms.OriginExternal
			if state == kms.StatePendingImport {
				k.State, k.Materials = state, nil
			}
		})
	}
	prepare := ValidRequests[op].prepare
	switch {
	case op == kms.OpCancelKeyDeletion: // Preparing this operation would change the key's state.
	case state == kms.StatePendingImport && (op == kms.OpDecrypt || op == kms.OpReEncrypt):
		other := w.CreateKey(w.Alice)
		s.Ciphertext = WithKeyID(t, w.Encrypt(t, w.Alice, other, Message, nil), s.ID)
	case state == kms.StatePendingImport && op.Crypto: // The request is refused whatever it carries.
	case state == kms.StatePendingImport && op == kms.OpUpdatePrimaryRegion:
	case state == kms.StatePendingImport && op == kms.OpRevokeGrant, state == kms.StatePendingImport && op == kms.OpRetireGrant:
		w.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Key(AliceScope, s.ID) }, func(body any) {
			body.(*kms.Key).State = kms.StateEnabled
		})
		prepare(t, w, w.Alice, s)
		w.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Key(AliceScope, s.ID) }, func(body any) {
			body.(*kms.Key).State = state
		})
	case prepare != nil:
		prepare(t, w, w.Alice, s)
	}
	switch state {
	case kms.StateDisabled:
		w.Must(t, w.Alice, kms.OpDisableKey, KeyRequest(s))
	case kms.StatePendingReplicaDeletion:
		if op != kms.OpUpdatePrimaryRegion { // For this operation, the key already has a replica key.
			PrepareReplica(t, w, w.Alice, s)
		}
		w.Must(t, w.Alice, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: s.ID})
	case kms.StatePendingDeletion:
		if op == kms.OpUpdatePrimaryRegion { // With a replica key, the state would be PendingReplicaDeletion.
			w.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Key(AliceScope, s.ID) }, func(body any) {
				k := body.(*kms.Key)
				k.State, k.Deletion = state, Epoch+int64(1e12)
			})
			break
		}
		w.Must(t, w.Alice, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: s.ID})
	}
	got := w.Must(t, w.Alice, kms.OpDescribeKey, &kms.DescribeKeyRequest{KeyID: s.Name}).(*kms.KeyAnswer).Key
	if got.KeyState != state || got.Enabled != (state == kms.StateEnabled) {
		t.Fatalf("the key is %s, enabled: %v, instead of %s", got.KeyState, got.Enabled, state)
	}
	return s
}

// LastUsage asks a node for the last use of a key.
func LastUsage(t testing.TB, n *Node, who Credentials, key string) *kms.KeyLastUsageAnswer {
	t.Helper()
	answer, err := n.Do(who, kms.OpGetKeyLastUsage, &kms.KeyRequest{KeyID: key})
	if err != nil {
		t.Fatal(err)
	}
	return answer.(*kms.KeyLastUsageAnswer)
}
