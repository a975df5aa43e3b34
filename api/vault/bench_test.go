package vault

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/rest"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// discard is a sink that drops all records.
type discard struct{}

func (discard) Name() string             { return "discard" }
func (discard) Write(*audit.Batch) error { return nil }
func (discard) Close() error             { return nil }

// batchRequests returns two functions that encrypt the same batch of 100 items, through the REST door and through the
// Vault door. With contexts, each item has its own.
func batchRequests(t testing.TB, contexts bool) (viaREST, viaVault func()) {
	c := newCaller(t).at(servicetest.Options{Sink: discard{}})
	c.transit("keys/k", "").is(200)
	shared := door.New(door.Config{})
	router := shared.Router()
	rest.New(rest.Config{Service: c.node.Service, Door: shared}).Mount(router)
	sender := func(h http.Handler, path, list, context string) func() {
		body := `{"` + list + `":[` + series(100, func(i int) string {
			item := `{"plaintext":"` + encode64(make([]byte, 32)) + `"`
			if contexts {
				item += strings.Replace(context, "#", encode64([]byte{1, 2, byte(i)}), 1)
			}
			return item + "}"
		}) + "]}"
		return func() {
			q, w := httptest.NewRequest("POST", path, strings.NewReader(body)), httptest.NewRecorder()
			q.Header = c.header.Clone()
			q.SetBasicAuth(c.cluster.Root.AccessKeyID, c.cluster.Root.Secret)
			if h.ServeHTTP(w, q); w.Code != 200 {
				t.Fatal(w.Code, w.Body)
			}
		}
	}
	return sender(shared.Handler(door.Routed(router)), "/v1/keys/alias%2Fk/encrypt-batch", "items",
			`,"encryption_context":{"vault:context":"#"}`),
		sender(c.door, "/v1/transit/encrypt/k", "batch_input", `,"context":"#"`)
}

// series joins n items with commas.
func series(n int, item func(i int) string) string {
	items := make([]string, n)
	for i := range items {
		items[i] = item(i)
	}
	return strings.Join(items, ",")
}

func BenchmarkBatchOf100(b *testing.B) {
	for _, name := range []string{"plain", "contexts"} {
		viaREST, viaVault := batchRequests(b, name == "contexts")
		for door, send := range map[string]func(){"rest": viaREST, "vault": viaVault} {
			b.Run(name+"/"+door, func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					send()
				}
			})
		}
	}
}
