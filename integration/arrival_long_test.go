//go:build long

package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/service/material"
)

// arrivalWorld is a cluster with three voters at site a, a replica at site b, and one key.
type arrivalWorld struct {
	*testcluster.Cluster
	t   *testing.T
	b   *testcluster.Node
	api *client.Client
	key string
}

func newArrivalWorld(t *testing.T) *arrivalWorld {
	c := testcluster.Start(t, testcluster.Options{Nodes: 4, Config: func(i int, c *config.Node) {
		if c.Site = "a"; i == 3 {
			c.Site, c.Replica = "b", true
		}
	}})
	w := &arrivalWorld{Cluster: c, t: t, b: c.Nodes[3], api: c.ClientOf(c.Nodes[:3]...)}
	c.Eventually(20*time.Second, "two sites", func(ctx context.Context) error {
		_, err := w.api.PutSetting(ctx, &kms.PutSettingRequest{Name: kms.SettingAcknowledgeSites, Value: "2"})
		return err
	})
	made, err := w.api.CreateKey(t.Context(), &kms.CreateKeyRequest{})
	check(t, err)
	w.key = made.Key.KeyID
	w.set(kms.SettingAcknowledgeSites, "1")
	return w
}

func (w *arrivalWorld) set(name, value string) {
	w.t.Helper()
	_, err := w.api.PutSetting(w.t.Context(), &kms.PutSettingRequest{Name: name, Value: value})
	check(w.t, err)
}

// rotate rotates the key, checks which version encrypts right afterwards, and returns a ciphertext.
func (w *arrivalWorld) rotate(version uint32) []byte {
	w.t.Helper()
	began := time.Now()
	_, err := w.api.RotateKeyOnDemand(w.t.Context(), &kms.KeyRequest{KeyID: w.key})
	check(w.t, err)
	w.t.Log("the rotation took", time.Since(began))
	ciphertext, err := w.encrypt(w.t.Context(), version)
	check(w.t, err)
	return ciphertext
}

func (w *arrivalWorld) encrypt(ctx context.Context, version uint32) ([]byte, error) {
	a, err := w.api.Encrypt(ctx, &kms.EncryptRequest{KeyID: w.key, Plaintext: []byte("x")})
	if err != nil {
		return nil, err
	}
	if h, _ := material.ParseHeader(a.CiphertextBlob); h.KeyVersion != version {
		return nil, fmt.Errorf("version %d encrypts, want %d", h.KeyVersion, version)
	}
	return a.CiphertextBlob, nil
}

func (w *arrivalWorld) elect() {
	w.Eventually(20*time.Second, "another leader", func(ctx context.Context) error {
		_, err := w.api.TransferLeadership(ctx, &kms.TransferLeadershipRequest{})
		return err
	})
}

// wantMetric waits until the sum of a metric over the nodes of site a has the given value.
func (w *arrivalWorld) wantMetric(name string, want float64) {
	w.t.Helper()
	w.Eventually(20*time.Second, name, func(context.Context) error {
		sum := 0.0
		for _, n := range w.Nodes[:3] {
			m := parseMetrics(w.t, metricsOf(w.t, n))[name].GetMetric()[0]
			sum += m.GetGauge().GetValue() + m.GetCounter().GetValue()
		}
		if sum != want {
			return fmt.Errorf("the sum is %v, want %v", sum, want)
		}
		return nil
	})
}

func TestArrivalThroughCutsAndElections(t *testing.T) {
	w := newArrivalWorld(t)
	w.rotate(2)
	w.Net.Isolate(w.b)
	w.rotate(2)
	w.elect()
	w.rotate(2)
	w.wantMetric("lockstep_key_versions_waiting", 3*2)
	w.Net.Heal()
	w.wantMetric("lockstep_key_versions_waiting", 0)
	w.wantMetric("lockstep_key_versions_without_site_total", 0)

	const awayAfter = 6 * time.Second
	w.set(kms.SettingSiteAwayAfter, awayAfter.String())
	cut := time.Now()
	w.Net.Isolate(w.b)
	w.rotate(4)
	var elected time.Time
	w.Eventually(time.Minute, "the end of the wait", func(ctx context.Context) error {
		if time.Since(elected) > awayAfter/4 {
			w.elect()
			elected = time.Now()
		}
		_, err := w.encrypt(ctx, 5)
		return err
	})
	if waited := time.Since(cut); waited < awayAfter {
		t.Errorf("the version waited only %v", waited)
	}
	w.wantMetric("lockstep_key_versions_without_site_total", 1)
}

func TestArrivalThroughAFailover(t *testing.T) {
	w := newArrivalWorld(t)
	w.set(kms.SettingAcknowledgeSites, "2")
	ciphertexts := [][]byte{w.rotate(2)}
	first, err := w.api.Encrypt(t.Context(), &kms.EncryptRequest{KeyID: "alias/aws/s3", Plaintext: []byte("x")})
	check(t, err)
	w.Net.Isolate(w.b)
	refused := func(n *testcluster.Node) {
		w.Eventually(20*time.Second, "a refusal", func(ctx context.Context) error {
			began := time.Now()
			_, err := n.Client().CreateKey(ctx, &kms.CreateKeyRequest{})
			t.Log(time.Since(began), err)
			if err == nil {
				t.Fatal("one site acknowledged a key")
			} else if kms.CodeOf(err) != kms.CodeUnavailable {
				return err
			}
			return nil
		})
	}
	refused(w.Nodes[0])
	w.set(kms.SettingAcknowledgeSites, "1")
	ciphertexts = append(ciphertexts, first.CiphertextBlob, w.rotate(2))

	q := ceremony.FailoverRequest{Site: "b"}
	for _, share := range w.Shares[:3] {
		q.KeyShares = append(q.KeyShares, kms.SensitiveString(share))
	}
	w.Eventually(time.Minute, "the failover", func(context.Context) error {
		_, err := w.b.Client().FailoverSite(t.Context(), q)
		return err
	})
	w.api = w.ClientOf(w.b)
	for _, ciphertext := range ciphertexts {
		_, err := w.api.Decrypt(t.Context(), &kms.DecryptRequest{CiphertextBlob: ciphertext})
		check(t, err)
	}
	refused(w.b) // Site b never heard that the setting was lowered.
	w.set(kms.SettingAcknowledgeSites, "1")
	_, err = w.api.RotateKeyOnDemand(t.Context(), &kms.KeyRequest{KeyID: w.key})
	check(t, err)
	last, err := w.api.Encrypt(t.Context(), &kms.EncryptRequest{KeyID: w.key, Plaintext: []byte("x")})
	check(t, err)
	if h, _ := material.ParseHeader(last.CiphertextBlob); h.KeyVersion <= 3 {
		t.Errorf("version %d encrypts, want a new one above those that site a has numbered", h.KeyVersion)
	}
}
