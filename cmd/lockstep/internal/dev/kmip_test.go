package dev

import (
	"crypto/tls"
	"slices"
	"testing"

	"github.com/lockstep-kms/lockstep/server/config"
)

func TestKMIP(t *testing.T) {
	d := &cluster{dir: t.TempDir(), opts: options{nodes: 2, basePort: 9000, kmip: true, accountID: "000000000000",
		regions: []string{"us-east-1"}}}
	for range 2 { // The second start finds the certificate of the first.
		d.nodes = nil
		if err := d.writeConfigs(); err != nil {
			t.Fatal(err)
		}
	}
	cfg, err := config.Load(d.nodes[1].configPath, func(string) (string, bool) { return "", false }, nil)
	if err != nil || cfg.KMIPListen != "127.0.0.1:9301" {
		t.Fatal(cfg.KMIPListen, err)
	}
	if _, err := tls.LoadX509KeyPair(cfg.KMIPTLS.CertFile, cfg.KMIPTLS.KeyFile); err != nil {
		t.Error(err)
	}
	d.secrets.Store(&secrets{})
	if !slices.Contains(d.environment(), [2]string{"LOCKSTEP_KMIP_ADDR", "127.0.0.1:9300,127.0.0.1:9301"}) {
		t.Error(d.environment())
	}
}
