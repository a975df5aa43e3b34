package migratecmd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

// emptyCluster returns a client of a node that reports a level and has no keys.
func emptyCluster(t *testing.T, level int) *client.Client {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if strings.HasSuffix(r.URL.Path, "/health") {
			fmt.Fprintf(w, `{"can_serve_crypto":true,"level":{"taken":%d}}`, level)
			return
		}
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

func TestDryRunKnowsWhatEachLevelTakes(t *testing.T) {
	for _, row := range []struct {
		level     int
		key, want string
	}{
		{3, `"type":"ed25519"`, "[alias/a] 2"},
		{2, `"type":"ed25519"`, "[alias/a alias/a-v1] 2"},
		{2, `"type":"aes256-gcm96"`, "[alias/a] 2"},
		{3, `"type":"ed25519","derived":true,"kdf":"hkdf_sha256"`, "[alias/a] 2"},
		{2, `"type":"ed25519","derived":true,"kdf":"hkdf_sha256"`, "upgraded to level 3"},
		{2, `"type":"hmac","key_size":512`, "upgraded to level 3"},
		{2, `"type":"rsa-2048"`, "choose with --rsa-sign a"},
		{1, `"type":"aes256-gcm96"`, "upgraded to level 2"},
	} {
		k := &vaultKey{Name: "a", Latest: 2, Material: vaultVersions{1: {1}, 2: {2}}}
		if err := json.Unmarshal([]byte("{"+row.key+"}"), k); err != nil {
			t.Fatal(err)
		}
		m := &vaultMigration{vaultOptions: vaultOptions{dryRun: true}, cluster: emptyCluster(t, row.level),
			keysFromFiles: map[string]*vaultKey{"a": k}, targetMount: kms.TransitMount}
		o := m.run(t.Context(), "a")
		if got := fmt.Sprint(o.Aliases, o.Moved, " ", o.Error); !strings.Contains(got, row.want) {
			t.Errorf("level %d, %s: %s, want %s", row.level, row.key, got, row.want)
		}
	}
}
