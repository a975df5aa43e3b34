package cluster

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/server/memory"
)

// methodBudget asks a member for its memory. It needs no level, because the caller can do without the response.
const methodBudget = "memory.budget"

func (n *Node) serveBudget(context.Context, empty) (memory.Budget, error) {
	return memory.Measure(n.fsm), nil
}

// Budgets returns the memory of this node and of the members that respond, by name.
func (n *Node) Budgets(ctx context.Context) map[string]memory.Budget {
	ctx, cancel := context.WithTimeout(ctx, 3*n.timing.Confirm)
	defer cancel()

	servers := n.raft.Servers()
	budgets := forEach(servers, func(s raft.Server) *memory.Budget {
		b, err := callOrRun(ctx, n, string(s.Address), methodBudget, empty{}, n.serveBudget)
		if rpc.UnknownMethod(err) { // All nodes should have the same limit.
			b = memory.Measure(n.fsm)
			b.Older = true
		} else if err != nil {
			n.log.Warn("could not check that a node has the memory for a backup", "member", s.Address, "error", err)
			return nil
		}
		return &b
	})

	byName := map[string]memory.Budget{}
	for i, b := range budgets {
		if b != nil {
			byName[string(servers[i].Address)] = *b
		}
	}
	return byName
}
