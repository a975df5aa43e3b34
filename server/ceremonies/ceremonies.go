// Package ceremonies carries out what key shares authorize, and the init that makes the first shares. The table in
// kinds.go says for each ceremony which shares count and what their holders agree to. Package collect keeps the shares
// until there are enough.
//
// The callers write the audit records. The ceremonies that are a single transaction, such as a rekey, are operations of
// package service, and only their shares are collected here.
package ceremonies

import (
	"context"
	"log/slog"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/backup"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/collect"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/kmserr"
	"github.com/lockstep-kms/lockstep/server/rejoin"
	"github.com/lockstep-kms/lockstep/service"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// Node is one node's part in the ceremonies. Its fields do not change once the API is open.
type Node struct {
	Config    config.Node
	Dir       *storage.Dir
	FSM       *fsm.FSM
	Cluster   *cluster.Node
	Transport *transport.Transport
	Service   *service.Service
	Backups   *backup.Keeper
	Rejoins   *rejoin.Node
	Logger    *slog.Logger

	Sealed          func() bool
	SealConfig      func() (c seal.Config, revision uint64, err error)
	HasNoKeys       func() bool // neither initialized nor restored
	ErrNoSealConfig func() error
	OtherMembers    func(context.Context) []string
	// CallRecipient makes a call that may carry key shares, to an address at which the member may receive them.
	CallRecipient func(ctx context.Context, member, method string, payload []byte) ([]byte, error)

	collector *collect.Collector
}

// confirm returns nil once this node has the current seal configuration.
func (n *Node) confirm(ctx context.Context) error {
	if n.HasNoKeys() {
		return n.ErrNoSealConfig()
	}
	return kmserr.From(n.Cluster.Confirm(ctx))
}
