package service_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func storedBytes(v *fsm.View, kinds ...fsm.Kind) (size int64) {
	for _, kind := range kinds {
		v.Ascend(kind, "", func(_ fsm.ID, r fsm.Record) bool {
			size += int64(len(r.Body))
			return true
		})
	}
	return size
}

func countedBytes(n *servicetest.Node) int64 {
	v := n.Catalog.View()
	return v.KeyBytes(servicetest.AliceID).All + v.SecretBytes(servicetest.AliceID)
}

// longPolicy returns a request for a key policy that denies encryption and has more than size bytes.
func longPolicy(key string, size int) *kms.PutKeyPolicyRequest {
	return &kms.PutKeyPolicyRequest{KeyID: key, Policy: kms.PolicyDocument(fmt.Sprintf(`{"Version":"2012-10-17",
		"Statement":[{"Effect":"Allow","Principal":{"AWS":%q},"Action":"kms:*","Resource":"*"},
		{"Sid":%q,"Effect":"Deny","Principal":"*","Action":"kms:Encrypt","Resource":"*"}]}`,
		servicetest.AliceID, strings.Repeat("x", size)))}
}

// alicesRequest prepares a valid request of Alice or her KMIP client.
func alicesRequest(t *testing.T, w *servicetest.World, op *kms.Operation) (servicetest.Credentials, any) {
	s := w.NewSubject(t, w.Alice, op, "alias/a")
	if op == kms.OpPutKeyPolicy {
		return s.Caller, longPolicy(s.ID, 2000)
	}
	return s.Caller, servicetest.ValidRequests[op].Request(s)
}

func TestEveryKindCountsOrHasACap(t *testing.T) {
	for _, kind := range fsm.Kinds() {
		t.Run(kind.String(), func(t *testing.T) {
			w, _ := servicetest.AliceWorld(t, servicetest.Options{})
			b := catalog.KindOf(kind).Limit
			switch op := b.CountedIn; {
			case op != nil:
				who, request := alicesRequest(t, w, op)
				stored, counted := storedBytes(w.State(), kind), countedBytes(w.Node)
				w.Must(t, who, op, request)
				stored, counted = storedBytes(w.State(), kind)-stored, countedBytes(w.Node)-counted
				if stored <= 0 || counted < stored {
					t.Errorf("%s stores %d bytes, and %d are counted", op.Name, stored, counted)
				}
			case b.Few == "" && b.Cap == nil:
				t.Error("count the kind in catalog/sizes.go, or give it a cap in internal/limits; say so in its row")
			}
			if b.FewTombstones != "" {
				return
			}
			w.Catalog.Seal()
			before := w.State().Count(kind)
			w.Bury(kind, fsm.ScopeID{1}, fsm.MaxTombstones+10)
			if n := w.State().Count(kind) - before; n > fsm.MaxTombstones+1 {
				t.Errorf("%d tombstones are kept: see capsTombstones in fsm", n)
			}
		})
	}
}

func TestKeysOfEverySpecAreCountedInFull(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	for _, name := range kms.KeySpecs {
		spec, ok := name.Spec()
		if !ok || name.IsRSA() && name != kms.RSA2048 { // Larger RSA keys take seconds.
			continue
		}
		uncounted := func() int64 {
			return storedBytes(w.State(), fsm.KindKey, fsm.KindMaterial) - countedBytes(w.Node)
		}
		before := uncounted()
		w.NewKey(t, w.Alice, &kms.CreateKeyRequest{KeySpec: name, KeyUsage: spec.Usages[0]})
		if missed := uncounted() - before; missed > 0 {
			t.Errorf("%s: %d bytes are not counted", name, missed)
		}
	}
}

// An account that is far above its limit is refused only the operations that add to its keys. Every tombstone that an
// operation leaves belongs to the account.
func TestWhatAFullAccountCanDo(t *testing.T) {
	adding := []*kms.Operation{kms.OpCreateKey, kms.OpReplicateKey, kms.OpRotateKeyOnDemand, kms.OpCreateAlias,
		kms.OpCreateGrant, kms.OpUpdateKeyDescription}
	for _, op := range servicetest.Operations {
		if op.Resource == kms.ResourceCluster || !op.Mutates && !op.Crypto {
			continue
		}
		t.Run(op.Name, func(t *testing.T) {
			w, _ := servicetest.AliceWorld(t, servicetest.TwoRegions)
			who, request := alicesRequest(t, w, op)
			low := servicetest.TwoRegions
			low.Limits.MaxKeyBytes = 1
			want := servicetest.ExpectedCode(op)
			if slices.Contains(adding, op) {
				want = kms.CodeLimitExceeded
			}
			_, err := w.Cluster.Node(low).Do(who, op, request)
			servicetest.Want(t, "when full", err, want)
			owner := w.Catalog.View().IDs().TombstonesOf(servicetest.AliceID)
			for _, kind := range fsm.Kinds() {
				for _, id := range w.State().Deleted(kind) {
					if r, _ := w.State().GetAny(kind, id); !slices.Contains(r.Scopes, owner) {
						t.Errorf("the tombstone of a %v is not the account's", kind)
					}
				}
			}
		})
	}
}

func TestKeysAreLimitedInBytes(t *testing.T) {
	w := newWorld(t, servicetest.Options{Limits: gate.Limits{MaxKeyBytes: 20_000}}) // The limit needs no level.
	large, small := w.CreateKey(w.Alice), w.CreateKey(w.Alice)
	w.Must(t, w.Alice, kms.OpEnableKeyRotation,
		servicetest.ValidRequests[kms.OpEnableKeyRotation].Request(&servicetest.Subject{Name: small}))
	for i, row := range []struct {
		op      *kms.Operation
		request any
		code    kms.Code
	}{
		{kms.OpPutKeyPolicy, longPolicy(large, 18_000), ""},
		{kms.OpCreateKey, &kms.CreateKeyRequest{}, kms.CodeLimitExceeded},
		{kms.OpPutKeyPolicy, longPolicy(large, 25_000), ""}, // This takes the reserve.
		{kms.OpPutKeyPolicy, longPolicy(large, 25_001), kms.CodeLimitExceeded},
		{kms.OpPutKeyPolicy, longPolicy(large, 25_000), ""},
		{kms.OpPutKeyPolicy, longPolicy(small, 3000), ""},
		{kms.OpPutKeyPolicy, longPolicy(small, 5000), kms.CodeLimitExceeded},
		{kms.OpEncrypt, &kms.EncryptRequest{KeyID: "alias/aws/ebs", Plaintext: []byte("a")}, kms.CodeLimitExceeded},
	} {
		_, err := w.Do(w.Alice, row.op, row.request)
		servicetest.Want(t, fmt.Sprint("row ", i), err, row.code)
	}
	w.CreateKey(w.Bob)

	w.ScheduleDeletion(t, large, 7)
	w.Advance(400 * 24 * time.Hour)
	low := w.Cluster.Node(servicetest.Options{Limits: gate.Limits{MaxKeyBytes: 1}})
	servicetest.Want(t, "a scheduled rotation", low.RunDue(t.Context()), kms.CodeLimitExceeded)
	w.CreateKey(w.Alice) // The deletion has made room.
}
