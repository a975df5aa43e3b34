package integration

import (
	"context"
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/service/keystore/keystoretest"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// keyStoreProxy is the proxy of an external key store, on a loopback port.
type keyStoreProxy struct {
	*httptest.Server
	caFile string
}

func startKeyStoreProxy(t *testing.T) keyStoreProxy {
	p := keyStoreProxy{httptest.NewTLSServer(&keystoretest.Proxy{}), filepath.Join(t.TempDir(), "ca.pem")}
	t.Cleanup(p.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.Certificate().Raw})
	if err := os.WriteFile(p.caFile, ca, 0o600); err != nil {
		t.Fatal(err)
	}
	return p
}

func (p keyStoreProxy) allow(c *config.Node) {
	c.KeyStoreHosts, c.KeyStoreCAFile = []string{p.Listener.Addr().String()}, p.caFile
}

// connect gives the cluster a connected key store. It retries, because a busy machine may miss a call's time limit.
func (p keyStoreProxy) connect(t *testing.T, c *testcluster.Cluster) {
	t.Helper()
	q := servicetest.CreateStoreRequest("hsm")
	q.XksProxyUriEndpoint = p.URL
	var store kms.CustomKeyStoreRequest
	c.Eventually(time.Minute, "the store is created", func(ctx context.Context) error {
		a, err := c.Client().CreateCustomKeyStore(ctx, q)
		if err == nil {
			store = kms.CustomKeyStoreRequest(*a)
		}
		return err
	})
	c.Eventually(time.Minute, "the store is connected", func(ctx context.Context) error {
		check(t, c.Client().ConnectCustomKeyStore(ctx, &store))
		a, err := c.Client().DescribeCustomKeyStores(ctx, &kms.DescribeCustomKeyStoresRequest{})
		if err == nil && a.CustomKeyStores[0].ConnectionState != kms.StoreConnected {
			check(t, c.Client().DisconnectCustomKeyStore(ctx, &store))
			return notYet("%+v", a)
		}
		return err
	})
}
