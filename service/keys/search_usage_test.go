package keys_test

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func searchUsage(t *testing.T, n *st.Node, who st.Credentials, marker string) *kms.SearchKeysAnswer {
	t.Helper()
	answer, err := n.Do(who, kms.OpSearchKeys, &kms.SearchKeysRequest{Usage: true, Limit: 2, Marker: marker})
	if err != nil {
		t.Fatal(err)
	}
	return answer.(*kms.SearchKeysAnswer)
}

func TestSearchUsageAsksAllNodes(t *testing.T) {
	p := st.NewPair(t)
	local, stored, remote := p.CreateKey(p.Alice), p.CreateKey(p.Alice), p.CreateKey(p.Alice)
	p.CreateKey(p.Alice)
	p.Encrypt(t, p.Alice, local, st.Message, nil)
	p.On(t, kms.OpEncrypt, &kms.EncryptRequest{KeyID: stored, Plaintext: []byte("p")})
	st.Want(t, "storing", p.Second.WriteUsage(t.Context()), "")
	p.On(t, kms.OpEncrypt, &kms.EncryptRequest{KeyID: remote, Plaintext: []byte("p")})
	for silent := range 2 {
		used := map[string]bool{local: true, stored: true, remote: silent == 0}
		first := searchUsage(t, p.Node, p.Alice, "")
		keys := append(first.Keys, searchUsage(t, p.Node, p.Alice, first.NextMarker).Keys...)
		if len(keys) != 4 || first.SilentNodes != silent {
			t.Errorf("%d keys and %d silent nodes, want 4 and %d", len(keys), first.SilentNodes, silent)
		}
		for _, k := range keys {
			if k.LastUsedAt.IsZero() == used[k.KeyID] || !k.TrackedSince.Equal(k.CreatedAt) || k.ProtectsSecrets {
				t.Errorf("with %d silent nodes: %+v", silent, k)
			}
		}
		p.Second.Catalog.Seal()
	}
}

func TestSearchUsageIsTrackedSinceARestore(t *testing.T) {
	w := newWorld(t, st.Options{})
	w.CreateKey(w.Alice)
	var saved bytes.Buffer
	st.Want(t, "saving", w.State().WriteSnapshot(&saved), "")
	w.Advance(48 * time.Hour)
	st.Restore(t, w.Cluster, saved.Bytes())
	st.Want(t, "restoring", w.Catalog.WaitOpened(t.Context(), math.MaxInt64), kms.CodeSealed)
	w.Node.Unseal()
	if k := searchUsage(t, w.Node, w.Alice, "").Keys[0]; k.TrackedSince.Sub(k.CreatedAt) < 47*time.Hour {
		t.Errorf("%+v", k)
	}
}
