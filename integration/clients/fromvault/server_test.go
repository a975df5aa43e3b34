package fromvault

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
	kv "github.com/hashicorp/vault-plugin-secrets-kv"
	"github.com/hashicorp/vault/api"
	"github.com/hashicorp/vault/sdk/logical"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

// server is a Vault with several mounts. Its KV mounts are Vault's own engine. Policies and roles are fixed answers.
type server struct {
	*transit // the mount transit, whose url is that of the whole server
	client   *api.Client

	mu      sync.Mutex
	mounts  object
	engines map[string]http.Handler
	answers map[string]object
	// before may answer a request in place of the server, and reports whether it did.
	before func(http.ResponseWriter, *http.Request) bool
}

func newServer(t *testing.T) *server {
	s := &server{transit: newTransit(t), engines: map[string]http.Handler{}, answers: map[string]object{},
		mounts: object{"transit/": object{"type": "transit"}, "sys/": object{"type": "system"}}}
	s.engines["transit/"], s.answers["sys/mounts"] = s.transit, s.mounts
	s.answers["sys/auth"] = object{"token/": object{"type": "token"}}
	listener := httptest.NewServer(s)
	t.Cleanup(listener.Close)
	s.url, s.client = listener.URL, newClient(listener.URL, "token")
	return s
}

func newClient(url, token string) *api.Client {
	c := must(api.NewClient(&api.Config{Address: url}))
	c.SetToken(token)
	return c
}

// ours returns a client for the cluster.
func ours(t *testing.T) *api.Client {
	return newClient(cluster.Get(t).Vault[0], cluster.Get(t).VaultToken())
}

func (s *server) intercept(before func(http.ResponseWriter, *http.Request) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.before = before
}

func refuse(w http.ResponseWriter, status int, texts ...string) bool {
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(object{"errors": append([]string{}, texts...)})
	return true
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.before != nil && s.before(w, r) {
		return
	}
	path := strings.TrimPrefix(r.URL.Path, "/v1/")
	for mount, engine := range s.engines {
		if strings.HasPrefix(path, mount) {
			engine.ServeHTTP(w, r)
			return
		}
	}
	data := s.answers[path]
	if r.URL.Query().Get("list") == "true" {
		var names []string
		for known := range s.answers {
			if name, ok := strings.CutPrefix(known, path+"/"); ok && !strings.Contains(name, "/") {
				names = append(names, name)
				data = object{"keys": names}
			}
		}
	}
	if data == nil {
		refuse(w, http.StatusNotFound)
		return
	}
	json.NewEncoder(w).Encode(object{"data": data})
}

func (s *server) mountTransit(t *testing.T, path string) *transit {
	v := newTransit(t)
	s.mounts[path+"/"] = object{"type": "transit"}
	s.engines[path+"/"] = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.URL.Path = "/v1/transit" + strings.TrimPrefix(r.URL.Path, "/v1/"+path)
		v.ServeHTTP(w, r)
	})
	return v
}

func (s *server) mountKV(t *testing.T, path, version string) {
	storage := &logical.InmemStorage{}
	engine := must(kv.Factory(ctx, &logical.BackendConfig{StorageView: storage, BackendUUID: "uuid",
		Logger: hclog.NewNullLogger(), System: logical.TestSystemView(),
		Config: map[string]string{"version": version}}))
	t.Cleanup(func() { engine.Cleanup(ctx) })
	s.mounts[path+"/"] = object{"type": "kv", "options": object{"version": version}}
	s.engines[path+"/"] = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := &logical.Request{Storage: storage, Path: strings.TrimPrefix(r.URL.Path, "/v1/"+path+"/"), Data: object{},
			Operation: map[string]logical.Operation{"GET": logical.ReadOperation, "PUT": logical.UpdateOperation,
				"DELETE": logical.DeleteOperation}[r.Method]}
		body := json.NewDecoder(r.Body)
		body.UseNumber()
		body.Decode(&q.Data)
		if n := r.URL.Query().Get("version"); n != "" {
			q.Data["version"] = n
		}
		if r.URL.Query().Get("list") == "true" {
			q.Operation = logical.ListOperation
		}
		answer, err := engine.HandleRequest(ctx, q)
		switch status, err := logical.RespondErrorCommon(q, answer, err); {
		case err != nil:
			refuse(w, status, err.Error())
		case status != 0:
			refuse(w, status)
		case answer == nil:
			w.WriteHeader(http.StatusNoContent)
		case answer.Data[logical.HTTPStatusCode] != nil:
			w.WriteHeader(answer.Data[logical.HTTPStatusCode].(int))
			w.Write([]byte(answer.Data[logical.HTTPRawBody].(string)))
		default:
			json.NewEncoder(w).Encode(object{"data": answer.Data})
		}
	})
	if version == "2" { // The engine refuses requests until it has looked for data of version 1.
		cluster.Get(t).Manual(t, page).Await("the KV engine", func() error {
			_, err := s.client.Logical().Read(path + "/config")
			return err
		})
	}
}

const page = "integrations/moving.md"
