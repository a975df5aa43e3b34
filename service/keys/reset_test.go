package keys_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/keys"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestShareHoldersAgreeToTheResetOfOneKey(t *testing.T) {
	w, do := servicetest.AliceWorld(t, servicetest.Options{})
	key := do.NewKey(t, &kms.CreateKeyRequest{AliasName: "alias/a"}).KeyID
	arn := servicetest.KeyARN(key)
	do.Encrypt(t, servicetest.ManagedAlias)
	managed := do.Describe(t, servicetest.ManagedAlias).KeyID
	aliasARN := strings.Replace(arn, "key/"+key, "alias/a", 1)
	ofBob := strings.Replace(arn, servicetest.AliceID, servicetest.BobID, 1)
	otherForm := "mrk-" + strings.ReplaceAll(key, "-", "")

	operator := kms.Scope{Account: servicetest.Operator, Region: servicetest.FirstRegion}
	r, err := w.Gate.BackgroundIn(t.Context(), operator)
	servicetest.Want(t, "a request", err, "")
	defer r.Release()
	for name, want := range map[string]kms.Code{
		key: "", arn: "", aliasARN: "", managed: kms.CodeUnsupported,
		"alias/a": kms.CodeNotFound, ofBob: kms.CodeNotFound, otherForm: kms.CodeNotFound,
		"11111111-1111-4111-8111-111111111111": kms.CodeNotFound,
	} {
		terms, err := keys.ResetTerms(r, name)
		servicetest.Want(t, name, err, want)
		if err == nil && !reflect.DeepEqual(terms, ceremony.ResetTerms(arn)) {
			t.Errorf("%s: the terms are %v", name, terms)
		}
	}
}
