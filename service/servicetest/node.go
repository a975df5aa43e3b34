package servicetest

import (
	"context"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	merging "github.com/lockstep-kms/lockstep/service/merge"
)

// gateNode implements gate.Node on top of the in-memory log.
type gateNode struct{ *Node }

var _ gate.Node = gateNode{}

// Propose implements gate.Node.
func (r gateNode) Propose(ctx context.Context, t *fsm.Txn) (fsm.Outcome, error) {
	r.checkIntent(t)
	f := r.countCall(func(c *Counts) { c.Proposals++ })
	if f.BeforePropose != nil {
		f.BeforePropose(t)
	}
	if f.Propose != nil {
		if err := f.Propose(t); err != nil {
			return fsm.Outcome{}, err
		}
	}
	if f.NoLeader {
		if o, met := r.Catalog.View().Txn(t.ID, t.Request); met {
			return o, nil
		}
		return fsm.Outcome{}, kms.Errorf(kms.CodeNoQuorum, "The test's node has no leader.")
	}
	wire, err := fsm.EncodeTxn(t)
	if err != nil {
		return fsm.Outcome{}, err
	}
	sent, err := fsm.DecodeTxn(wire) // Round-trip the transaction as if it were sent to another node.
	if err != nil {
		return fsm.Outcome{}, err
	}
	outcome := r.cluster.Commit(sent)[0]
	if f.AfterPropose != nil {
		if err := f.AfterPropose(t); err != nil {
			return fsm.Outcome{}, err
		}
	}
	return outcome, r.CatchUp(ctx)
}

// Confirm implements gate.Node.
func (r gateNode) Confirm(ctx context.Context) error {
	f := r.countCall(func(c *Counts) { c.Confirmations++ })
	if f.Confirm != nil {
		if err := f.Confirm(); err != nil {
			return err
		}
	}
	if err := r.CatchUp(ctx); !r.Catalog.Sealed() { // Ignore the error on a sealed node, which has no catalog.
		return err
	}
	return nil
}

// Lease implements gate.Node.
func (r gateNode) Lease() error {
	if f := r.countCall(func(c *Counts) { c.Leases++ }); f.Lease != nil {
		return f.Lease()
	}
	return nil
}

// AwaitAll implements gate.Node. It waits until the index has reached the catalog of every node, except for sealed and
// lagging nodes.
func (r gateNode) AwaitAll(ctx context.Context, index uint64) ([]string, error) {
	if f := r.countCall(func(c *Counts) { c.Awaits++ }); f.AwaitAll != nil {
		return f.AwaitAll(ctx, index)
	}
	r.cluster.mu.Lock()
	var others []*Node
	for _, n := range r.cluster.nodes {
		if !n.lagging && n.Catalog != nil && !n.Catalog.Sealed() {
			others = append(others, n)
		}
	}
	r.cluster.mu.Unlock()
	for _, n := range others {
		if err := n.Catalog.WaitOpened(ctx, index); err != nil && ctx.Err() == nil && kms.CodeOf(err) != kms.CodeSealed {
			return nil, err
		}
	}
	return nil, nil
}

// Clock implements gate.Node.
func (r gateNode) Clock() int64 {
	r.cluster.mu.Lock()
	defer r.cluster.mu.Unlock()
	return r.cluster.now
}

// Seen implements gate.Node. Time that a test adds with Advance counts as having really passed.
func (r gateNode) Seen(v *fsm.View) fsm.Clock { return v.Clock() }

// Due implements gate.Node.
func (r gateNode) Due(t int64) bool {
	if f := r.countCall(func(*Counts) {}); f.Due != nil {
		return f.Due(t)
	}
	return t <= r.Clock()
}

// fakeCluster implements gate.Cluster and service.Cluster from the point of view of one test node.
type fakeCluster struct{ *Node }

// Members implements gate.Cluster.
func (m fakeCluster) Members(context.Context) ([]kms.Member, error) {
	f := m.countCall(func(c *Counts) { c.ClusterOps++ })
	alone := f.Isolated != nil && f.Isolated()
	m.cluster.mu.Lock()
	defer m.cluster.mu.Unlock()
	var all []kms.Member
	for i, n := range m.cluster.nodes {
		if alone && n != m.Node {
			all = append(all, kms.Member{ID: n.Name, Name: n.Name, Voter: true})
			continue
		}
		all = append(all, kms.Member{ID: n.Name, Name: n.Name, Voter: true, Leader: i == 0, Sealed: n.Catalog.Sealed(),
			Healthy:      !n.currentFaults().Unhealthy,
			AppliedIndex: n.FSM.View().Index(), Version: "test"})
	}
	return all, nil
}

// AllowMember implements service.Cluster.
func (m fakeCluster) AllowMember(context.Context, string) (uint64, error) {
	m.countCall(func(c *Counts) { c.ClusterOps++ })
	return m.cluster.State().Index(), nil
}

// AdmitCertificateKey implements service.Cluster.
func (m fakeCluster) AdmitCertificateKey(ctx context.Context, name, _ string) (uint64, error) {
	return m.AllowMember(ctx, name)
}

// RemoveMember implements service.Cluster.
func (m fakeCluster) RemoveMember(context.Context, string) (uint64, error) {
	m.countCall(func(c *Counts) { c.ClusterOps++ })
	return m.cluster.State().Index(), nil
}

// SetVote implements service.Cluster.
func (m fakeCluster) SetVote(ctx context.Context, name string, _ bool) (uint64, error) {
	return m.AllowMember(ctx, name)
}

// TransferLeadership implements service.Cluster.
func (m fakeCluster) TransferLeadership(_ context.Context, name string) (string, error) {
	m.countCall(func(c *Counts) { c.ClusterOps++ })
	return name, nil
}

