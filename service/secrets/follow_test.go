package secrets_test

import (
	"fmt"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func following(numbers ...int) *kms.ImportSecretRequest {
	q := importRequest("kv/a", numbers...)
	q.Follow, q.Source = true, "one"
	return q
}

func hiding(numbers ...int) *kms.ImportSecretRequest {
	q := following()
	q.Hide = numbers
	return q
}

func TestFollowingUndoesNothingThatWasDoneHere(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{})
	versions := func(n ...int) any { return &kms.SecretVersionsRequest{Name: "kv/a", Versions: n} }
	wantGone := func(numbers ...int) {
		t.Helper()
		for _, n := range numbers {
			q := &kms.GetSecretRequest{Name: "kv/a", Version: n}
			w.WantRefused(t, fmt.Sprint("version ", n), do, kms.OpGetSecret, q, kms.CodeNotFound)
		}
	}
	q := following(1, 2, 3, 4, 5, 6)
	for i := 4; i < 6; i++ {
		q.Versions[i].Value, q.Versions[i].DeletedAt = nil, new(kms.Time(8))
	}
	do.Must(t, kms.OpImportSecret, q)
	do.Must(t, kms.OpDeleteSecretVersions, versions(2))
	do.Must(t, kms.OpImportSecret, hiding(1, 2, 3, 4))
	do.Must(t, kms.OpDeleteSecretVersions, versions(3))
	do.Must(t, kms.OpDestroySecretVersions, versions(4, 6))
	do.Must(t, kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/a", CASRequired: new(true)})
	wantGone(1, 5)

	q = following(1, 2, 3, 4, 5, 6)
	q.CASRequired = new(false)
	importer := w.As(w.NewUser(t, "importer",
		`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Resource":"*","Action":"kv:ImportSecret"}}`))
	w.WantRefused(t, "showing", importer, kms.OpImportSecret, q, kms.CodeAccessDenied)
	w.WantRefused(t, "hiding", importer, kms.OpImportSecret, hiding(1), kms.CodeAccessDenied)
	do.Must(t, kms.OpImportSecret, q)
	do.WantSecret(t, "kv/a", 1, 1)
	do.WantSecret(t, "kv/a", 5, 5)
	wantGone(2, 3, 4, 6)
	do.Must(t, kms.OpImportSecret, hiding(5))
	do.Must(t, kms.OpUndeleteSecretVersions, versions(5))
	w.WantRefused(t, "after an undelete", do, kms.OpImportSecret, hiding(5), kms.CodeInvalidState)
	put := servicetest.PutSecretRequest("kv/a", "", 7)
	w.WantRefused(t, "without cas", do, kms.OpPutSecret, put, kms.CodeValidation)

	q = hiding(1)
	q.Source = "another"
	w.WantRefused(t, "another source", do, kms.OpImportSecret, q, kms.CodeInvalidState)
	put.CAS = new(6)
	do.Must(t, kms.OpPutSecret, put)
	w.WantRefused(t, "after a write", do, kms.OpImportSecret, hiding(7), kms.CodeInvalidState)
}

func TestDryRunsPassNoMoreThanImports(t *testing.T) {
	for _, limits := range []gate.Limits{{MaxSecretBytes: 20_000}, {MaxKeys: 20}} {
		w, do := servicetest.AliceWorld(t, servicetest.Options{Limits: limits})
		count := func(dryRun bool) (n int) {
			for sum := (kms.PlannedSecrets{}); n < 100; n++ {
				q := following(1)
				q.Name = fmt.Sprint("kv/", n)
				if q.DryRun = dryRun; dryRun {
					sum = kms.PlannedSecrets{Secrets: n + 1, Versions: n + 1,
						Bytes: sum.Bytes + int64(len(q.Name)+len(q.Source)+len(q.Versions[0].Value))}
					q.Planned = &sum
				}
				if _, err := do(kms.OpImportSecret, q); kms.CodeOf(err) == kms.CodeLimitExceeded {
					break
				}
			}
			return n
		}
		before := w.State().Index()
		previewed := count(true)
		if w.State().Index() != before {
			t.Error("a dry run has changed the state")
		}
		if imported := count(false); previewed > imported || previewed < imported*2/3 {
			t.Errorf("%+v: %d dry runs pass, and %d imports", limits, previewed, imported)
		}
	}
}
