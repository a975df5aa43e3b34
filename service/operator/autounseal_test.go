package operator_test

import (
	"context"
	"encoding/hex"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func withKeyFile(t *testing.T) provider.Provider {
	t.Helper()
	path := filepath.Join(t.TempDir(), "unseal.key")
	if err := provider.WriteFile(path); err != nil {
		t.Fatal(err)
	}
	p, err := provider.New(provider.SchemeFile+path, provider.Node{})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// opensBy uses a provider to unlock the cluster's seal configuration, as a starting node does.
func opensBy(t *testing.T, w *world, p provider.Provider) error {
	t.Helper()
	r, _ := w.State().Get(fsm.KindSealConfig, catalog.SealConfigID)
	c, err := seal.DecodeConfig(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	failed := errors.New("there is no such key")
	for _, wrapper := range c.Wrappers {
		b, err := provider.Open(t.Context(), p, c, wrapper, true)
		if err == nil {
			b.Wipe()
			return nil
		}
		failed = err
	}
	return failed
}

func TestAutoUnseal(t *testing.T) {
	p := withKeyFile(t)
	w := newWorld(t, servicetest.Options{Provider: p})
	share := []kms.SensitiveString{w.KeyShare()}
	keys := func(op *kms.Operation, request any) []ceremony.AutoUnsealKey {
		t.Helper()
		answer, err := w.Do(w.Root, op, request)
		servicetest.Want(t, op.Name, err, "")
		return answer.(*ceremony.AutoUnsealAnswer).Keys
	}
	if got := keys(kms.OpGetAutoUnseal, &kms.Empty{}); len(got) != 0 {
		t.Fatalf("%+v", got)
	}
	_, err := w.Do(w.Alice, kms.OpAddAutoUnseal, &ceremony.AddAutoUnsealRequest{KeyShares: share})
	servicetest.Want(t, "a tenant", err, kms.CodeAccessDenied)
	_, err = w.Do(w.Root, kms.OpAddAutoUnseal, &ceremony.AddAutoUnsealRequest{KeyShares: []kms.SensitiveString{"lockstep1x"}})
	servicetest.Want(t, "no share", err, kms.CodeInvalidShare)

	for range 2 { // The second key replaces the first.
		got := keys(kms.OpAddAutoUnseal, &ceremony.AddAutoUnsealRequest{KeyShares: share})
		if len(got) != 1 || got[0].Void || !strings.HasPrefix(got[0].Name, "file:") {
			t.Fatalf("%+v", got)
		}
	}
	if err := opensBy(t, w, p); err != nil {
		t.Fatal(err)
	}
	if err := opensBy(t, w, withKeyFile(t)); err == nil {
		t.Error("another key file opens the cluster")
	}
	if strings.Contains(string(w.Lines()), string(share[0])) {
		t.Error("a share is on the audit trail")
	}

	_, err = w.Do(w.Root, kms.OpRemoveAutoUnseal, &ceremony.RemoveAutoUnsealRequest{Name: "file:other"})
	servicetest.Want(t, "another name", err, kms.CodeNotFound)
	if got := keys(kms.OpRemoveAutoUnseal, &ceremony.RemoveAutoUnsealRequest{Name: keys(kms.OpGetAutoUnseal, &kms.Empty{})[0].Name}); len(got) != 0 {
		t.Errorf("%+v", got)
	}
	if err := opensBy(t, w, p); err == nil {
		t.Error("a key that was removed opens the cluster")
	}
}

// A rekey that discards the keyring invalidates the auto-unseal keys, and reports that it did.
func TestDiscardEndsAutoUnseal(t *testing.T) {
	p := withKeyFile(t)
	w := newWorld(t, servicetest.Options{Provider: p, ProviderSetting: "file:/key"})
	add := func(shares ...kms.SensitiveString) error {
		_, err := w.Do(w.Root, kms.OpAddAutoUnseal, &ceremony.AddAutoUnsealRequest{KeyShares: shares})
		return err
	}
	servicetest.Want(t, "add", add(w.KeyShare()), "")
	answer, err := w.Do(w.Root, kms.OpRekey, &ceremony.RekeyRequest{Shares: 1, Threshold: 1, KeyShares: []kms.SensitiveString{w.KeyShare()}})
	servicetest.Want(t, "rekey", err, "")
	made := answer.(*ceremony.RekeyAnswer)
	answer, err = w.Do(w.Root, kms.OpRekeyFinish, discardWith(made))
	servicetest.Want(t, "finish", err, "")
	if ended := answer.(*ceremony.RekeyFinishAnswer).AutoUnsealEnded; len(ended) != 1 || !strings.HasPrefix(ended[0], "file:") {
		t.Errorf("%q ended", ended)
	}
	if err := opensBy(t, w, p); err == nil {
		t.Error("the key from before the rekey opens the cluster")
	}
	servicetest.Want(t, "with the old share", add(w.KeyShare()), kms.CodeShareSuperseded)
	servicetest.Want(t, "with the new share", add(made.Shares...), "")
	if err := opensBy(t, w, p); err != nil {
		t.Error(err)
	}
}

// namedProvider is a provider whose key has a fixed name.
type namedProvider struct {
	provider.Provider
	name   string
	before func() error
}

func (k namedProvider) Encrypt(ctx context.Context, cluster string, key []byte) (string, []byte, error) {
	if err := k.before(); err != nil {
		return "", nil, err
	}
	return k.name, append([]byte(cluster), key...), nil
}

func (k namedProvider) Decrypt(_ context.Context, cluster, _ string, ciphertext []byte) (secret.Bytes, error) {
	return secret.Bytes(strings.TrimPrefix(string(ciphertext), cluster)), nil
}

func TestAutoUnsealRefusals(t *testing.T) {
	k := &namedProvider{before: func() error { return nil }}
	w := newWorld(t, servicetest.Options{Provider: k})
	refused := func(n *servicetest.Node, code kms.Code, says string) {
		t.Helper()
		_, err := n.Do(w.Root, kms.OpAddAutoUnseal, &ceremony.AddAutoUnsealRequest{KeyShares: []kms.SensitiveString{w.KeyShare()}})
		if kms.CodeOf(err) != code || !strings.Contains(err.Error(), says) {
			t.Errorf("%v, want %s: %s", err, code, says)
		}
		if r, _ := w.State().Get(fsm.KindSealConfig, catalog.SealConfigID); strings.Contains(hex.EncodeToString([]byte(r.Body)), hex.EncodeToString([]byte("aws-kms:"))) {
			t.Error("a key was added")
		}
	}
	refused(w.Cluster.Node(servicetest.Options{}), kms.CodeValidation, "set auto_unseal")
	k.name = "aws-kms:arn:aws:kms:us-east-1:" + servicetest.AliceID + ":key/" + w.CreateKey(w.Alice)
	refused(w.Node, kms.CodeValidation, "is a key in this cluster")
	k.name, k.before = "aws-kms:k", func() error { return errors.New("nobody\nis there") }
	refused(w.Node, kms.CodeUnavailable, "nobody?is there. Nothing was changed.")
}

// If a rekey replaces the shares during the call to the provider, no key is added to the new configuration.
func TestAutoUnsealDuringARekey(t *testing.T) {
	k := &namedProvider{name: "aws-kms:k"}
	w := newWorld(t, servicetest.Options{Provider: k})
	old := []kms.SensitiveString{w.KeyShare()}
	answer, err := w.Do(w.Root, kms.OpRekey, &ceremony.RekeyRequest{Shares: 1, Threshold: 1, KeyShares: old})
	servicetest.Want(t, "rekey", err, "")
	k.before = func() error {
		_, err := w.Do(w.Root, kms.OpRekeyFinish, &ceremony.KeySharesRequest{KeyShares: answer.(*ceremony.RekeyAnswer).Shares})
		return err
	}
	if _, err := w.Do(w.Root, kms.OpAddAutoUnseal, &ceremony.AddAutoUnsealRequest{KeyShares: old}); kms.CodeOf(err) != kms.CodeConflict {
		t.Errorf("the old shares: %v", err)
	}
	answer, err = w.Do(w.Root, kms.OpGetAutoUnseal, &kms.Empty{})
	servicetest.Want(t, "get", err, "")
	if got := answer.(*ceremony.AutoUnsealAnswer).Keys; len(got) != 0 {
		t.Errorf("%+v", got)
	}
}
