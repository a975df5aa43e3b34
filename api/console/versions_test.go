package console

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/keys"
)

func TestKeyPageShowsCurrentAndRetiredVersions(t *testing.T) {
	s := newSite(t).signIn()
	key := s.must(kms.OpCreateKey, &kms.CreateKeyRequest{}).(*kms.KeyAnswer).Key
	page := keyPage(key.ARN)
	if has(s.send(page, ""), "Retired versions") {
		t.Error("a new key has retired versions")
	}

	s.send(page, "do=rotate")
	s.must(kms.OpDisableKey, &keys.MinVersionsRequest{KeyID: key.KeyID, MinDecryptionVersion: new(2)})
	w := s.send(page, "")
	for _, want := range []string{"Version 2 is now current", "Rotated to version 2", "Current version</dt><dd>2<",
		"All before version 2"} {
		if !has(w, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestKeyPageWarnsOfASigningKeyThatTheVaultAPIRotated(t *testing.T) {
	s := newSite(t).signIn()
	r := &kms.CreateKeyRequest{KeySpec: kms.ECCNISTP256, KeyUsage: kms.SignVerify}
	key := s.must(kms.OpCreateKey, r).(*kms.KeyAnswer).Key
	const warning = "use only version 1"
	if has(s.send(keyPage(key.ARN), ""), warning) {
		t.Errorf("a key with one version says %q", warning)
	}

	s.must(kms.OpRotateKeyOnDemand, &keys.TransitRotateRequest{KeyID: key.KeyID})
	if !has(s.send(keyPage(key.ARN), ""), warning) {
		t.Errorf("the page lacks %q", warning)
	}
}
