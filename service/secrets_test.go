package service_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func newestWorld(t *testing.T, o servicetest.Options) (*world, doer) {
	w := newWorld(t, o)
	atNewestLevel(t, w, w.alice, nil)
	return w, w.in(firstRegion)
}

func writing(name, key string, n int) *kms.PutSecretRequest {
	return &kms.PutSecretRequest{Name: name, KeyID: key, Value: fmt.Appendf(nil, `{"secret number":%d}`, n)}
}

func (do doer) holds(t *testing.T, name string, version, n int) {
	t.Helper()
	if a := do.must(t, kms.OpGetSecret, &kms.GetSecretRequest{Name: name, Version: version}).(*kms.GetSecretAnswer); !bytes.Equal(a.Value, writing("", "", n).Value) {
		t.Errorf("version %d of %s is %s, not %d", version, name, []byte(a.Value), n)
	}
}

func TestSecretsWaitForTheirLevel(t *testing.T) {
	w := newWorld(t, twoRegions)
	w.refused(t, "put", w.in(firstRegion), kms.OpPutSecret, writing("kv/a", "", 1), kms.CodeLevelNotTaken)
	w.refused(t, "update", w.in(firstRegion), kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/a"}, kms.CodeLevelNotTaken)
}

func TestSecretsKeepEveryVersion(t *testing.T) {
	w, do := newestWorld(t, twoRegions)
	name := "kv/" + strings.Repeat("n", 509)
	for n := 1; n <= 250; n++ {
		do.must(t, kms.OpPutSecret, writing(name, "", n))
	}
	do.must(t, kms.OpDeleteSecretVersions, &kms.SecretVersionsRequest{Name: name, Versions: []int{3}})
	w.refused(t, "one too many", do, kms.OpPutSecret, writing(name, "", 251), kms.CodeLimitExceeded)
	do.must(t, kms.OpDestroySecretVersions, &kms.SecretVersionsRequest{Name: name, Versions: []int{2, 2}})
	do.must(t, kms.OpPutSecret, writing(name, "", 251))
	do.holds(t, name, 1, 1)
	do.holds(t, name, 0, 251)

	value := func() []byte {
		v := w.Catalog.View()
		body, err := v.Open(v.IDs().SecretValue(kms.Scope{Account: aliceID, Region: firstRegion}, name, 1))
		want(t, "open", err, "")
		return body.(*kms.SecretValue).Ciphertext
	}
	if stored := value(); len(stored) == 0 || bytes.Contains(stored, []byte("secret number")) {
		t.Errorf("the record has %q", stored)
	}
	do.must(t, kms.OpDestroySecret, &kms.SecretRequest{Name: name})
	if left := w.Catalog.View().Members(w.Catalog.View().IDs().SecretValuesOf(aliceID)); left != 0 || value() != nil {
		t.Errorf("%d values are left, and a tombstone with %x", left, value())
	}
}

func TestSecretQuotas(t *testing.T) {
	w, do := newestWorld(t, servicetest.Options{MaxKeys: 2})
	do.must(t, kms.OpPutSecret, writing("kv/a", "", 1))
	do.must(t, kms.OpPutSecret, writing("kv/b", "", 1))
	w.refused(t, "a third value", do, kms.OpPutSecret, writing("kv/a", "", 2), kms.CodeLimitExceeded)
	w.refused(t, "a third secret", do, kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/c"}, kms.CodeLimitExceeded)
	w.must(t, w.bob, kms.OpPutSecret, writing("kv/a", "", 9))
	do.must(t, kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/a", MaxVersions: new(1)})
	do.holds(t, "kv/a", 1, 1)
	if a := do.must(t, kms.OpPutSecret, writing("kv/a", "", 2)).(*kms.PutSecretAnswer); !slices.Equal(a.Destroyed, []int{1}) || !bytes.Contains(w.Lines(), []byte(`"destroyedVersions":["1"]`)) {
		t.Errorf("the write does not say what it destroyed: %+v", a)
	}
}

func TestSecretRights(t *testing.T) {
	w, do := newestWorld(t, twoRegions)
	key := w.CreateKey(w.alice)
	do.must(t, kms.OpPutSecret, writing("db/own", key, 1))
	db := w.hire(t, "db", `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Resource":"arn:aws:kv:*:*:secret/db/*",
		"Action":["kv:GetSecret","kv:PutSecret","kv:UpdateSecret","kv:ListSecrets"]}}`)
	writer := w.hire(t, "writer", `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Resource":"*","Action":"kv:PutSecret"}}`)
	keeper := w.hire(t, "keeper", `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Resource":"*","Action":"kms:*"}}`)
	for _, row := range []struct {
		who     servicetest.Credentials
		op      *kms.Operation
		request any
		code    kms.Code
	}{
		{db, kms.OpPutSecret, writing("db/1", "", 1), ""}, // makes the default key
		{db, kms.OpGetSecret, &kms.GetSecretRequest{Name: "db/1"}, ""},
		{db, kms.OpListSecrets, &kms.ListSecretsRequest{Prefix: "db/"}, ""},
		{db, kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "db/1", MaxVersions: new(0)}, ""},
		{db, kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "db/1", MaxVersions: new(1)}, kms.CodeAccessDenied},
		{db, kms.OpDestroySecret, &kms.SecretRequest{Name: "db/1"}, kms.CodeAccessDenied},
		{db, kms.OpListSecrets, &kms.ListSecretsRequest{Prefix: "db"}, kms.CodeAccessDenied},
		{db, kms.OpGetSecret, &kms.GetSecretRequest{Name: "other/missing"}, kms.CodeAccessDenied},
		{db, kms.OpGetSecret, &kms.GetSecretRequest{Name: "db/../other/1"}, kms.CodeValidation},
		{db, kms.OpGetSecret, &kms.GetSecretRequest{Name: "db/own"}, kms.CodeAccessDenied},
		{db, kms.OpPutSecret, writing("db/own", "", 2), kms.CodeAccessDenied},
		{writer, kms.OpPutSecret, writing("db/1", "", 2), ""},
		{writer, kms.OpPutSecret, writing("db/own", "alias/aws/kv", 2), kms.CodeAccessDenied},
		{writer, kms.OpPutSecret, writing("sys/a", "", 1), kms.CodeValidation},
		{keeper, kms.OpGetSecret, &kms.GetSecretRequest{Name: "db/own"}, kms.CodeAccessDenied},
		{keeper, kms.OpPutSecret, writing("db/2", "", 1), kms.CodeAccessDenied},
		{w.bob, kms.OpGetSecret, &kms.GetSecretRequest{Name: "db/1"}, kms.CodeNotFound},
	} {
		_, err := w.Do(row.who, row.op, row.request)
		want(t, fmt.Sprint(row.op.Name, row.request), err, row.code)
	}
	w.must(t, w.Root, kms.OpDisableAccount, &kms.AccountRequest{AccountID: aliceID})
	_, err := w.Do(db, kms.OpGetSecret, &kms.GetSecretRequest{Name: "db/1"})
	want(t, "a disabled account", err, kms.CodeUnauthenticated)
}

func TestSecretsAndTheirKey(t *testing.T) {
	w, do := newestWorld(t, twoRegions)
	do.must(t, kms.OpPutSecret, writing("db/1", "", 1))
	do.must(t, kms.OpPutSecret, writing("db/2", "", 1))
	key := w.make(t, w.alice, &kms.CreateKeyRequest{AliasName: "alias/kv/db"}).KeyID
	do.must(t, kms.OpPutSecret, writing("db/1", key, 2))
	do.must(t, kms.OpPutSecret, writing("db/2", "", 2)) // keeps its key, which its readers may use
	do.must(t, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	do.holds(t, "db/1", 2, 2)
	do.must(t, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	w.refused(t, "read", do, kms.OpGetSecret, &kms.GetSecretRequest{Name: "db/1"}, kms.CodeKeyDisabled)
	w.refused(t, "write", do, kms.OpPutSecret, writing("db/3", "", 1), kms.CodeKeyDisabled)
	do.holds(t, "db/1", 1, 1)

	second, deletion := &kms.SecretVersionsRequest{Name: "db/1", Versions: []int{2}}, &kms.ScheduleKeyDeletionRequest{KeyID: key}
	do.must(t, kms.OpDeleteSecretVersions, second)
	w.refused(t, "deletion", do, kms.OpScheduleKeyDeletion, deletion, kms.CodeInvalidState)
	if a := do.must(t, kms.OpListSecrets, &kms.ListSecretsRequest{KeyID: key}).(*kms.ListSecretsAnswer); !slices.Equal(a.Names, []string{"db/1"}) {
		t.Errorf("under the key: %v", a.Names)
	}
	do.must(t, kms.OpDestroySecretVersions, second)
	do.must(t, kms.OpScheduleKeyDeletion, deletion)
}

// Each row has another node's change arrive between a decision and its proposal.
func TestSecretRaces(t *testing.T) {
	w, do := newestWorld(t, twoRegions)
	other := w.Cluster.Node(twoRegions)
	own := kms.PolicyDocument(strings.Replace(string(defaultPolicy(aliceID)), "key-default-1", "own", 1)) // the default one is guarded with the key
	a, b := w.CreateKey(w.alice), w.make(t, w.alice, &kms.CreateKeyRequest{Policy: own}).KeyID
	create := writing("kv/cas", a, 2)
	create.CAS = new(0)
	for i, row := range []struct {
		op, between  *kms.Operation
		ours, theirs any
		code         kms.Code
	}{
		{kms.OpScheduleKeyDeletion, kms.OpPutSecret, &kms.ScheduleKeyDeletionRequest{KeyID: a}, writing("kv/a", a, 1), kms.CodeInvalidState},
		{kms.OpPutSecret, kms.OpScheduleKeyDeletion, writing("kv/b", b, 1), &kms.ScheduleKeyDeletionRequest{KeyID: b}, kms.CodeInvalidState},
		{kms.OpPutSecret, kms.OpPutSecret, create, writing("kv/cas", a, 1), kms.CodeInvalidState},
		{kms.OpPutSecret, kms.OpPutSecret, writing("kv/a", a, 3), writing("kv/a", a, 2), ""},
	} {
		w.Break(once(func() {
			_, err := other.Do(w.alice, row.between, row.theirs)
			want(t, "between", err, "")
		}))
		_, err := w.Do(w.alice, row.op, row.ours)
		want(t, fmt.Sprint("row ", i), err, row.code)
	}
	do.holds(t, "kv/cas", 0, 1)
	do.holds(t, "kv/a", 2, 2)
	do.holds(t, "kv/a", 3, 3)
}

func TestSecretListings(t *testing.T) {
	w, do := newestWorld(t, twoRegions)
	for name := range strings.FieldsSeq("kv/a kv/a-b kv/a/1 kv/a/ü/2 kv/a0 kv/gone kv2/x") {
		do.must(t, kms.OpPutSecret, writing(name, "", 1))
	}
	do.must(t, kms.OpDestroySecret, &kms.SecretRequest{Name: "kv/gone"})
	w.must(t, w.bob, kms.OpPutSecret, writing("kv/bob", "", 1))
	w.in(secondRegion).must(t, kms.OpPutSecret, writing("kv/elsewhere", "", 1))
	for _, n := range []*servicetest.Node{w.Node, w.Cluster.Node(twoRegions)} {
		for _, row := range [][3]string{{"", "", "kv/a kv/a-b kv/a/1 kv/a/ü/2 kv/a0 kv2/x"}, {"", "/", "kv/ kv2/"},
			{"kv/", "/", "kv/a kv/a-b kv/a/ kv/a0"}, {"kv/a/", "/", "kv/a/1 kv/a/ü/"}, {"kv/a0", "", "kv/a0"}, {"z", "", ""}} {
			var names []string
			for q, more := (kms.ListSecretsRequest{Prefix: row[0], Delimiter: row[1], Limit: 1}), true; more; more = q.Marker != "" {
				answer, err := n.Do(w.alice, kms.OpListSecrets, &q)
				want(t, "list", err, "")
				a := answer.(*kms.ListSecretsAnswer)
				names, q.Marker = append(names, a.Names...), a.NextMarker
			}
			if strings.Join(names, " ") != row[2] {
				t.Errorf("%q: %v", row, names)
			}
		}
	}
}

// A database that is told "there is no such key" may make a new one.
func TestDamagedSecretIsNotMissing(t *testing.T) {
	w, do := newestWorld(t, twoRegions)
	do.must(t, kms.OpPutSecret, writing("kv/a", "", 1))
	ref := w.Catalog.View().IDs().Secret(kms.Scope{Account: aliceID, Region: firstRegion}, "kv/a")
	r, _ := w.State().Get(ref.Kind, ref.ID)
	w.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "damage", Based: w.Cluster.Now(),
		Writes: []fsm.Write{{Kind: ref.Kind, ID: ref.ID, Revision: r.Revision + 1, Term: r.Term, Body: r.Body, Scopes: r.Scopes}}})
	want(t, "catch up", w.CatchUp(t.Context()), "")
	w.refused(t, "get", do, kms.OpGetSecret, &kms.GetSecretRequest{Name: "kv/a"}, kms.CodeUnavailable)
	w.refused(t, "put", do, kms.OpPutSecret, writing("kv/a", "", 2), kms.CodeUnavailable)
	w.refused(t, "list", do, kms.OpListSecrets, &kms.ListSecretsRequest{}, kms.CodeUnavailable)
	w.must(t, w.bob, kms.OpListSecrets, &kms.ListSecretsRequest{})
}

func TestSecretsOutliveARekey(t *testing.T) {
	c := newRekeying(t)
	do, key := c.in(firstRegion), c.CreateKey(c.alice)
	do.must(t, kms.OpPutSecret, writing("kv/a", key, 1))
	c.finish(t)
	want(t, "reseal", c.Reseal(t.Context()), "")
	if left := c.sealedUnder(1); left != 0 {
		t.Fatalf("%d records are left", left)
	}
	do.holds(t, "kv/a", 1, 1)
	c.refused(t, "deletion", do, kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: key}, kms.CodeInvalidState)
}
