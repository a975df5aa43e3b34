package integration

import (
	"net/http"
	"strings"

	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// level3 adds the data that only a cluster of level 3 stores, as far as a single node can make it.
func (w *world) level3(proxy keyStoreProxy) {
	w.do("operator", "PUT /v1/sys/sites/"+worldSite+"/bound", `{"bound":"2h"}`)
	w.do("operator", "PUT /v1/sys/settings/site_away_after", `{"value":"2h"}`)
	w.ask("operator", "GET /v1/sys/settings/site_away_after", "")
	w.do("operator", "PUT /v1/sys/auth-mounts/of-"+w.account, `{"account_id":%s,"default_role":"pod"}`, w.account)
	w.ask("operator", "GET /v1/sys/auth-mounts", "")
	provider := "oidc-providers/" + strings.TrimPrefix(w.issuer.URL(), "https://")
	w.do("root", "PUT /v1/"+provider, `{"client_secret":"of the console","scope":"email"}`)

	w.do("root", "POST /v1/mounts", `{"path":"files","type":"kv","max_versions":3}`)
	w.do("root", "POST /v1/secrets/files%2Flarge/value", `{"value":%s}`,
		[]byte(`{"is":"`+strings.Repeat("large", 30_000)+`"}`))
	w.do("root", "POST /v1/secrets/files%2Fmoved/import",
		`{"versions":[{"version":7,"value":%s,"created_at":"2020-01-02T03:04:05Z"}]}`, []byte(`{"is":"moved"}`))

	w.vaultClients()
	w.keyStore(proxy)
	w.askAnew("keys", "aliases", "secrets", "mounts", "mounts/files", provider, "custom-key-stores",
		"secrets/files%2Flarge/value", "secrets/files%2Fmoved", "secrets/files%2Fmoved/value")
}

// vaultClients creates a signing key with several versions in a transit mount, and children of sessions.
func (w *world) vaultClients() {
	w.do("root", "POST /v1/mounts", `{"path":"signing","type":"transit"}`)
	h := http.Request{Header: http.Header{"Authorization": {w.Callers["root"].Authorization}}}
	id, secret, _ := h.BasicAuth()
	// The scheme is in lower case, so that withoutSessions does not take this access key for a session.
	const root = "root at the Vault door"
	w.Callers[root] = caller{Authorization: "bearer " + id + "." + secret, Vault: true}
	w.do(root, "POST /v1/signing/keys/release", `{"type":"ed25519"}`)
	for range 2 {
		made := w.do(root, "POST /v1/signing/sign/release", `{"input":"eA=="}`).at("data.signature")
		w.ask(root, "POST /v1/signing/verify/release", `{"input":"eA==","signature":%s}`, made)
		w.do(root, "POST /v1/signing/keys/release/rotate", "")
	}

	for _, child := range []string{"a child", "a revoked child"} {
		session := w.do("ann", "POST /v1/assume-role", `{"role_arn":%s,"role_session_name":"ann"}`, w.arn("role/clerk"))
		w.Callers["a parent"] = caller{Authorization: "Bearer " + session.at("session_token"), Vault: true}
		w.Callers[child] = bearer(w.do("a parent", "POST /v1/auth/token/create", `{}`).at("auth.client_token"))
	}
	w.do("a parent", "POST /v1/auth/token/revoke-self", "") // This is the parent of the last child.
	w.ask("a child", "GET /v1/caller-identity", "")
	w.ask("a revoked child", "GET /v1/caller-identity", "")
}

// keyStore creates an external key store with a key. It disconnects the store, because the proxy ends with the test.
func (w *world) keyStore(proxy keyStoreProxy) {
	q := servicetest.CreateStoreRequest("hsm-" + w.account)
	q.XksProxyUriEndpoint = proxy.URL
	id := w.do("root", "POST /v1/custom-key-stores", "%s", any(q)).at("custom_key_store_id")
	store := "POST /v1/custom-key-stores/" + id
	w.do("root", store+"/connect-custom-key-store", "")
	key := w.key(`{"origin":"EXTERNAL_KEY_STORE","custom_key_store_id":%s,"xks_key_id":"outside"}`, id)
	w.do("root", store+"/disconnect-custom-key-store", "")
	w.ask("root", "GET /v1/keys/"+key, "")
	w.askRefusedEncrypt(key)
}
