package server

import (
	"context"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/server/memory"
)

const (
	// methodBudget asks a member for its memory. It needs no level, because the caller can do without the response.
	methodBudget  = "memory.budget"
	budgetTimeout = 3 * time.Second
)

func (n *node) serveBudget(context.Context, struct{}) (memory.Budget, error) {
	return memory.Measure(n.fsm), nil
}

// budgets returns the memory of this node and of the members that respond, by name, and whether all did.
func (n *node) budgets(ctx context.Context) (map[string]memory.Budget, bool) {
	own := memory.Measure(n.fsm)
	ctx, cancel := context.WithTimeout(ctx, budgetTimeout)
	defer cancel()

	var mu sync.Mutex
	var asking sync.WaitGroup
	all := map[string]memory.Budget{}
	members := n.cluster.PeerAddrs()
	for name := range members {
		asking.Go(func() {
			b, err := n.budgetOf(ctx, name, own)
			if err != nil {
				n.log.Warn("could not check that a node has the memory for a backup", "member", name, "error", err)
				return
			}
			b.Used = max(b.Used, n.fsm.View().Size().Bytes) // The member may still be catching up.

			mu.Lock()
			defer mu.Unlock()
			all[name] = b
		})
	}
	asking.Wait()
	return all, len(all) == len(members)
}

func (n *node) budgetOf(ctx context.Context, name string, own memory.Budget) (memory.Budget, error) {
	if name == n.cfg.Name {
		return own, nil
	}

	return rpc.Call[memory.Budget](ctx, n.transport, name, methodBudget, struct{}{})
}
