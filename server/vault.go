package server

import (
	"fmt"
	"net"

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
	s.vault = l
	if s.node.apiTLS.Load() != nil {
		s.vault = renewableListener{l, &s.node.apiTLS}
	}
	v := vault.New(vault.Config{Service: svc, Node: s.node, Door: d, MaxPlaintext: cfg.Limits.MaxPlaintextBytes})
	s.vaultHTTP = door.Server(v.Handler(), s.logs.Of("api"))
	return nil
}
