package server

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/server/ceremonies"
	"github.com/lockstep-kms/lockstep/service/operator"
)

// This file wires package ceremonies into the node, and audits the ceremonies whose callers have no identity.

// openCeremonies starts collecting key shares. The service needs the collector, so the parts that are made after the
// service are filled in later, before the API opens.
func (s *Server) openCeremonies() {
	n := s.node
	n.ceremonies = &ceremonies.Node{
		Config:          n.cfg,
		Dir:             n.dir,
		FSM:             n.fsm,
		Cluster:         n.cluster,
		Transport:       n.transport,
		Logger:          n.log,
		Sealed:          n.catalog.Sealed,
		SealConfig:      n.sealConfig,
		HasNoKeys:       n.clusterHasNoKeys,
		ErrNoSealConfig: n.errNoSealConfig,
		OtherMembers:    n.otherMembers,
		CallRecipient:   n.callRecipient,
	}
	n.collector = n.ceremonies.OpenCollector(func(c ceremony.Collection, why string) {
		n.recordEvent(eventCollectionEnded, append(collectionAuditFields(&c), audit.Pair{Key: "reason", Value: why})...)
	})
	s.closeOnShutdown("collected shares", func() error { n.collector.Wipe("the node stopped"); return nil })
}

// eventCollectionEnded is the audit event for a node wiping the shares that it collected.
const eventCollectionEnded = "CollectionEnded"

// Init implements sys.Node. It creates the keys, the operator account and the account's first access key in one
// transaction. The transaction applies only if the seal configuration has not changed in the meantime, so only one of
// two concurrent calls succeeds.
func (n *node) Init(ctx context.Context, who sys.Caller, r *sys.InitRequest) (*sys.InitAnswer, error) {
	rec := n.newCallRecord(ctx, who, eventInit, audit.Int("shares", int64(r.Shares)),
		audit.Int("threshold", int64(r.Threshold)), audit.Bool("again", r.Again))
	m, err := n.ceremonies.Init(ctx, who, r, func() error {
		begin := *rec
		begin.Parameters = append(begin.Parameters, audit.Pair{Key: "phase", Value: "begin"})
		return n.writeRecord(ctx, &begin, nil)
	})
	defer m.Wipe()
	if blocked := n.finishRecord(ctx, rec, err); blocked != nil {
		if err == nil {
			blocked = kms.Errorf(kms.CodeAuditBlocked, "The cluster was initialized, but the audit record could not "+
				"be written, so the key shares and the access key are withheld. Once records can be written, repeat "+
				"the command with --again and the init token to replace them.").WithCause(blocked)
		}
		return nil, blocked
	}
	return m.Answer(), nil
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
	answer, err := n.ceremonies.Collect(ctx, who, q)
	if err == nil {
		rec.Response = collectionAuditFields(&answer.Collection)
	}
	if err := n.finishRecord(ctx, rec, err); err != nil {
		return nil, err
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

// RootAccessKey implements sys.Node. The caller needs no identity, because anyone with a threshold of the shares could
// read every record anyway.
func (n *node) RootAccessKey(ctx context.Context, who sys.Caller, q *sys.RootAccessKeyRequest) (
	*sys.RootAccessKeyAnswer, error) {
	parameters := []audit.Pair{audit.Int("keyShares", int64(len(q.KeyShares)))}
	if q.Account != "" {
		parameters = audit.AppendTexts(parameters, "accountId", kms.PrintableTo(q.Account, 16))
	}
	rec := n.newCallRecord(ctx, who, eventRootAccessKey, parameters...)
	if err := n.audit.Healthy(); err != nil {
		return nil, err
	}
	answer, err := n.ceremonies.RootAccessKey(ctx, q, n.intend(rec))
	if err == nil {
		rec.Response = []audit.Pair{{Key: "accessKeyId", Value: answer.AccessKeyID}}
	}
	if err := n.finishRecord(ctx, rec, err); err != nil {
		return nil, err
	}
	return answer, nil
}

// Failover implements sys.Node. The caller needs no identity: the node may be sealed, or unable to confirm one.
func (n *node) Failover(ctx context.Context, who sys.Caller, q *ceremony.FailoverRequest) (
	*ceremony.FailoverAnswer, error) {
	if err := n.audit.Healthy(); err != nil {
		return nil, err
	}
	rec := n.newCallRecord(ctx, who, eventFailover, audit.Pair{Key: "site", Value: kms.Printable(q.Site)},
		audit.Bool("drill", q.Drill), audit.Int("keyShares", int64(len(q.KeyShares))))
	rec.ReadOnly = q.Drill
	a, err := n.ceremonies.Failover(ctx, q, n.intend(rec))
	if err == nil {
		rec.Response = append(audit.Texts("from", a.From, "completeAt", a.CompleteAt.Format(time.RFC3339)),
			audit.Int("lastIndex", int64(a.LastIndex)), audit.List("voters", a.Voters),
			audit.List("leftBehind", a.LeftBehind))
	}
	if err := n.finishRecord(ctx, rec, err); err != nil {
		return nil, err
	}
	return a, nil
}

// StageFirst implements sys.Node.
func (n *node) StageFirst(ctx context.Context, who sys.Caller, q *ceremony.StageSnapshotRequest) error {
	if err := n.ceremonies.CheckInitToken(who, &sys.InitRequest{InitToken: q.InitToken}); err != nil {
		return n.finishRecord(ctx, n.newCallRecord(ctx, who, eventRestore), err)
	}
	// A new cluster rejects the upload of a backup until its nodes have agreed on a format level, so wait for that.
	_ = n.cluster.SettleLevel(ctx)
	if s := n.cluster.Status(); !s.Member {
		return kms.Errorf(kms.CodeUnavailable, "A restore needs a running cluster, but %s. Remove permanently lost "+
			"machines from 'peers' on every node.", s.Reason)
	}
	_, err := n.StageSnapshot(ctx, q)
	return err
}

// RestoreFirst implements sys.Node.
func (n *node) RestoreFirst(ctx context.Context, who sys.Caller, q *ceremony.RestoreSnapshotRequest) (*ceremony.RestoreSnapshotAnswer, error) {
	rec := n.newCallRecord(ctx, who, eventRestore, audit.Bool("drill", q.Drill))
	rec.ReadOnly = q.Drill
	answer, err := n.restoreFirst(ctx, who, q, n.intend(rec))
	if err == nil {
		rec.Response = operator.RestoreAuditFields(answer)
	}
	if err := n.finishRecord(ctx, rec, err); err != nil {
		return nil, err
	}
	return answer, nil
}

func (n *node) restoreFirst(ctx context.Context, who sys.Caller, q *ceremony.RestoreSnapshotRequest,
	begin func() error) (*ceremony.RestoreSnapshotAnswer, error) {
	if err := n.audit.Healthy(); err != nil {
		return nil, err
	}
	if err := n.ceremonies.CheckInitToken(who, &sys.InitRequest{InitToken: q.InitToken}); err != nil {
		return nil, err
	}
	if err := begin(); err != nil {
		return nil, err
	}
	n.cluster.SettleSites(ctx)
	answer, _, err := n.ceremonies.RestoreSnapshot(ctx, q, nil)
	return answer, err
}

// controls implements service.Cluster. The ceremonies' restore and merge take the place of the Keeper's.
type controls struct {
	*node
	*ceremonies.Node
}
