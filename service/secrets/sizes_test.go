package secrets_test

import (
	"fmt"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestListWithSizes(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{})
	for range 3 {
		do.Must(t, kms.OpPutSecret, sized("kv/app/large", 10<<10))
	}
	do.Must(t, kms.OpDeleteSecretVersions, &kms.SecretVersionsRequest{Name: "kv/app/large", Versions: []int{1}})
	do.Must(t, kms.OpDestroySecretVersions, &kms.SecretVersionsRequest{Name: "kv/app/large", Versions: []int{2}})
	do.Must(t, kms.OpPutSecret, sized("kv/short", 10))
	do.Must(t, kms.OpPutSecret, sized("kv/shorter", 9))
	app := w.NewUser(t, "app", kms.PolicyDocument(`{"Version":"2012-10-17","Statement":`+
		servicetest.Statement("Allow", "kv:ListSecrets", "arn:aws:kv:*:*:secret/kv/app/*")+`}`))

	for _, row := range []struct {
		who     servicetest.Credentials
		request kms.ListSecretsRequest
		want    string
	}{
		{w.Alice, kms.ListSecretsRequest{Sizes: true}, "map[kv/app/large:21 kv/short:1 kv/shorter:1]"},
		{w.Alice, kms.ListSecretsRequest{Sizes: true, Prefix: "kv/", Delimiter: "/"}, "map[kv/short:1 kv/shorter:1]"},
		{w.Alice, kms.ListSecretsRequest{}, "map[]"},
		{w.Bob, kms.ListSecretsRequest{Sizes: true}, "map[]"},
		{w.Root, kms.ListSecretsRequest{Sizes: true}, "map[]"},
		{app, kms.ListSecretsRequest{Sizes: true, Prefix: "kv/app/"}, "map[kv/app/large:21]"},
		{app, kms.ListSecretsRequest{Sizes: true}, "access_denied"},
	} {
		answer, err := w.Do(row.who, kms.OpListSecrets, &row.request)
		got := string(kms.CodeOf(err))
		if err == nil {
			got = fmt.Sprint(answer.(*kms.ListSecretsAnswer).SizesKiB)
		}
		if got != row.want {
			t.Errorf("%+v: got %s, want %s", row.request, got, row.want)
		}
	}
}
