package migratecmd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

// emptyCluster returns a client of a node that has no keys.
func emptyCluster(t *testing.T) *client.Client {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprintf(w, `{"error":{"code":%q,"message":"There is no such key."}}`, kms.CodeNotFound)
	}))
	t.Cleanup(node.Close)
	c, err := client.New(client.Config{Addrs: []string{node.URL}, AccessKeyID: "id", SecretAccessKey: "secret"})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestDryRunPlansOneKeyForAllVersions(t *testing.T) {
	for _, key := range []string{
		`"type":"aes256-gcm96"`, `"type":"ed25519"`, `"type":"ed25519","derived":true,"kdf":"hkdf_sha256"`,
	} {
		k := &vaultKey{Name: "a", Latest: 2, Material: vaultVersions{1: {1}, 2: {2}}}
		if err := json.Unmarshal([]byte("{"+key+"}"), k); err != nil {
			t.Fatal(err)
		}
		m := &vaultMigration{vaultOptions: vaultOptions{dryRun: true}, cluster: emptyCluster(t),
			keysFromFiles: map[string]*vaultKey{"a": k}, targetMount: kms.TransitMount}
		o := m.run(t.Context(), "a")
		if fmt.Sprint(o.Aliases) != "[alias/a]" || o.Moved != 2 || o.Error != "" {
			t.Errorf("%s: got %+v, want two versions in alias/a", key, o)
		}
	}
}
