package catalog

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// These records decrypt, so only their own checks keep them out of the catalog.
func TestInconsistentRecordsAreNotDecoded(t *testing.T) {
	key := keyNumber(kms.Scope{Account: "111111111111", Region: "us-east-1"}, 1)
	key.Origin = kms.OriginExternalKeyStore
	c := newCodec()
	for _, tc := range []struct {
		name string
		kind fsm.Kind
		body any
		want string
	}{
		{"short audit key", fsm.KindAuditAnchor, &kms.AuditAnchor{Schema: 1, Seed: make([]byte, 31)}, "32 bytes"},
		{"anchor without a hash", fsm.KindAuditAnchor, &kms.AuditAnchor{Schema: 1, Seed: make([]byte, 32), Seq: 1},
			"32 bytes"},
		{"no external key", fsm.KindKey, key, "or neither"},
		{"truncated revocation", fsm.KindRevocations, &kms.Revocations{Schema: 1, Entries: []byte{1}},
			"middle of an entry"},
		{"kind without a body", fsm.KindStaged, key, "cannot read records"},
	} {
		plain, err := c.enc.Marshal(tc.body)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.decode(tc.kind, plain); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: got %v, want %q", tc.name, err, tc.want)
		}
	}
}

// Writing such an object would destroy the stored value.
func TestObjectIsNotStoredWithoutItsValue(t *testing.T) {
	l := newLab(t)
	defer l.close()
	l.unseal(l.Catalog)
	v := l.view()
	_, err := v.encryptObject(v.IDs().Object("111111111111", "1"), &kms.Object{Schema: 1})
	if err == nil || !strings.Contains(err.Error(), "without its value") {
		t.Errorf("got %v", err)
	}
}
