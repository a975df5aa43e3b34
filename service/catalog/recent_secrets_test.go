package catalog

import (
	"reflect"
	"strconv"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestRecentSecretsAreApart(t *testing.T) {
	v := &View{snapshot: &snapshot{}}
	s := &kms.Secret{Scope: kms.Scope{Account: "a", Region: "r"}, Name: "kv/x"}
	v.keepSecret(s)
	recent := v.recentSecret(s.Scope, s.Name)
	recent.keepValue(&kms.SecretValue{Version: 1, Ciphertext: []byte{1}})
	if recent.ciphertext(1) == nil || recent.ciphertext(2) != nil {
		t.Error("the kept value is not that of version 1 alone")
	}
	if v.recentSecret(kms.Scope{Account: "b", Region: "r"}, s.Name) != nil ||
		v.Recording().recentSecret(s.Scope, s.Name) != nil {
		t.Error("another account, or a change, reads the kept secret")
	}
	for i := range 10_000 {
		if v.recentSecret(s.Scope, strconv.Itoa(i)) != nil {
			t.Fatal("another name leads to the kept secret")
		}
	}
}

func TestCloneOfASecretSharesNothing(t *testing.T) {
	s := &kms.Secret{Versions: make([]kms.SecretVersion, 1), Gaps: make([]kms.Gap, 1), Metadata: map[string]string{}}
	clone := reflect.ValueOf(*CloneSecret(s))
	for field, value := range reflect.ValueOf(*s).Fields() {
		if k := value.Kind(); (k == reflect.Slice || k == reflect.Map || k == reflect.Pointer) &&
			value.Pointer() == clone.FieldByIndex(field.Index).Pointer() {
			t.Errorf("%s is shared, or not set in this test", field.Name)
		}
	}
}
