package iam_test

import (
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// A caller with a threshold of the current shares gets a root access key, and the root's previous access keys stop
// working.
func TestNewRootAccessKey(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	second, err := w.Do(w.Root, kms.OpCreateAccessKey, &kms.IdentityRequest{})
	servicetest.Want(t, "a second access key", err, "")
	lost := []servicetest.Credentials{w.Root, {AccessKeyID: second.(*kms.AccessKeyAnswer).AccessKey.AccessKeyID, Secret: string(second.(*kms.AccessKeyAnswer).SecretAccessKey)}}

	begin := func() error { return nil }
	tooEarly := func() error { t.Error("an intent was written before the shares were proved"); return nil }
	for what, shares := range map[string][]string{"none": nil, "no share": {"lockstep1x"}, "a secret": {w.Root.Secret}} {
		if _, _, err := w.NewRootAccessKey(t.Context(), servicetest.Operator, shares, tooEarly); err == nil {
			t.Fatalf("%s: a root access key was made", what)
		}
	}
	_, err = w.Do(w.Root, kms.OpListAccounts, &kms.ListRequest{})
	servicetest.Want(t, "after refusals the old key", err, "")

	id, secret, err := w.NewRootAccessKey(t.Context(), servicetest.Operator, []string{string(w.KeyShare())}, begin)
	servicetest.Want(t, "with the share", err, "")
	found := servicetest.Credentials{AccessKeyID: id, Secret: string(secret)}
	_, err = w.Do(found, kms.OpListAccounts, &kms.ListRequest{})
	servicetest.Want(t, "the new key", err, "")
	for _, old := range lost {
		_, err := w.Do(old, kms.OpListAccounts, &kms.ListRequest{})
		servicetest.Want(t, "an old key", err, kms.CodeUnauthenticated)
	}
	keys, err := w.Do(found, kms.OpListAccessKeys, &kms.IdentityRequest{})
	servicetest.Want(t, "list", err, "")
	if all := keys.(*kms.ListAccessKeysAnswer).AccessKeys; len(all) != 1 || all[0].AccessKeyID != id {
		t.Errorf("%+v", all)
	}
	_, err = w.Do(w.Alice, kms.OpListAccessKeys, &kms.IdentityRequest{})
	servicetest.Want(t, "the keys of another account", err, "")
	if strings.Contains(string(w.Lines()), string(secret)) {
		t.Error("the secret is on the audit trail")
	}

	// It works again when the root has only the new key, but not on a sealed node.
	_, _, err = w.NewRootAccessKey(t.Context(), servicetest.Operator, []string{string(w.KeyShare())}, begin)
	servicetest.Want(t, "again", err, "")
	w.Catalog.Seal()
	_, _, err = w.NewRootAccessKey(t.Context(), servicetest.Operator, []string{string(w.KeyShare())}, begin)
	servicetest.Want(t, "sealed", err, kms.CodeSealed)
}
