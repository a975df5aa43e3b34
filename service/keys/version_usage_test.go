package keys_test

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// The node that is asked puts its own answer first, so asking each node covers both orders.
func TestVersionUsageIsTheLatestOfAllNodes(t *testing.T) {
	clock := servicetest.NewClock() // Nodes date a use by their own clocks.
	w, alice := servicetest.AliceWorld(t, servicetest.Options{Now: clock.Now})
	second := w.Cluster.Node(servicetest.Options{Now: clock.Now})
	key := alice.NewKey(t, &kms.CreateKeyRequest{}).KeyID
	ciphertext := alice.Encrypt(t, key)
	alice.Must(t, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	early := w.NewUser(t, "early", servicetest.Permit("kms:*", "*"))
	late := w.NewUser(t, "late", servicetest.Permit("kms:*", "*"))

	// Each node has the latest use of one kind, so neither answer is right as a whole.
	use := func(who servicetest.Credentials, decrypting, reEncrypting *servicetest.Node) {
		_, err := decrypting.Do(who, kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: ciphertext})
		servicetest.Want(t, "decrypting", err, "")
		_, err = reEncrypting.Do(who, kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: key, CiphertextBlob: ciphertext})
		servicetest.Want(t, "re-encrypting", err, "")
	}
	use(early, w.Node, second)
	clock.Advance(time.Hour)
	w.Advance(time.Hour)
	use(late, second, w.Node)

	for _, asked := range []*servicetest.Node{w.Node, second} {
		u := servicetest.LastUsage(t, asked, w.Alice, key).VersionUsage
		if u == nil || len(u.Versions) != 1 || len(u.SilentNodes) > 0 {
			t.Fatalf("%s: got %+v, want one earlier version from all nodes", asked.Name, u)
		}

		v := u.Versions[0]
		for kind, got := range map[string]*kms.UseEntry{"decryption": v.LastDecrypt, "re-encryption": v.LastReEncrypt} {
			if got == nil || !strings.HasSuffix(got.PrincipalARN, "/late") {
				t.Errorf("%s: got the last %s %+v, want that of the user late", asked.Name, kind, got)
			}
		}
	}
}

func TestVersionUsageIsUnknownWhileAFormerMemberMayHaveServed(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	key, _ := rotatedTwice(t, alice)
	w.Advance(time.Hour)
	now := w.Now()

	// Only the cluster's clock is driven, so without a former member the uses would count from just before now.
	for _, until := range []int64{now, now + time.Hour.Milliseconds(), math.MaxInt64} {
		w.SetFaults(servicetest.Faults{FormerMembers: map[string]int64{"removed": until}})
		u := servicetest.LastUsage(t, w.Node, w.Alice, key).VersionUsage
		if !u.KnownSince.Equal(kms.Time(now)) {
			t.Errorf("a lease until %d: got uses known since %s, want %s", until, u.KnownSince, kms.Time(now))
		}
		if mayServe := until > now; mayServe != (len(u.Warnings) == 1) {
			t.Errorf("a lease until %d at %d: got the warnings %q", until, now, u.Warnings)
		}
	}
}

func TestVersionUsageShowsRefusedCalls(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	second := w.Cluster.Node(servicetest.Options{})
	key, ciphertexts := rotatedTwice(t, alice)
	servicetest.Want(t, "retiring", retire(alice, key, nil), "")
	reader := w.NewUser(t, "reader", servicetest.Permit("kms:*", "*"))
	stranger := w.NewUser(t, "stranger", servicetest.Permit("kms:Encrypt", "*"))

	old := ciphertexts[0]
	items := []kms.DecryptItem{{CiphertextBlob: old}, {CiphertextBlob: ciphertexts[2]}}
	for _, row := range []struct {
		op      *kms.Operation
		request any
	}{
		{kms.OpDecrypt, &kms.DecryptRequest{CiphertextBlob: old}},
		{kms.OpReEncrypt, &kms.ReEncryptRequest{KeyID: key, CiphertextBlob: old}},
		{kms.OpDecrypt, &kms.DecryptBatchRequest{Items: items}},
		{kms.OpReEncrypt, &kms.ReEncryptBatchRequest{KeyID: key, Items: items}},
	} {
		_, _ = second.Do(reader, row.op, row.request)
		_, _ = second.Do(stranger, row.op, row.request) // It is denied, whatever the version.

		versions := servicetest.LastUsage(t, w.Node, w.Alice, key).VersionUsage.Versions
		first, use := versions[0], versions[0].LastRefused
		if use == nil || use.Operation != row.op.Name || !strings.HasSuffix(use.PrincipalARN, "/reader") {
			t.Errorf("%T: got the refusal %+v, want the reader's", row.request, use)
		}
		if first.LastDecrypt != nil || first.LastReEncrypt != nil || versions[1].LastRefused != nil {
			t.Errorf("%T: got %+v, want no other use", row.request, versions)
		}
	}
}

func TestOnlyARetirementWarnsOfAbsentNodes(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	key, _ := rotatedTwice(t, alice)
	end := w.Now() + servicetest.Day.Milliseconds()
	w.SetFaults(servicetest.Faults{AbsentMembers: map[string]int64{"far": end},
		FormerMembers: map[string]int64{"removed": end - 5000, "gone": w.Now() - 1}})

	for _, row := range []struct {
		before int
		warns  bool
	}{{3, true}, {3, true}, {1, false}} {
		request := &kms.RetireKeyVersionsRequest{KeyID: key, Before: &row.before}
		call := servicetest.Call(w.Alice, kms.OpDisableKey, request)
		call.IdempotencyKey = strings.Repeat("k", 20+row.before) // The second call is a retry.
		result, err := w.Service.Do(t.Context(), call)
		if err != nil {
			t.Fatal(err)
		}

		date := kms.Time(end + 1000).Format(time.RFC3339)
		for _, want := range []string{": far, removed (former member).", date, "retire " + key} {
			if strings.Contains(result.Warning, want) != row.warns {
				t.Errorf("before %d: got %q; want %q in it: %t", row.before, result.Warning, want, row.warns)
			}
		}
	}
}
