package ceremonies

import (
	"context"
	"fmt"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/server/collect"
	"github.com/lockstep-kms/lockstep/server/kmserr"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/transport"
)

// methodCollect is the RPC method with which nodes exchange messages about the key shares collected for ceremonies.
const methodCollect = "seal.collect"

// OpenCollector starts the collector, which accepts shares while the node is unsealed, the cluster has no keys, or a
// failover may be needed. It calls ended when it has wiped the shares of a collection.
func (n *Node) OpenCollector(ended func(c ceremony.Collection, why string)) *collect.Collector {
	n.collector = collect.New(collect.Config{
		Node:          n.Config.Name,
		AllowUnlocked: n.Config.AllowUnlockedMemory,
		Open:          func() bool { return !n.Sealed() || n.HasNoKeys() || n.MayNeedFailover() },
		Others:        n.otherCollectors,
		Leader:        func() string { return n.Cluster.Status().LeaderName },
		Call: func(ctx context.Context, node string, payload []byte) ([]byte, error) {
			return n.CallRecipient(ctx, node, methodCollect, payload)
		},
		Keyring: keyring{n},
		Ended:   ended,
	})
	rpc.Handle(n.Transport, methodCollecting, n.Cluster.OnlyMembers, n.serveCollecting)
	serve := func(_ context.Context, _ transport.Peer, payload []byte) ([]byte, error) {
		return n.collector.Serve(payload)
	}
	n.Transport.Handle(methodCollect, n.Cluster.OnlyTrusted, serve)
	return n.collector
}

// keyring implements collect.Keyring.
type keyring struct{ node *Node }

const collectPurpose = "collected shares"

func (k keyring) InUse() bool {
	return !k.node.HasNoKeys() && level.Taken(k.node.FSM.View(), level.SealedCollections)
}

func (k keyring) Seal(aad, plain []byte) ([]byte, error) {
	pin, err := k.node.Service.Catalog.Pin()
	if err != nil {
		return nil, err
	}
	defer pin.Unpin()
	return pin.View().SealToken(collectPurpose, aad, plain)
}

func (k keyring) Open(aad, sealed []byte) ([]byte, error) {
	pin, err := k.node.Service.Catalog.Pin()
	if err != nil {
		return nil, err
	}
	defer pin.Unpin()
	return pin.View().OpenToken(collectPurpose, aad, sealed)
}

func (n *Node) otherCollectors(ctx context.Context) []string {
	if n.MayNeedFailover() {
		return nil
	}
	return n.OtherMembers(ctx)
}

// Collect counts a holder's key shares toward a ceremony.
func (n *Node) Collect(ctx context.Context, who sys.Caller, q *ceremony.CollectRequest) (
	*ceremony.CollectAnswer, error) {
	if len(q.KeyShares) == 0 || len(q.KeyShares) > seal.MaxShares {
		return nil, kms.Errorf(kms.CodeValidation, "Submit 1 to %d key shares.", seal.MaxShares)
	}
	s := &submission{node: n, who: who, q: q}
	if err := s.prepare(ctx); err != nil {
		return nil, kmserr.From(err)
	}
	s.Preview = q.Preview
	answer, err := n.collector.Submit(ctx, &s.Submission)
	if err != nil {
		return nil, err
	}
	answer.Warning = s.warning(answer.Submitted)
	if n.MayNeedFailover() && answer.Ticket == "" {
		answer.Warning = fmt.Sprintf("While there is no leader, all holders must use only the address of %s: --addr %s",
			n.Config.Name, n.Config.APIAddr)
	}
	return answer, nil
}

// redeemTicket returns the key shares for a ceremony with the parameters t. The input is either key shares, which are
// returned unchanged, or a ticket. A ticket is a token that stands in for shares collected earlier, and redeemTicket
// returns those shares. Once the ceremony has succeeded, the caller must call spend, which invalidates the ticket.
// Ceremonies that run as a gate transaction use gate.Request.KeyShares instead.
func (n *Node) redeemTicket(ctx context.Context, given []kms.SensitiveString, t ceremony.Terms) (
	shares []kms.SensitiveString, spend func(), err error) {
	ticket := gate.Ticket(given)
	if ticket == "" {
		return given, func() {}, nil
	}
	shares, _, err = n.collector.Redeem(ctx, ticket, t)
	return shares, func() { n.collector.Spend(ctx, ticket) }, err
}
