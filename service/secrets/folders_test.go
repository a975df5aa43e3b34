package secrets_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestListingsHideDeniedFolders(t *testing.T) {
	w, do := st.AliceWorld(t, st.Options{})
	for _, name := range strings.Fields("a hr/pay hr/x/pay hr2 ops/hr/pay ops/z z") {
		do.Must(t, kms.OpPutSecret, st.PutSecretRequest("kv/"+name, "", 1))
	}
	statement := func(effect, name string) string {
		return `{"Effect":"` + effect + `","Action":"kv:ListSecrets","Resource":"arn:aws:kv:*:*:secret/` + name + `"}`
	}
	all := statement("Allow", "*") + ","

	for i, row := range []struct{ statements, prefix, delimiter, want string }{
		{all + statement("Deny", "kv/hr/*"), "kv/", "", "a hr2 ops/hr/pay ops/z z"},
		{all + statement("Deny", "kv/hr/*"), "", "", "a hr2 ops/hr/pay ops/z z"},
		{all + statement("Deny", "kv/hr/*"), "kv/hr", "", "hr2"},
		{all + statement("Deny", "kv/hr/*"), "kv/", "/", "a hr/ hr2 ops/ z"},
		{all + statement("Deny", "*/hr/"), "kv/", "", "a hr2 ops/z z"},
		{statement("Allow", "kv/"), "kv/", "", "a hr2 z"},
		{statement("Allow", "kv/h*"), "kv/h", "", "hr/pay hr/x/pay hr2"},
	} {
		user := w.NewUser(t, fmt.Sprint("u", i), kms.PolicyDocument(`{"Statement":[`+row.statements+`]}`))
		for _, limit := range []int{1, 2, 100} {
			var names []string
			q := &kms.ListSecretsRequest{Prefix: row.prefix, Delimiter: row.delimiter, Limit: limit}
			for more := true; more; more = q.Marker != "" {
				page := w.Must(t, user, kms.OpListSecrets, q).(*kms.ListSecretsAnswer)
				names = append(names, page.Names...)
				q.Marker = page.NextMarker
			}

			if got := strings.ReplaceAll(strings.Join(names, " "), "kv/", ""); got != row.want {
				t.Errorf("%+v in pages of %d: got %q", row, limit, got)
			}
		}
	}

	user := w.NewUser(t, "inside", kms.PolicyDocument(`{"Statement":[`+all+statement("Deny", "kv/hr/")+`]}`))
	_, err := w.Do(user, kms.OpListSecrets, &kms.ListSecretsRequest{Prefix: "kv/hr/p"})
	st.Want(t, "a prefix in a denied folder", err, kms.CodeAccessDenied)
}
