package operator_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// device is a provider that is named after its node, and whose key can be exchanged, as a TPM is.
type device struct {
	provider.Provider
	name, keyName string
	err           error
}

func (d *device) Encrypt(ctx context.Context, cluster string, key []byte) (_ string, ciphertext []byte, err error) {
	d.keyName, ciphertext, err = d.Provider.Encrypt(ctx, cluster, key)
	return d.name, ciphertext, errors.Join(d.err, err)
}

func (d *device) Decrypt(ctx context.Context, cluster, name string, ciphertext []byte) (secret.Bytes, error) {
	if name != d.name {
		return nil, provider.ErrOtherKey
	}
	return d.Provider.Decrypt(ctx, cluster, d.keyName, ciphertext)
}

func TestRekeyKeepsAutoUnseal(t *testing.T) {
	const first, second = "tpm:first", "tpm:second"
	for name, tc := range map[string]struct {
		sharesOnly    bool
		before        func(*testing.T, *servicetest.Node, *device) // changes the second node
		ended, unused []string
	}{
		"each node has its key": {},
		"shares only":           {sharesOnly: true},
		"a provider fails": {ended: []string{second},
			before: func(_ *testing.T, _ *servicetest.Node, d *device) { d.err = errors.New("unplugged") }},
		"another key has the name": {ended: []string{second},
			before: func(t *testing.T, _ *servicetest.Node, d *device) { d.Provider = withKeyFile(t) }},
		"a key was never added": {ended: []string{second},
			before: func(_ *testing.T, _ *servicetest.Node, d *device) { d.name = "tpm:new" }},
		"a node is sealed": {ended: []string{second},
			before: func(_ *testing.T, n *servicetest.Node, _ *device) { n.Catalog.Seal() }},
		"no node has a key": {unused: []string{second}, before: func(_ *testing.T, _ *servicetest.Node, d *device) {
			d.name = first // Both nodes then succeed with one key.
		}},
	} {
		t.Run(name, func(t *testing.T) {
			key := withKeyFile(t)
			own, other := &device{Provider: key, name: first}, &device{Provider: key, name: second}
			w := newWorld(t, servicetest.Options{Provider: own, ProviderSetting: "tpm:/dev/tpm"})
			member := w.Cluster.Node(servicetest.Options{Provider: other, ProviderSetting: "tpm:/dev/tpm"})
			add := &ceremony.AddAutoUnsealRequest{KeyShares: []kms.SensitiveString{w.KeyShare()}}
			w.Must(t, w.Root, kms.OpAddAutoUnseal, add)
			_, err := member.Do(w.Root, kms.OpAddAutoUnseal, add)
			servicetest.Want(t, "add", err, "")
			added := dateOf(t, w, first)
			w.Advance(time.Minute)
			made := (&rekeying{world: w}).begin(t, tc.sharesOnly)
			if tc.before != nil {
				tc.before(t, member, other)
			}

			answer, err := w.Do(w.Root, kms.OpRekeyFinish, finishWith(made.Shares...))
			servicetest.Want(t, "finish", err, "")
			got := answer.(*ceremony.RekeyFinishAnswer)
			if !slices.Equal(got.AutoUnsealEnded, tc.ended) || !slices.Equal(got.AutoUnsealUnused, tc.unused) ||
				len(got.AutoUnsealFailures) != len(tc.ended) {
				t.Errorf("got %+v, want %q ended with a reason, and %q unused", got, tc.ended, tc.unused)
			}
			if err := opensBy(t, w, own); err != nil {
				t.Errorf("the first node's key does not unseal: %v", err)
			}
			if got := dateOf(t, w, first); got != added {
				t.Errorf("the key was added at %v, but is now dated %v", added, got)
			}
			if err := opensBy(t, w, other); (err == nil) != (tc.ended == nil) {
				t.Errorf("the second node's key: got %v, want it to unseal unless it ended", err)
			}
		})
	}
}

// dateOf returns when an auto-unseal key was added.
func dateOf(t *testing.T, w *world, name string) int64 {
	t.Helper()
	c, err := w.Catalog.View().SealConfig()
	i := slices.IndexFunc(c.Wrappers, func(wrapper seal.Wrapper) bool { return wrapper.Name == name })
	if err != nil || i < 0 || c.Wrappers[i].Made == 0 {
		t.Fatalf("got %v, %+v, want the key %s with a date", err, c.Wrappers, name)
	}
	return c.Wrappers[i].Made
}
