package servicetest

import (
	"context"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// replica is a node's place in the cluster.
type gateNode struct{ *Node }

var _ gate.Node = gateNode{}

// Propose implements gate.Replica.
func (r gateNode) Propose(ctx context.Context, t *fsm.Txn) (fsm.Outcome, error) {
	f := r.note(func(c *Counts) { c.Proposals++ })
	if f.BeforePropose != nil {
		f.BeforePropose(t)
	}
	if f.Propose != nil {
		if err := f.Propose(t); err != nil {
			return fsm.Outcome{}, err
		}
	}
	if f.Memory {
		if o, met := r.Catalog.View().Txn(t.ID, t.Request); met {
			return o, nil
		}
		return fsm.Outcome{}, kms.Errorf(kms.CodeNoQuorum, "The test's node has no leader.")
	}
	wire, err := fsm.EncodeTxn(t)
	if err != nil {
		return fsm.Outcome{}, err
	}
	sent, err := fsm.DecodeTxn(wire) // as it arrives at another node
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

// Confirm implements gate.Replica.
func (r gateNode) Confirm(ctx context.Context) error {
	f := r.note(func(c *Counts) { c.Confirmations++ })
	if f.Confirm != nil {
		if err := f.Confirm(); err != nil {
			return err
		}
	}
	if err := r.CatchUp(ctx); !r.Catalog.Sealed() { // a sealed node confirms its records
		return err
	}
	return nil
}

// Lease implements gate.Replica.
func (r gateNode) Lease() error {
	if f := r.note(func(c *Counts) { c.Leases++ }); f.Lease != nil {
		return f.Lease()
	}
	return nil
}

// AwaitAll implements gate.Replica: every node that keeps up and is not sealed has opened the index.
func (r gateNode) AwaitAll(ctx context.Context, index uint64) ([]string, error) {
	if f := r.note(func(c *Counts) { c.Awaits++ }); f.AwaitAll != nil {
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

// Clock implements gate.Replica.
func (r gateNode) Clock() int64 {
	r.cluster.mu.Lock()
	defer r.cluster.mu.Unlock()
	return r.cluster.now
}

// Seen implements gate.Replica. The time that a test moves on has really passed.
func (r gateNode) Seen(v *fsm.View) fsm.Clock { return v.Clock() }

// Due implements gate.Replica.
func (r gateNode) Due(t int64) bool {
	if f := r.note(func(*Counts) {}); f.Due != nil {
		return f.Due(t)
	}
	return t <= r.Clock()
}

// members is the membership as a node sees it.
type members struct{ *Node }

var _ gate.Cluster = members{}

// Members implements gate.Cluster.
func (m members) Members(context.Context) ([]kms.Member, error) {
	f := m.note(func(c *Counts) { c.Acts++ })
	alone := f.Alone != nil && f.Alone()
	m.cluster.mu.Lock()
	defer m.cluster.mu.Unlock()
	var all []kms.Member
	for i, n := range m.cluster.nodes {
		if alone && n != m.Node {
			all = append(all, kms.Member{ID: n.Name, Name: n.Name, Voter: true})
			continue
		}
		all = append(all, kms.Member{ID: n.Name, Name: n.Name, Voter: true, Leader: i == 0, Sealed: n.Catalog.Sealed(), Healthy: !n.broken().Unwell,
			AppliedIndex: n.FSM.View().Index(), Version: "test"})
	}
	return all, nil
}

// AllowMember implements gate.Cluster.
func (m members) AllowMember(context.Context, string) (uint64, error) {
	m.note(func(c *Counts) { c.Acts++ })
	return m.cluster.State().Index(), nil
}

// AllowKey implements gate.Cluster.
func (m members) AllowKey(ctx context.Context, name, _ string) (uint64, error) {
	return m.AllowMember(ctx, name)
}

// RemoveMember implements gate.Cluster.
func (m members) RemoveMember(context.Context, string) (uint64, error) {
	m.note(func(c *Counts) { c.Acts++ })
	return m.cluster.State().Index(), nil
}

// SetVote implements gate.Cluster.
func (m members) SetVote(ctx context.Context, name string, _ bool) (uint64, error) {
	return m.AllowMember(ctx, name)
}

// TransferLeadership implements gate.Cluster.
func (m members) TransferLeadership(_ context.Context, name string) (string, error) {
	m.note(func(c *Counts) { c.Acts++ })
	return name, nil
}

// Level implements gate.Cluster.
func (m members) Level(context.Context) *kms.LevelAnswer {
	m.note(func(c *Counts) { c.Acts++ })
	return &kms.LevelAnswer{Taken: m.cluster.State().Level()}
}

// TakeLevel implements gate.Cluster.
func (m members) TakeLevel(ctx context.Context) (uint64, error) { return m.AllowMember(ctx, "") }

// HoldLevel implements gate.Cluster.
func (m members) HoldLevel(ctx context.Context, _ bool) (uint64, error) {
	return m.AllowMember(ctx, "")
}

// SaveSnapshot implements gate.Cluster.
func (m members) SaveSnapshot() *ceremony.SnapshotAnswer {
	m.note(func(c *Counts) { c.Acts++ })
	return &ceremony.SnapshotAnswer{Content: m.FSM.View().WriteSnapshot}
}

// OpenPrevious implements gate.Cluster.
func (m members) OpenPrevious(string) (*ceremony.SnapshotAnswer, error) { return m.SaveSnapshot(), nil }

// ReadStaged implements gate.Cluster. Without Faults.ReadStaged, the backup is the node's own state.
func (m members) ReadStaged(ctx context.Context, q *ceremony.MergeSnapshotRequest,
	read func(*catalog.View) (bool, error)) (uint64, error) {
	if instead := m.broken().ReadStaged; instead != nil {
		return instead(ctx, q, read)
	}
	if _, err := read(m.Catalog.View()); err != nil {
		return 0, err
	}
	return m.AllowMember(ctx, "")
}

// StageSnapshot implements gate.Cluster.
func (m members) StageSnapshot(ctx context.Context, _ *ceremony.StageSnapshotRequest) (uint64, error) {
	return m.AllowMember(ctx, "")
}

// RestoreSnapshot implements gate.Cluster.
func (m members) RestoreSnapshot(ctx context.Context, _ *ceremony.RestoreSnapshotRequest) (*ceremony.RestoreSnapshotAnswer, uint64, error) {
	index, err := m.AllowMember(ctx, "")
	return &ceremony.RestoreSnapshotAnswer{}, index, err
}

// Copies implements gate.Cluster. A node of a test keeps nothing, unless it is told.
func (m members) Copies() ceremony.Copies {
	c := m.broken().Copies
	c.Node = m.Name
	return c
}

// Ask implements gate.Cluster.
func (m members) Ask(ctx context.Context, question []byte) (answers [][]byte, silent int) {
	f := m.broken()
	alone := f.Alone != nil && f.Alone()
	m.cluster.mu.Lock()
	nodes := append([]*Node(nil), m.cluster.nodes...)
	m.cluster.mu.Unlock()
	for _, n := range nodes {
		if n == m.Node {
			continue
		}
		if alone || n.broken().Deaf {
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

// Seal implements gate.Cluster.
func (m members) Seal(_ context.Context, cluster bool) (kms.SealAnswer, error) {
	m.note(func(c *Counts) { c.Acts++ })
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
