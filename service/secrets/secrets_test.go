package secrets_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestSecretsKeepEveryVersion(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.TwoRegions)
	name := "kv/" + strings.Repeat("n", 509)
	for n := 1; n <= 250; n++ {
		do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest(name, "", n))
	}
	do.Must(t, kms.OpDeleteSecretVersions, &kms.SecretVersionsRequest{Name: name, Versions: []int{3}})
	w.WantRefused(t, "one too many", do, kms.OpPutSecret, servicetest.PutSecretRequest(name, "", 251),
		kms.CodeLimitExceeded)
	do.Must(t, kms.OpDestroySecretVersions, &kms.SecretVersionsRequest{Name: name, Versions: []int{2, 2}})
	do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest(name, "", 251))
	do.WantSecret(t, name, 1, 1)
	do.WantSecret(t, name, 0, 251)

	value := func() []byte {
		v := w.Catalog.View()
		body, err := v.Open(v.IDs().SecretValue(kms.Scope{Account: servicetest.AliceID,
			Region: servicetest.FirstRegion}, name, 1))
		servicetest.Want(t, "open", err, "")
		return body.(*kms.SecretValue).Ciphertext
	}
	if stored := value(); len(stored) == 0 || bytes.Contains(stored, []byte("secret number")) {
		t.Errorf("the record has %q", stored)
	}
	do.Must(t, kms.OpDestroySecret, &kms.SecretRequest{Name: name})
	if left := w.Catalog.View().Members(w.Catalog.View().IDs().SecretValuesOf(servicetest.AliceID)); left != 0 ||
		value() != nil {
		t.Errorf("%d values are left, and a tombstone with %x", left, value())
	}
}

func TestSecretQuotas(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{Limits: gate.Limits{MaxKeys: 2}})
	do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("kv/a", "", 1))
	do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("kv/b", "", 1))
	w.WantRefused(t, "a third value", do, kms.OpPutSecret, servicetest.PutSecretRequest("kv/a", "", 2),
		kms.CodeLimitExceeded)
	w.WantRefused(t, "a third secret", do, kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/c"},
		kms.CodeLimitExceeded)
	w.Must(t, w.Bob, kms.OpPutSecret, servicetest.PutSecretRequest("kv/a", "", 9))
	do.Must(t, kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/a", MaxVersions: new(1)})
	do.WantSecret(t, "kv/a", 1, 1)
	if a := do.Must(t, kms.OpPutSecret,
		servicetest.PutSecretRequest("kv/a", "", 2)).(*kms.PutSecretAnswer); !slices.Equal(a.Destroyed, []int{1}) ||
		!bytes.Contains(w.Lines(), []byte(`"destroyedVersions":["1"]`)) {
		t.Errorf("the write does not say what it destroyed: %+v", a)
	}
}

