package server

import (
	"fmt"
	"net"
	"net/http"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/vault"
	"github.com/lockstep-kms/lockstep/server/config"
)

// openVault starts the listener for Vault clients, if it is configured. The listener shares the API's certificate and
// request limits. l is nil outside tests.
func (s *Server) openVault(cfg config.Node, l net.Listener, d *door.Door, svc vault.Service) (err error) {
	if l == nil {
		if cfg.VaultListen == "" {
			return nil
		}
		if l, err = net.Listen("tcp", cfg.VaultListen); err != nil {
			return fmt.Errorf("vault_listen: %w", err)
		}
	}
	s.closeOnShutdown("Vault listener", func() error { return ignoreClosed(l.Close()) })
	s.vault = s.node.clientListener(l, &s.node.apiTLS)
	v := vault.New(vault.Config{Service: svc, Node: s.node, Door: d, MaxPlaintext: cfg.Limits.MaxPlaintextBytes,
		DefaultPlaintext: cfg.Limits.DefaultPayload()})
	s.vaultHTTP = d.Server(s.node.shedConnections(v.Handler()))
	return nil
}

// shedConnections ends each connection after its response while the node stops or cannot serve. A TCP load balancer
// moves only new connections, and some clients, such as Ceph, do not repeat a request when a kept one breaks.
func (n *node) shedConnections(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if n.stopping.Load() || !n.canServe() {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, q)
	})
}
