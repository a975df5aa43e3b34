package secrets_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func importRequest(name string, numbers ...int) *kms.ImportSecretRequest {
	q := &kms.ImportSecretRequest{Name: name}
	for _, n := range numbers {
		q.Versions = append(q.Versions, kms.ImportedSecretVersion{Version: n, CreatedAt: kms.Time(int64(n)),
			Value: servicetest.PutSecretRequest(name, "", n).Value})
	}
	return q
}

func TestImportKeepsNumbersAndTimes(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{})
	q := importRequest("kv/a", 4, 5, 7, 9)
	q.CreatedAt, q.MaxVersions, q.Metadata = new(kms.Time(1)), new(1), map[string]string{"a": "b"}
	q.Versions[1].Value, q.Versions[1].Destroyed, q.Versions[2].DeletedAt = nil, true, new(kms.Time(8))
	answers := func(q *kms.ImportSecretRequest, want string) {
		t.Helper()
		if got := fmt.Sprint(do.Must(t, kms.OpImportSecret, q)); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	answers(q, "&{[4 5 7 9] [] 9}")
	q.Metadata = map[string]string{}
	answers(q, "&{[] [4 5 7 9] 9}")
	later := importRequest("kv/a", 9, 10) // Its settings must not replace those that the secret has.
	later.MaxVersions, later.CASRequired, later.Metadata = new(2), new(true), map[string]string{"a": "c"}
	answers(later, "&{[10] [9] 10}")
	s := do.Must(t, kms.OpDescribeSecret, &kms.SecretRequest{Name: "kv/a"}).(*kms.SecretAnswer)
	if v := s.Versions; s.CreatedAt.UnixMilli() != 1 || s.Metadata["a"] != "b" || s.MaxVersions != 1 ||
		s.CASRequired || v[0].CreatedAt.UnixMilli() != 4 || !v[1].Destroyed || v[2].DeletedAt.UnixMilli() != 8 {
		t.Errorf("%+v", s)
	}
	do.WantSecret(t, "kv/a", 4, 4)

	other := importRequest("kv/a", 10, 11)
	other.Versions[0].CreatedAt = kms.Time(99)
	w.WantRefused(t, "another history", do, kms.OpImportSecret, other, kms.CodeInvalidState)
	do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("kv/a", "", 100))
	w.WantRefused(t, "over a write", do, kms.OpImportSecret, importRequest("kv/a", 12), kms.CodeInvalidState)
	do.WantSecret(t, "kv/a", 11, 100)
	w.WantRefused(t, "out of order", do, kms.OpImportSecret, importRequest("kv/b", 2, 1), kms.CodeValidation)
	other = importRequest("kv/b", 1)
	other.Versions[0].Value = nil
	w.WantRefused(t, "no value", do, kms.OpImportSecret, other, kms.CodeValidation)
}

func TestTheLargestValue(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{Limits: gate.Limits{MaxSecretValue: kms.MaxSecretValue}})
	value := func(size int) []byte { return []byte(`{"a":"` + strings.Repeat("x", size-8) + `"}`) }
	do.Must(t, kms.OpPutSecret, &kms.PutSecretRequest{Name: "kv/a", Value: value(kms.MaxSecretValue)})
	got := do.Must(t, kms.OpGetSecret, &kms.GetSecretRequest{Name: "kv/a"}).(*kms.GetSecretAnswer)
	if string(got.Value) != string(value(kms.MaxSecretValue)) {
		t.Errorf("%d bytes came back", len(got.Value))
	}
	w.WantRefused(t, "one more byte", do, kms.OpPutSecret,
		&kms.PutSecretRequest{Name: "kv/a", Value: value(kms.MaxSecretValue + 1)}, kms.CodeValidation)
}
