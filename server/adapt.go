package server

import (
	"context"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/kmserr"
)

// gateNode adapts a cluster.Node to the gate.Node interface. It converts the errors of the methods to *kms.Error. Every
// request but Seal needs a lease or a confirmation, so both also check the partition.
type gateNode struct {
	*cluster.Node
	partition *partitionGuard
}

// Propose implements gate.Node.
func (r gateNode) Propose(ctx context.Context, t *fsm.Txn) (fsm.Outcome, error) {
	out, err := r.Node.ProposeRecorded(ctx, t)
	return out, kmserr.From(err)
}

// propose proposes a transaction that does not pass the gate.
func (n *node) propose(ctx context.Context, t *fsm.Txn) (fsm.Outcome, error) {
	out, err := n.cluster.Propose(ctx, t)
	return out, kmserr.From(err)
}

// Confirm implements gate.Node.
func (r gateNode) Confirm(ctx context.Context) error {
	if err := r.Node.Confirm(ctx); err != nil {
		return kmserr.From(err)
	}
	return r.partition.await(ctx)
}

// Lease implements gate.Node.
func (r gateNode) Lease() error {
	if err := r.Node.Lease(); err != nil {
		return kmserr.From(err)
	}
	return r.partition.check()
}

// AwaitAll implements gate.Node.
func (r gateNode) AwaitAll(ctx context.Context, index uint64) ([]string, error) {
	awaiting, err := r.Node.AwaitAll(ctx, index)
	return awaiting, kmserr.From(err)
}
