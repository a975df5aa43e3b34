package console

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestClusterPageNamesFailingCallers(t *testing.T) {
	s := newSite(t).signIn()
	key := s.CreateKey(s.root)
	s.must(kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("a")})
	if has(s.send("/ui/cluster", ""), "--caller") {
		t.Error("a healthy caller is listed")
	}

	s.must(kms.OpDisableKey, &kms.KeyRequest{KeyID: key})
	for _, id := range "123456" {
		call := servicetest.Call(s.root, kms.OpEncrypt, &kms.EncryptRequest{KeyID: key, Plaintext: []byte("a")})
		call.RequestID = string(id)
		_, err := s.Service.Do(t.Context(), call)
		servicetest.Want(t, "Encrypt", err, kms.CodeKeyDisabled)
	}
	if w := s.send("/ui/cluster", ""); !has(w, "fails with key_disabled") || !has(w, "doctor --caller root") {
		t.Error(w.Body)
	}

	before := s.RecordCount()
	w := s.send("/ui/cluster", "", "Sec-Fetch-Dest", "empty")
	if calls := s.RecordCount() - before; !has(w, "fails with key_disabled") || calls > 3 {
		t.Errorf("a refresh makes %d calls, and shows:\n%s", calls, w.Body)
	}
}
