package servicetest

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/fsm"
)

// Commit appends the transactions to the log as one command, as the leader does. Lagging nodes apply the command later.
// The others serve it when Commit returns, so that no test depends on when a catalog's goroutine runs.
func (c *Cluster) Commit(txns ...*fsm.Txn) []fsm.Outcome {
	c.t.Helper()
	outcomes := c.commit(txns)
	c.mu.Lock()
	nodes := c.nodes
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, n := range nodes {
		if err := n.Catalog.WaitOpened(ctx, n.FSM.View().Index()); errors.Is(err, context.DeadlineExceeded) {
			c.t.Errorf("the catalog of %s does not follow the log", n.Name)
		}
	}
	return outcomes
}

func (c *Cluster) commit(txns []*fsm.Txn) []fsm.Outcome {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make([]fsm.Txn, len(txns))
	for i, t := range txns {
		all[i] = *t
	}
	c.now++
	data, err := fsm.EncodeBatch(c.now, all)
	if err != nil {
		c.t.Fatal(err)
	}
	outcomes, ok := c.append(data).([]fsm.Outcome)
	if !ok {
		c.t.Fatal(c.state.Err())
	}
	return outcomes
}

// DropTombstones drops the tombstones that are old enough.
func (c *Cluster) DropTombstones() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now++
	c.append(fsm.EncodeDropTombstones(c.now))
}

// append appends a command to the log and returns the result of applying it. The caller must hold mu.
func (c *Cluster) append(data []byte) any {
	l := &raft.Log{Index: uint64(len(c.log)) + 1, Type: raft.LogCommand, Data: data}
	c.log = append(c.log, l)
	answer := c.state.Apply(l)
	for _, n := range c.nodes {
		if !n.lagging {
			n.apply(uint64(len(c.log)))
		}
	}
	return answer
}
