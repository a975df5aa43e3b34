package kubernetes

import (
	"strings"
	"testing"
	"time"

	"k8s.io/apiserver/pkg/storage/value/encrypt/envelope/kmsv2"
	"k8s.io/kms/pkg/service"

	"github.com/lockstep-kms/lockstep/integration/clients/cluster"
)

func TestPluginOutlivesTheFirstSite(t *testing.T) {
	c := cluster.Start(t, cluster.Options{TLS: true, TwoSites: true})
	m := c.Manual(t, "integrations/kubernetes-secrets.md")
	m.Run(m.Block("user create"))
	config := m.Write("encryption.yaml", m.Block("EncryptionConfiguration", "/run/lockstep-kubernetes", m.Dir))
	const atB = "LOCKSTEP_SITE=b"
	socket := m.Dir + "/kms.sock"
	m.Start([]string{"LOCKSTEP_ADDR=" + strings.Join(c.Nodes, ","), atB, "LOCKSTEP_CACERT=" + c.CAFile},
		"lockstep", "kubernetes", "--socket", socket, "--key", "alias/k8s", "--credentials", "credentials")
	plugin, err := kmsv2.NewGRPCService(t.Context(), "unix://"+socket, "direct", 3*time.Second)
	check(t, err)
	m.Await("the plugin", func() error { _, err := plugin.Status(t.Context()); return err })
	seed, err := plugin.Encrypt(t.Context(), "seed", []byte(secret))
	check(t, err)
	stored, err := startAPIServer(t, config).write()
	check(t, err)

	var slowest time.Duration
	decrypt := func() {
		began := time.Now()
		got, err := plugin.Decrypt(t.Context(), "seed",
			&service.DecryptRequest{Ciphertext: seed.Ciphertext, KeyID: seed.KeyID})
		if slowest = max(slowest, time.Since(began)); err != nil || string(got) != secret {
			t.Fatalf("decrypted %q: %v", got, err)
		}
		if status, err := plugin.Status(t.Context()); err != nil || status.KeyID != seed.KeyID {
			t.Fatalf("Status: %v, %v", status, err)
		}
	}
	restartAPIServer := func() {
		s := startAPIServer(t, config)
		check(t, s.health())
		check(t, s.read(stored, false))
		_, err := s.write()
		check(t, err)
	}
	c.LoseSiteA(t, decrypt, restartAPIServer)
	restartAPIServer()
	t.Log("the slowest decryption took", slowest)

	m.Await("the trail says that the site was cut off", func() error {
		_, err := c.Shell(t, `{ lockstep audit search --event Decrypt --all -o json || true; } | grep -c cutOff`, atB)
		return err
	})
	_, err = c.Shell(t, "lockstep key disable alias/k8s --wait all --wait-timeout 1s", atB)
	if err == nil || !strings.Contains(err.Error(), "site a may serve indefinitely") {
		t.Errorf("a revocation does not name the lost site: %v", err)
	}
}
