package server

import (
	"context"
	"crypto/rand"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-kms/lockstep/internal/egress"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/metrics"
	"github.com/lockstep-kms/lockstep/service/keystore"
)

const (
	keyStoreCheckInterval = time.Minute
	keyStoreChecksAtOnce  = 8
)

// openKeyStores returns the client for external key stores, and starts checking the health of the connected ones.
func (s *Server) openKeyStores(issuers egress.Reach) (*keystore.Client, error) {
	n := s.node
	reach, err := keystore.ParseReach(n.cfg.KeyStoreHosts)
	if err != nil {
		return nil, err
	}
	reach.Node = issuers.Node
	reach.Proxy = issuers.Proxy
	client := keystore.New(keystore.Config{Reach: reach, Credentials: n.files.keyStoreCredentials,
		Observe: n.metrics.KeyStoreCall, MaxCalls: max(1, n.cfg.Limits.MaxConcurrent/4)})
	n.metrics.WatchKeyStores(func() (all []metrics.KeyStore) {
		if v := n.catalog.View(); v != nil {
			for store := range v.AllKeyStores() {
				all = append(all, metrics.KeyStore{KeyStore: store, Status: client.Status(store.ID)})
			}
		}
		return all
	})
	s.closeOnShutdown("key stores", func() error { client.Close(); return nil })
	s.runInBackground("checks of key stores", func(ctx context.Context) {
		for tick.Wait(ctx, keyStoreCheckInterval) {
			n.checkKeyStores(ctx, client)
		}
	})
	return client, nil
}

// keyStoreSettings names the TLS files for key stores in messages.
const keyStoreSettings = "key_store_cert_file or key_store_ca_file"

func keyStoreFiles(cfg *config.Node) config.TLSFiles {
	return config.TLSFiles{CAFile: cfg.KeyStoreCAFile, CertFile: cfg.KeyStoreCertFile, KeyFile: cfg.KeyStoreKeyFile}
}

func (f *configFiles) keyStoreCredentials() keystore.Credentials {
	c := f.keyStores.Load()
	return keystore.Credentials{Roots: c.pool, Certificate: c.cert}
}

// renewKeyStores reads the TLS files for key stores again, for the connections that are made from now on.
func (n *node) renewKeyStores(now time.Time) []warning {
	next, err := readCredentials(keyStoreFiles(&n.cfg))
	if err == nil && next.equal(n.files.keyStores.Load()) {
		return nil
	}
	if err == nil {
		err = next.incompleteErr
	}
	if err == nil && next.cert.Leaf != nil {
		err = checkValidity(next.cert.Leaf, now)
	}
	if err != nil {
		return []warning{{text: keyStoreSettings + ": the files have changed but cannot be used", detail: err.Error()}}
	}
	n.files.keyStores.Store(next)
	n.log.Info("the renewed TLS files for key stores were loaded")
	return nil
}

// checkKeyStores feeds the metrics and the log. It never changes a store's state, because other nodes may reach a proxy
// that this one cannot.
func (n *node) checkKeyStores(ctx context.Context, client *keystore.Client) {
	v := n.catalog.View()
	if v == nil {
		return
	}
	var checks errgroup.Group
	checks.SetLimit(keyStoreChecksAtOnce)
	connected := map[string]bool{}
	for store := range v.AllKeyStores() {
		if store.State == kms.StoreConnected && ctx.Err() == nil {
			connected[store.ID] = true
			checks.Go(func() error { n.checkKeyStore(client, store.Scope, store.ID); return nil })
		}
	}
	_ = checks.Wait() // The checks return no errors.
	client.KeepOnly(connected)
	n.metrics.ForgetDeletedKeyStores()
}

func (n *node) checkKeyStore(client *keystore.Client, scope kms.Scope, id string) {
	pin, err := n.catalog.Pin()
	if err != nil {
		return
	}
	defer pin.Unpin()
	store, err := pin.View().OpenKeyStore(scope, id)
	if err != nil {
		return // It was deleted meanwhile.
	}
	defer secret.Wipe(store.Secret)
	err = client.CheckHealth(keystore.Call{Store: store, Operation: "KmsHealthCheck", RequestID: rand.Text()})
	if err != nil {
		n.log.Warn("an external key store failed its health check", "key_store", id, "account", scope.Account,
			"error", err)
	}
}
