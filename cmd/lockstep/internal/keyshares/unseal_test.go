package keyshares

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

func TestUnsealWaitsForANodeThatHasJustStarted(t *testing.T) {
	t.Parallel()
	var calls atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if calls.Add(1) == 1 {
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprint(w, `{"error":{"code":"unavailable","message":"This node has not heard from the cluster."}}`)
			return
		}
		fmt.Fprint(w, `{"sealed":true,"progress":1}`)
	}))
	defer node.Close()
	c, err := client.New(client.Config{Addrs: []string{node.URL}})
	if err != nil {
		t.Fatal(err)
	}
	answer, err := Submit(t.Context(), c, client.UnsealRequest{}, []kms.SensitiveString{"share"})
	if err != nil || answer.Progress != 1 {
		t.Errorf("%+v, %v", answer, err)
	}
}