func TestSecretRights(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.TwoRegions)
	key := w.CreateKey(w.Alice)
	do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("db/own", key, 1))
	db := w.NewUser(t, "db", `{"Version":"2012-10-17","Statement":{"Effect":"Allow",`+
		`"Resource":"arn:aws:kv:*:*:secret/db/*",
		"Action":["kv:GetSecret","kv:PutSecret","kv:UpdateSecret","kv:ListSecrets"]}}`)
	writer := w.NewUser(t, "writer",
		`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Resource":"*","Action":"kv:PutSecret"}}`)
	keeper := w.NewUser(t, "keeper",
		`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Resource":"*","Action":"kms:*"}}`)
	for _, row := range []struct {
		who     servicetest.Credentials
		op      *kms.Operation
		request any
		code    kms.Code
	}{
		{db, kms.OpPutSecret, servicetest.PutSecretRequest("db/1", "", 1), ""}, // creates the default key
		{db, kms.OpGetSecret, &kms.GetSecretRequest{Name: "db/1"}, ""},
		{db, kms.OpListSecrets, &kms.ListSecretsRequest{Prefix: "db/"}, ""},
		{db, kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "db/1", MaxVersions: new(0)}, ""},
		{db, kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "db/1", MaxVersions: new(1)}, kms.CodeAccessDenied},
		{db, kms.OpDestroySecret, &kms.SecretRequest{Name: "db/1"}, kms.CodeAccessDenied},
		{db, kms.OpListSecrets, &kms.ListSecretsRequest{Prefix: "db"}, kms.CodeAccessDenied},
		{db, kms.OpGetSecret, &kms.GetSecretRequest{Name: "other/missing"}, kms.CodeAccessDenied},
		{db, kms.OpGetSecret, &kms.GetSecretRequest{Name: "db/../other/1"}, kms.CodeValidation},
		{db, kms.OpGetSecret, &kms.GetSecretRequest{Name: "db/own"}, kms.CodeAccessDenied},
		{db, kms.OpPutSecret, servicetest.PutSecretRequest("db/own", "", 2), kms.CodeAccessDenied},
		{writer, kms.OpPutSecret, servicetest.PutSecretRequest("db/1", "", 2), ""},
		{writer, kms.OpPutSecret, servicetest.PutSecretRequest("db/own", "alias/aws/kv", 2), kms.CodeAccessDenied},
		{writer, kms.OpPutSecret, servicetest.PutSecretRequest("sys/a", "", 1), kms.CodeValidation},
		{keeper, kms.OpGetSecret, &kms.GetSecretRequest{Name: "db/own"}, kms.CodeAccessDenied},
		{keeper, kms.OpPutSecret, servicetest.PutSecretRequest("db/2", "", 1), kms.CodeAccessDenied},
		{w.Bob, kms.OpGetSecret, &kms.GetSecretRequest{Name: "db/1"}, kms.CodeNotFound},
	} {
		_, err := w.Do(row.who, row.op, row.request)
		servicetest.Want(t, fmt.Sprint(row.op.Name, row.request), err, row.code)
	}
	w.Must(t, w.Root, kms.OpDisableAccount, &kms.AccountRequest{AccountID: servicetest.AliceID})
	_, err := w.Do(db, kms.OpGetSecret, &kms.GetSecretRequest{Name: "db/1"})
	servicetest.Want(t, "a disabled account", err, kms.CodeUnauthenticated)
}

func TestSecretsAndTheirKey(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.TwoRegions)
	do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("db/1", "", 1))
	do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("db/2", "", 1))
	key := w.NewKey(t, w.Alice, &kms.CreateKeyRequest{AliasName: "alias/kv/db"}).KeyID
	do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("db/1", key, 2))
	// The secret keeps its key, which its readers may use.
	do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("db/2", "", 2))
	do.Must(t, kms.OpRotateKeyOnDemand, &kms.KeyRequest{KeyID: key})
	do.WantSecret(t, "db/1", 2, 2)
	do.Must(t, kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	w.WantRefused(t, "read", do, kms.OpGetSecret, &kms.GetSecretRequest{Name: "db/1"}, kms.CodeKeyDisabled)
	w.WantRefused(t, "write", do, kms.OpPutSecret, servicetest.PutSecretRequest("db/3", "", 1), kms.CodeKeyDisabled)
	do.WantSecret(t, "db/1", 1, 1)

	second, deletion := &kms.SecretVersionsRequest{Name: "db/1", Versions: []int{2}}, &kms.ScheduleKeyDeletionRequest{KeyID: key}
	do.Must(t, kms.OpDeleteSecretVersions, second)
	w.WantRefused(t, "deletion", do, kms.OpScheduleKeyDeletion, deletion, kms.CodeInvalidState)
	if a := do.Must(t, kms.OpListSecrets, &kms.ListSecretsRequest{KeyID: key}).(*kms.ListSecretsAnswer); !slices.Equal(
		a.Names, []string{"db/1"}) {
		t.Errorf("under the key: %v", a.Names)
	}
	do.Must(t, kms.OpDestroySecretVersions, second)
	do.Must(t, kms.OpScheduleKeyDeletion, deletion)
}

