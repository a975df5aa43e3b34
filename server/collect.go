package server

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/server/collect"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/transport"
)

// methodCollect is the RPC method with which nodes exchange messages about the key shares collected for ceremonies.
const methodCollect = "seal.collect"

// eventCollectionEnded is the audit event for a node wiping the shares that it collected.
const eventCollectionEnded = "CollectionEnded"

// openCollector creates the collector, which holds the key shares submitted for ceremonies. The collector accepts
// shares while the node is unsealed, the cluster has no keys, or a failover may be needed.
func (s *Server) openCollector() {
	n := s.node
	n.collector = collect.New(collect.Config{
		Node:          n.cfg.Name,
		AllowUnlocked: n.cfg.AllowUnlockedMemory,
		Open:          func() bool { return !n.catalog.Sealed() || n.clusterHasNoKeys() || n.mayNeedFailover() },
		Others:        n.otherCollectors,
		Leader:        func() string { return n.cluster.Status().LeaderName },
		Call: func(ctx context.Context, node string, payload []byte) ([]byte, error) {
			return n.transport.CallPeer(ctx, node, methodCollect, payload, n.cluster.Trusted)
		},
		Ended: func(c ceremony.Collection, why string) {
			n.recordEvent(eventCollectionEnded,
				append(collectionAuditFields(&c), audit.Pair{Key: "reason", Value: why})...)
		},
	})
	s.closeOnShutdown("collected shares", func() error { n.collector.Wipe("the node stopped"); return nil })
	rpc.Handle(n.transport, methodCollecting, n.serveCollecting)
	n.transport.Handle(methodCollect, func(_ context.Context, p transport.Peer, payload []byte) ([]byte, error) {
		if err := n.cluster.Trusted(p); err != nil {
			return nil, err
		}
		return n.collector.Serve(payload)
	})
}

// collectsAlone reports whether this node must collect key shares without calling other nodes. Nodes of release 2 do
// not understand such calls, so the node collects alone until the cluster takes the level that adds share collection. A
// cluster without keys has no level yet, so the restriction does not apply to it.
func (n *node) collectsAlone() bool {
	return !n.clusterHasNoKeys() && !level.Taken(n.fsm.View(), level.CollectedShares)
}

func (n *node) otherCollectors(ctx context.Context) []string {
	if n.collectsAlone() || n.mayNeedFailover() {
		return nil
	}
	return n.otherMembers(ctx)
}

// clusterHasNoKeys reports whether the cluster has no keys yet, because it has been neither initialized nor restored.
func (n *node) clusterHasNoKeys() bool {
	_, revision, _ := n.sealConfig()
	return !n.initialized(revision)
}

func collectionAuditFields(c *ceremony.Collection) []audit.Pair {
	numbers := make([]string, len(c.Submitted))
	for i, number := range c.Submitted {
		numbers[i] = strconv.Itoa(number)
	}
	all := append(audit.Texts("ceremony", string(c.Ceremony), "collection", c.Label),
		audit.Int("threshold", int64(c.Threshold)), audit.Int("progress", int64(c.Progress)))
	all = audit.AppendList(all, "submitted", numbers)
	return audit.AppendList(all, "terms", ceremony.Terms{List: c.Terms}.Lines())
}

// Collect implements sys.Collector.
func (n *node) Collect(ctx context.Context, who sys.Caller, q *ceremony.CollectRequest) (
	*ceremony.CollectAnswer, error) {
	if err := n.audit.Healthy(); err != nil {
		return nil, err
	}
	rec := n.newCallRecord(ctx, who, eventCollect,
		audit.Pair{Key: "ceremony", Value: kms.Printable(string(q.Ceremony))},
		audit.Int("keyShares", int64(len(q.KeyShares))), audit.Bool("preview", q.Preview))
	rec.ReadOnly = q.Preview
	answer, err := n.collect(ctx, who, q)
	if err == nil {
		rec.Response = collectionAuditFields(&answer.Collection)
	}
	if err := n.finishRecord(ctx, rec, err); err != nil {
		return nil, err
	}
	return answer, nil
}

func (n *node) collect(ctx context.Context, who sys.Caller, q *ceremony.CollectRequest) (
	*ceremony.CollectAnswer, error) {
	if len(q.KeyShares) == 0 || len(q.KeyShares) > seal.MaxShares {
		return nil, kms.Errorf(kms.CodeValidation, "Submit 1 to %d key shares.", seal.MaxShares)
	}
	p, err := n.prepareSubmission(ctx, who, q)
	if err != nil {
		return nil, kmsError(err)
	}
	p.Preview = q.Preview
	answer, err := n.collector.Submit(ctx, &p.Submission)
	if err != nil {
		return nil, err
	}
	answer.Warning = p.warning(answer.Submitted)
	if n.mayNeedFailover() && answer.Ticket == "" {
		answer.Warning = fmt.Sprintf("Without a leader all holders must use only the address of %s: --addr %s",
			n.cfg.Name, n.cfg.APIAddr)
	} else if n.collectsAlone() && answer.Ticket == "" {
		answer.Warning = strings.TrimSpace(fmt.Sprintf("Until level %d all holders must use only the address of %s. %s",
			level.CollectedShares.Level, n.cfg.Name, answer.Warning))
	}
	return answer, nil
}

// CancelCollect implements sys.Collector.
func (n *node) CancelCollect(ctx context.Context, who sys.Caller, id string) (*ceremony.Collection, error) {
	if err := n.audit.Healthy(); err != nil {
		return nil, err
	}
	rec := n.newCallRecord(ctx, who, eventCancelCollect)
	c, err := n.collector.Cancel(ctx, strings.TrimSpace(id))
	if err == nil {
		rec.Response = collectionAuditFields(c)
	}
	if err := n.finishRecord(ctx, rec, err); err != nil {
		return nil, err
	}
	return c, nil
}

// redeemTicket returns the key shares for a ceremony with the parameters t. The input is either key shares, which are
// returned unchanged, or a ticket. A ticket is a token that stands in for shares collected earlier, and redeemTicket
// returns those shares. Once the ceremony has succeeded, the caller must call spend, which invalidates the ticket.
// Ceremonies that run as a gate transaction use gate.Request.KeyShares instead.
func (n *node) redeemTicket(ctx context.Context, given []kms.SensitiveString, t ceremony.Terms) (
	shares []kms.SensitiveString, spend func(), err error) {
	ticket := gate.Ticket(given)
	if ticket == "" {
		return given, func() {}, nil
	}
	shares, _, err = n.collector.Redeem(ctx, ticket, t)
	return shares, func() { n.collector.Spend(ctx, ticket) }, err
}
