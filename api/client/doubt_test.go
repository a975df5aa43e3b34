package client_test

import (
	"net/http"
	"testing"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

// "No quorum" means that nothing was done, so the client must not report it after an attempt that may have been
// applied.
func TestUnknownOutcomeOutlastsLaterRefusals(t *testing.T) {
	for _, others := range []int{0, 2} {
		var addrs []string
		for range others {
			addrs = append(addrs, newNode(t, refuse(kms.CodeNoQuorum)).URL)
		}
		doubter := newNode(t, func(n int, w http.ResponseWriter, q *http.Request) {
			if n == 1 {
				refuse(kms.CodeOutcomeUnknown)(n, w, q)
			} else {
				refuse(kms.CodeNoQuorum)(n, w, q)
			}
		})
		c := connect(t, client.Config{Addrs: append(addrs, doubter.URL)})
		err := c.RemoveMember(t.Context(), &kms.RemoveMemberRequest{Name: "node-1"})
		if kms.CodeOf(err) != kms.CodeOutcomeUnknown {
			t.Errorf("with %d other nodes: %v", others, err)
		}
	}
}

func TestUnknownOutcomeOutlastsThrottling(t *testing.T) {
	c := connect(t, client.Config{Addrs: []string{newNode(t, refuse(kms.CodeOutcomeUnknown)).URL,
		newNode(t, refuse(kms.CodeThrottled)).URL}, Attempts: 2})
	err := c.RemoveMember(t.Context(), &kms.RemoveMemberRequest{Name: "node-1"})
	if kms.CodeOf(err) != kms.CodeOutcomeUnknown {
		t.Error(err)
	}
}

func TestLostResponseOutlastsLaterRefusals(t *testing.T) {
	withHanging(t, client.Config{}, func(t *testing.T, h *hanging) {
		h.faults.Store("a", "header")
		h.faults.Store("b", kms.CodeNoQuorum)
		h.faults.Store("c", kms.CodeNoQuorum)
		if _, err := h.CreateKey(t.Context(), &kms.CreateKeyRequest{}); kms.CodeOf(err) != kms.CodeOutcomeUnknown {
			t.Error(err)
		}
	})
}
