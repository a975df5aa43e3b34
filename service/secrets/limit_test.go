package secrets_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// sized returns a write of a value that has the given number of bytes.
func sized(name string, size int) *kms.PutSecretRequest {
	return &kms.PutSecretRequest{Name: name, Value: []byte(`{"a":"` + strings.Repeat("x", size-len(`{"a":""}`)) + `"}`)}
}

func TestSecretsAreLimitedInBytes(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{Limits: gate.Limits{MaxSecretBytes: 100_000}})
	for i := range 9 {
		do.Must(t, kms.OpPutSecret, sized(fmt.Sprint("kv/", i), 10_000))
	}
	_, err := w.Do(w.Alice, kms.OpPutSecret, sized("kv/more", 10_000))
	if kms.CodeOf(err) != kms.CodeLimitExceeded || !strings.Contains(err.Error(), "max_secret_bytes_per_account") {
		t.Fatal(err)
	}
	w.Must(t, w.Bob, kms.OpPutSecret, sized("kv/more", 10_000))
	w.WantRefused(t, "a larger value", do, kms.OpPutSecret, sized("kv/0", 10_001), kms.CodeLimitExceeded)
	w.WantRefused(t, "metadata", do, kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/0",
		Metadata: map[string]string{"a": strings.Repeat("x", 8000)}}, kms.CodeLimitExceeded)
	for range 3 { // These fit in the reserve.
		do.Must(t, kms.OpPutSecret, sized("kv/0", 10_000))
	}
	w.WantRefused(t, "beyond the reserve", do, kms.OpPutSecret, sized("kv/0", 10_000), kms.CodeLimitExceeded)
	do.Must(t, kms.OpDestroySecret, &kms.SecretRequest{Name: "kv/0"})
	do.Must(t, kms.OpPutSecret, sized("kv/more", 10_000))
}

func TestStoredSecretsWorkFarAboveTheLimit(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.TwoRegions)
	for _, name := range []string{"kv/one", "kv/two", "kv/two"} {
		do.Must(t, kms.OpPutSecret, sized(name, 1000))
	}
	do.Must(t, kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/one", Metadata: map[string]string{"a": "bc"}})
	low := w.Cluster.Node(servicetest.Options{Limits: gate.Limits{MaxSecretBytes: 1}})
	for i, row := range []struct {
		op      *kms.Operation
		request any
		code    kms.Code
	}{
		{kms.OpGetSecret, &kms.GetSecretRequest{Name: "kv/two", Version: 1}, ""},
		{kms.OpPutSecret, sized("kv/new", 10), kms.CodeLimitExceeded},
		{kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/new"}, kms.CodeLimitExceeded},
		{kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/one", Metadata: map[string]string{"de": "f"}}, ""},
		{kms.OpPutSecret, sized("kv/one", 1001), kms.CodeLimitExceeded},
		{kms.OpPutSecret, sized("kv/one", 1000), ""},
		{kms.OpPutSecret, sized("kv/one", 1000), kms.CodeLimitExceeded},
		{kms.OpDestroySecretVersions, &kms.SecretVersionsRequest{Name: "kv/one", Versions: []int{1}}, ""},
		{kms.OpPutSecret, sized("kv/one", 1000), ""},
		{kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/two", MaxVersions: new(2)}, ""},
		{kms.OpPutSecret, sized("kv/two", 1000), ""},
		{kms.OpPutSecret, sized("kv/two", 1000), ""},
		{kms.OpPutSecret, sized("kv/two", 1001), kms.CodeLimitExceeded},
	} {
		_, err := low.Do(w.Alice, row.op, row.request)
		servicetest.Want(t, fmt.Sprint("row ", i), err, row.code)
	}
}

func TestConcurrentWritesShareTheRoom(t *testing.T) {
	options := servicetest.Options{Limits: gate.Limits{MaxSecretBytes: 40_000}}
	w, do := servicetest.AliceWorld(t, options)
	do.Must(t, kms.OpPutSecret, sized("kv/first", 10))
	other := w.Cluster.Node(options)
	w.SetFaults(servicetest.BeforeFirstProposal(func() {
		_, err := other.Do(w.Alice, kms.OpPutSecret, sized("kv/theirs", 30_000))
		servicetest.Want(t, "between", err, "")
	}))
	_, err := w.Do(w.Alice, kms.OpPutSecret, sized("kv/ours", 30_000))
	servicetest.Want(t, "the second write", err, kms.CodeLimitExceeded)
}

func TestSecretWithOneVersionDoesNotGrow(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.TwoRegions)
	do.Must(t, kms.OpUpdateSecret, &kms.UpdateSecretRequest{Name: "kv/a", MaxVersions: new(1)})
	for n := 1; n <= 30; n++ {
		do.Must(t, kms.OpPutSecret, servicetest.PutSecretRequest("kv/a", "", n))
	}
	a := do.Must(t, kms.OpDescribeSecret, &kms.SecretRequest{Name: "kv/a"}).(*kms.SecretAnswer)
	if len(a.Versions) != 11 || a.Versions[0].Version != 20 {
		t.Errorf("%d versions are listed, from %d", len(a.Versions), a.Versions[0].Version)
	}
	do.WantSecret(t, "kv/a", 0, 30)
	w.WantRefused(t, "version 1", do, kms.OpGetSecret, &kms.GetSecretRequest{Name: "kv/a", Version: 1},
		kms.CodeNotFound)
	unlisted := &kms.SecretVersionsRequest{Name: "kv/a", Versions: []int{1}}
	do.Must(t, kms.OpDestroySecretVersions, unlisted)
	w.WantRefused(t, "undeleting version 1", do, kms.OpUndeleteSecretVersions, unlisted, kms.CodeInvalidState)
}
