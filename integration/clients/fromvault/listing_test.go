package fromvault

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

func TestEveryPageIsMoved(t *testing.T) {
	s := newServer(t)
	s.mountKV(t, "paged", "2")
	for _, name := range []string{"a", "b", "c"} {
		must(s.client.KVv2("paged").Put(ctx, name, object{"of": name}))
	}
	s.intercept(func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != "/v1/paged/metadata/" {
			return false
		}
		page := map[string][]string{"": {"a", "b"}, "b": {"c"}}[r.URL.Query().Get("after")]
		if page == nil {
			return refuse(w, http.StatusNotFound)
		}
		return json.NewEncoder(w).Encode(object{"data": object{"keys": page}}) == nil
	})
	s.run(t, true, moveCommand+" --only paged", "paged/ 3 3 moved", "Not checked: whether a policy of the token hides")
}

// withRule returns a token that may do everything, with more settings for the paths below each prefix.
func (s side) withRule(t *testing.T, name, settings string, prefixes ...string) side {
	const all = `capabilities = ["create", "read", "update", "delete", "list", "sudo"]`
	policy := fmt.Sprintf("path \"*\" {\n%s\n}\n", all)
	for _, prefix := range prefixes {
		policy += fmt.Sprintf("path \"%s*\" {\n%s\n%s\n}\n", prefix, all, settings)
	}
	s.do(t, "PUT", "sys/policies/acl/"+name, object{"policy": policy})
	return s.as(s.do(t, "PUT", "auth/token/create", object{"policies": []string{name}})["client_token"].(string))
}

func TestOpenBaoPoliciesHideNothing(t *testing.T) {
	bao, c := startBao(t), cluster.Start(t, cluster.Options{})
	bao.enable(t, "transit", "transit")
	bao.enable(t, "old", "kv") // It ignores the parameters.
	for i := range 5 {
		bao.do(t, "PUT", fmt.Sprint("transit/keys/k", i), object{"exportable": true})
		bao.do(t, "PUT", fmt.Sprint("old/s", i), object{"a": "b"})
		for _, form := range []string{"s%d", "s%d-a", "s%d/a", "deep/s%d", "deep/er/s%d"} {
			bao.do(t, "PUT", "secret/data/"+fmt.Sprintf(form, i), object{"data": object{"a": "b"}})
		}
	}

	const only = " --only secret --only old --only transit"
	paged := bao.withRule(t, "paged", "pagination_limit = 2", "secret/", "old/", "transit/", "auth/", "sys/")
	paged.run(t, c, true, moveCommand, "secret/ 25 25 moved", "old/ 5 5 moved", "k4 aes256-gcm96 1 moved")
	if out := paged.run(t, c, true, verifyCommand+only, "secret/ 25 25"); strings.Contains(out, "Not checked") {
		t.Error("the policies of the token were not checked")
	}
	bao.do(t, "PUT", "secret/data/z", object{"data": object{"a": "b"}})
	paged.run(t, c, false, verifyCommand+only, "secret/z")

	// This rule matches only the listing, since a required parameter also applies to reads.
	bao.do(t, "PUT", "sys/policies/acl/required", object{"policy": `path "secret/metadata/" {
		capabilities = ["list"], pagination_limit = 1, required_parameters = ["limit"] }`})
	token := bao.do(t, "PUT", "auth/token/create", object{"policies": []string{"paged", "required"}})["client_token"]
	bao.as(token.(string)).run(t, c, true, moveCommand+only, "secret/ 1 1 moved")

	filtered := bao.withRule(t, "filtered", `list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"`, "secret/")
	for _, command := range []string{moveCommand, verifyCommand + only} {
		filtered.run(t, c, false, command, `the path "secret/*" of the token's policy filtered`)
	}
	filtered.run(t, c, true, verifyCommand+" --only transit")

	bao.do(t, "PUT", "sys/auth/approle", object{"type": "approle"})
	for i := range 3 {
		bao.do(t, "PUT", fmt.Sprint("auth/approle/role/r", i), object{"policies": "default"})
		for range i + 1 {
			bao.do(t, "PUT", fmt.Sprintf("auth/approle/role/r%d/secret-id", i), nil)
		}
	}
	paged.run(t, c, false, verifyCommand, "role r0 has 1 secret ID in Vault",
		"role r2 are not migrated, and could not be compared: the token can list only 2")
}
