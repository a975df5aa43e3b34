package integration

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"regexp"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/api/rest/resttest"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// The OpenAPI document matches a node that is uninitialized, sealed or serving. The test covers the system routes, and
// the refusal of every operation before the node serves. The service package checks the operations' responses against
// the document.
func TestDocumentIsTrueOfNodes(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1, Uninitialized: true})
	n := c.Nodes[0]
	var document *resttest.Document
	ask := func(method, path, query string, body any, status int) []byte {
		t.Helper()
		var sent []byte
		if body != nil {
			sent, _ = json.Marshal(body)
		}
		q, err := http.NewRequestWithContext(t.Context(), method, n.APIAddr+regexp.MustCompile(`\{\w+\}`).ReplaceAllString(path, "a")+query, bytes.NewReader(sent))
		if err != nil {
			t.Fatal(err)
		}
		answer, err := http.DefaultClient.Do(q)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		got, err := io.ReadAll(answer.Body)
		if err != nil {
			t.Fatal(err)
		}
		if document == nil {
			document = resttest.Parse(t, got)
		}
		op := document.Operation(t, method, path)
		wrong := document.CheckResponse(op, answer.StatusCode, answer.Header, got)
		if status < 300 {
			wrong = append(wrong, document.CheckRequestBody(op, sent)...)
		}
		if len(wrong) > 0 || answer.StatusCode != status {
			t.Errorf("%s %s: %d, want %d, %.300s: %q", method, path, answer.StatusCode, status, got, wrong)
		}
		return got
	}
	everywhere := func(health int) {
		t.Helper()
		ask("GET", "/v1/openapi.json", "", nil, 200)
		ask("GET", "/v1/sys/health", "", nil, health)
		ask("GET", "/v1/sys/seal-status", "", nil, 200)
		ask("DELETE", "/v1/sys/unseal", "", nil, 400)
		ask("POST", "/v1/sys/unseal", "", map[string]string{"share": "none"}, map[bool]int{true: 503, false: 400}[health == 501])
	}
	operations := func(status int) {
		t.Helper()
		for _, rt := range wire.Routes() {
			// These operations need no keys.
			first := rt.Operation == kms.OpStageSnapshot || rt.Operation == kms.OpRestoreSnapshot
			if rt.Operation != nil && !(first && status == 503) {
				ask(rt.Method, rt.Path, "", nil, status)
			}
		}
	}

	everywhere(501)
	operations(503)
	var made client.InitAnswer
	if err := json.Unmarshal(ask("POST", "/v1/sys/init", "", map[string]any{"shares": 5, "threshold": 3}, 200), &made); err != nil {
		t.Fatal(err)
	}
	c.SetCredentials(&made)
	everywhere(503)
	operations(503)
	var attempt wire.UnsealAnswer
	if err := json.Unmarshal(ask("POST", "/v1/sys/unseal", "", wire.UnsealRequest{Share: made.Shares[0]}, 200), &attempt); err != nil {
		t.Fatal(err)
	}
	ask("DELETE", "/v1/sys/unseal", "?attempt="+attempt.AttemptID, nil, 200)
	c.Unseal()
	everywhere(200)
	ask("POST", "/v1/sys/root-access-key", "", wire.RootAccessKeyRequest{KeyShares: made.Shares[:3]}, 200)
	ask("POST", "/v1/sys/failover", "", ceremony.FailoverRequest{Site: "b", KeyShares: made.Shares[:3]}, 404)
	ask("GET", "/metrics", "", nil, 200)
}