// TestSecretRaces applies another node's change between a decision and its proposal, in each test case.
func TestSecretRaces(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.TwoRegions)
	other := w.Cluster.Node(servicetest.TwoRegions)
	// The default policy would be guarded together with the key.
	own := kms.PolicyDocument(strings.Replace(string(servicetest.DefaultPolicy(servicetest.AliceID)), "key-default-1",
		"own", 1))
	a, b := w.CreateKey(w.Alice), w.NewKey(t, w.Alice, &kms.CreateKeyRequest{Policy: own}).KeyID
	create := servicetest.PutSecretRequest("kv/cas", a, 2)
	create.CAS = new(0)
	for i, row := range []struct {
		op, between  *kms.Operation
		ours, theirs any
		code         kms.Code
	}{
		{kms.OpScheduleKeyDeletion, kms.OpPutSecret, &kms.ScheduleKeyDeletionRequest{KeyID: a},
			servicetest.PutSecretRequest("kv/a", a, 1), kms.CodeInvalidState},
		{kms.OpPutSecret, kms.OpScheduleKeyDeletion, servicetest.PutSecretRequest("kv/b", b, 1),
			&kms.ScheduleKeyDeletionRequest{KeyID: b}, kms.CodeInvalidState},
		{kms.OpPutSecret, kms.OpPutSecret, create, servicetest.PutSecretRequest("kv/cas", a, 1), kms.CodeInvalidState},
		{kms.OpPutSecret, kms.OpPutSecret, servicetest.PutSecretRequest("kv/a", a, 3),
			servicetest.PutSecretRequest("kv/a", a, 2), ""},
	} {
		w.SetFaults(servicetest.BeforeFirstProposal(func() {
			_, err := other.Do(w.Alice, row.between, row.theirs)
			servicetest.Want(t, "between", err, "")
		}))
		_, err := w.Do(w.Alice, row.op, row.ours)
		servicetest.Want(t, fmt.Sprint("row ", i), err, row.code)
	}
	do.WantSecret(t, "kv/cas", 0, 1)
	do.WantSecret(t, "kv/a", 2, 2)
	do.WantSecret(t, "kv/a", 3, 3)
}

func TestSecretListings(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.TwoRegions)
	for name := range strings.FieldsSeq("kv/a kv/a-b kv/a/1 kv/a/ü/2 kv/a0 kv/gone kv2/x") {
		do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest(name, "", 1))
	}
	do.Must(t, kms.OpDestroySecret, &kms.SecretRequest{Name: "kv/gone"})
	w.Must(t, w.Bob, kms.OpPutSecret, servicetest.PutSecretRequest("kv/bob", "", 1))
	w.In(servicetest.SecondRegion).Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("kv/elsewhere", "", 1))
	for _, n := range []*servicetest.Node{w.Node, w.Cluster.Node(servicetest.TwoRegions)} {
		for _, row := range [][3]string{{"", "", "kv/a kv/a-b kv/a/1 kv/a/ü/2 kv/a0 kv2/x"}, {"", "/", "kv/ kv2/"},
			{"kv/", "/", "kv/a kv/a-b kv/a/ kv/a0"}, {"kv/a/", "/", "kv/a/1 kv/a/ü/"}, {"kv/a0", "", "kv/a0"}, {"z", "", ""}} {
			var names []string
			for q, more := (kms.ListSecretsRequest{Prefix: row[0], Delimiter: row[1], Limit: 1}), true; more; more = q.Marker != "" {
				answer, err := n.Do(w.Alice, kms.OpListSecrets, &q)
				servicetest.Want(t, "list", err, "")
				a := answer.(*kms.ListSecretsAnswer)
				names, q.Marker = append(names, a.Names...), a.NextMarker
			}
			if strings.Join(names, " ") != row[2] {
				t.Errorf("%q: %v", row, names)
			}
		}
	}
}