// Level implements service.Cluster.
func (m fakeCluster) Level(context.Context) *kms.LevelAnswer {
	m.countCall(func(c *Counts) { c.ClusterOps++ })
	return &kms.LevelAnswer{Taken: m.cluster.State().Level()}
}

// TakeLevel implements service.Cluster.
func (m fakeCluster) TakeLevel(ctx context.Context) (uint64, error) { return m.AllowMember(ctx, "") }

// HoldLevel implements service.Cluster.
func (m fakeCluster) HoldLevel(ctx context.Context, _ bool) (uint64, error) {
	return m.AllowMember(ctx, "")
}

// SaveSnapshot implements service.Cluster.
func (m fakeCluster) SaveSnapshot(context.Context) (*ceremony.SnapshotAnswer, error) {
	m.countCall(func(c *Counts) { c.ClusterOps++ })
	return &ceremony.SnapshotAnswer{Content: m.FSM.View().WriteSnapshot}, nil
}

// OpenPrevious implements service.Cluster.
func (m fakeCluster) OpenPrevious(ctx context.Context, _ string) (*ceremony.SnapshotAnswer, error) {
	return m.SaveSnapshot(ctx)
}

// AfterMerge implements service.Cluster.
func (fakeCluster) AfterMerge(context.Context, *fsm.View, bool) {}

// NoteMerged implements service.Cluster.
func (fakeCluster) NoteMerged(context.Context, []byte) error { return nil }

// Ancestor implements service.Cluster.
func (fakeCluster) Ancestor() *ceremony.AncestorState { return nil }

// MergedUpTo implements service.Cluster.
func (m fakeCluster) MergedUpTo(uint64) uint64 { return m.currentFaults().MergedUpTo }

// LeftBehindUntil implements gate.Cluster.
func (m fakeCluster) LeftBehindUntil(*fsm.View) int64 { return m.currentFaults().LeftBehindUntil }

// Absent implements gate.Cluster.
func (m fakeCluster) Absent(context.Context, *catalog.View) (members, former map[string]int64) {
	faults := m.currentFaults()
	return faults.AbsentMembers, faults.FormerMembers
}

// Rejoin implements service.Cluster, for a site that has nothing to merge.
func (m fakeCluster) Rejoin(ctx context.Context, q *ceremony.RejoinSiteRequest, _ merging.Func, _ merging.Remind,
	_ gate.Approve) (*ceremony.RejoinSiteAnswer, uint64, error) {
	index, err := m.AllowMember(ctx, "")
	return &ceremony.RejoinSiteAnswer{Site: q.Site, Done: true, Merges: []ceremony.MergeSnapshotAnswer{},
		Joined: []string{"a1"}, Unfinished: []ceremony.Difference{}}, index, err
}

// ReadStaged implements service.Cluster. Without Faults.ReadStaged, the backup is the node's own state.
func (m fakeCluster) ReadStaged(ctx context.Context, q *ceremony.MergeSnapshotRequest,
	read func(*catalog.View) (bool, error)) (uint64, error) {
	if instead := m.currentFaults().ReadStaged; instead != nil {
		return instead(ctx, q, read)
	}
	if _, err := read(m.Catalog.View()); err != nil {
		return 0, err
	}
	return m.AllowMember(ctx, "")
}

// StageSnapshot implements service.Cluster.
func (m fakeCluster) StageSnapshot(ctx context.Context, _ *ceremony.StageSnapshotRequest) (uint64, error) {
	return m.AllowMember(ctx, "")
}

// RestoreSnapshot implements service.Cluster.
func (m fakeCluster) RestoreSnapshot(ctx context.Context, q *ceremony.RestoreSnapshotRequest, approve gate.Approve) (
	*ceremony.RestoreSnapshotAnswer, uint64, error) {
	if instead := m.currentFaults().Restore; instead != nil {
		return instead(ctx, q, approve)
	}
	index, err := m.AllowMember(ctx, "")
	return &ceremony.RestoreSnapshotAnswer{}, index, err
}

// Copies implements service.Cluster. A test node reports no copies unless Faults.Copies is set.
func (m fakeCluster) Copies() ceremony.Copies {
	c := m.currentFaults().Copies
	c.Node = m.Name
	return c
}

// Ask implements gate.Cluster.
func (m fakeCluster) Ask(ctx context.Context, _ time.Duration, question []byte) (answers [][]byte, silent int) {
	f := m.currentFaults()
	if f.BeforeAsk != nil {
		f.BeforeAsk()
	}

	alone := f.Isolated != nil && f.Isolated()
	m.cluster.mu.Lock()
	nodes := append([]*Node(nil), m.cluster.nodes...)
	m.cluster.mu.Unlock()
	for _, n := range nodes {
		if n == m.Node {
			continue
		}
		if alone || n.currentFaults().IgnoreMembers {
			silent++
			continue
		}
		if answer, err := n.Service.Answer(ctx, question); err == nil {
			answers = append(answers, answer)
		} else {
			silent++
		}
	}
	return answers, silent
}

// Seal implements service.Cluster.
func (m fakeCluster) Seal(_ context.Context, cluster bool) (kms.SealAnswer, error) {
	m.countCall(func(c *Counts) { c.ClusterOps++ })
	m.cluster.mu.Lock()
	nodes := append([]*Node(nil), m.cluster.nodes...)
	m.cluster.mu.Unlock()
	var answer kms.SealAnswer
	for _, n := range nodes {
		if cluster || n == m.Node {
			n.Catalog.Seal()
			answer.Sealed = append(answer.Sealed, n.Name)
		}
	}
	return answer, nil
}