// TestDamagedSecretIsNotMissing checks that a damaged secret is not reported as missing. A database that is told that
// its key does not exist may create a new one.
func TestDamagedSecretIsNotMissing(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.TwoRegions)
	do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("kv/a", "", 1))
	ref := w.Catalog.View().IDs().Secret(kms.Scope{Account: servicetest.AliceID, Region: servicetest.FirstRegion},
		"kv/a")
	r, _ := w.State().Get(ref.Kind, ref.ID)
	w.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "damage", Based: w.Cluster.Now(),
		Writes: []fsm.Write{{Kind: ref.Kind, ID: ref.ID, Revision: r.Revision + 1, Term: r.Term, Body: r.Body, Scopes: r.Scopes}}})
	servicetest.Want(t, "catch up", w.CatchUp(t.Context()), "")
	w.WantRefused(t, "get", do, kms.OpGetSecret, &kms.GetSecretRequest{Name: "kv/a"}, kms.CodeUnavailable)
	w.WantRefused(t, "put", do, kms.OpPutSecret, servicetest.PutSecretRequest("kv/a", "", 2), kms.CodeUnavailable)
	w.WantRefused(t, "list", do, kms.OpListSecrets, &kms.ListSecretsRequest{}, kms.CodeUnavailable)
	w.Must(t, w.Bob, kms.OpListSecrets, &kms.ListSecretsRequest{})
}

func TestDamagedMountRevealsNoUndoValues(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.TwoRegions)
	do.Must(t, kms.OpCreateMount, &kms.CreateMountRequest{Path: "old", Type: kms.MountKV, KVVersion: new(1)})
	do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("old/a", "", 1))
	do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("old/a", "", 2))
	reader := w.As(w.NewUser(t, "reader", kms.PolicyDocument(
		`{"Version":"2012-10-17","Statement":`+servicetest.Statement("Allow", "kv:GetSecret", "*")+`}`)))
	w.CorruptRecord(t, func(ids catalog.IDs) fsm.Ref { return ids.Mount(servicetest.AliceID, "old") })
	w.WantRefused(t, "get", reader, kms.OpGetSecret, &kms.GetSecretRequest{Name: "old/a", Version: 1},
		kms.CodeUnavailable)
	reader.WantSecret(t, "old/a", 0, 2)
	do.WantSecret(t, "old/a", 1, 1)
}

func TestSecretsAndTheEncryptionAlgorithm(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.TwoRegions)
	key := w.CreateKey(w.Alice)
	do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("kv/a", key, 1))
	const use = "kms:Encrypt kms:Decrypt"
	when := func(effect, operator, value string) string {
		return servicetest.Statement(effect, use, "*", `{"`+operator+`":{"kms:EncryptionAlgorithm":"`+value+`"}}`)
	}
	always := servicetest.Statement("Allow", use, "*") + ","
	for i, row := range []struct {
		statements string
		code       kms.Code
	}{
		{when("Allow", "StringEquals", "SYMMETRIC_DEFAULT"), ""},
		{always + when("Deny", "StringNotEquals", "SYMMETRIC_DEFAULT"), ""},
		{when("Allow", "StringEquals", "RSAES_OAEP_SHA_256"), kms.CodeAccessDenied},
		{always + when("Deny", "StringNotEquals", "RSAES_OAEP_SHA_256"), kms.CodeAccessDenied},
		// These give access to secrets in release 2.
		{when("Allow", "Null", "true"), ""},
		{always + when("Deny", "StringEquals", "SYMMETRIC_DEFAULT"), ""},
	} {
		user := w.NewUser(t, fmt.Sprint("user", i),
			servicetest.Policy(servicetest.Statement("Allow", "kv:*", "*"), row.statements))
		_, err := w.Do(user, kms.OpGetSecret, &kms.GetSecretRequest{Name: "kv/a"})
		servicetest.Want(t, "get with "+row.statements, err, row.code)
		_, err = w.Do(user, kms.OpPutSecret, servicetest.PutSecretRequest("kv/a", "", 2))
		servicetest.Want(t, "put with "+row.statements, err, row.code)
	}
}
