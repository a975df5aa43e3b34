package server

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/transport"
)

// Policies name resources by ARN, so a node with another partition would ignore a Deny. A node therefore serves only
// after it has compared its partition with the voters'. See DESIGN.md.

const (
	methodPartition  = "node.partition"
	partitionTimeout = 2 * time.Second
)

// partitionReport is a node's response to methodPartition. The zero value stands for a release that has none.
type partitionReport struct {
	Partition string `cbor:"1,keyasint"`
	Confirmed bool   `cbor:"2,keyasint"` // Partition is the cluster's, which may differ from the node's own.

	votes bool // set by the node that asked
}

// partitionVerdict says whether a node may serve.
type partitionVerdict struct {
	serves    bool
	confirmed string // the cluster's partition, once it is known. No later report changes the verdict.
	problem   string // set if another node disagrees, and this one does not serve
}

// partitionGuard holds the verdict on this node's partition.
type partitionGuard struct {
	verdict atomic.Pointer[partitionVerdict]
	decided chan struct{} // closed at the first verdict that serves or has a problem

	searched atomic.Pointer[policySearch] // see node.partitions
}

func newPartitionGuard() *partitionGuard {
	g := &partitionGuard{decided: make(chan struct{})}
	g.verdict.Store(&partitionVerdict{})
	return g
}

func (g *partitionGuard) problem() string { return g.verdict.Load().problem }

// check returns an error unless the node may serve. Clients take it for any missing lease, and try another node.
func (g *partitionGuard) check() error {
	switch v := g.verdict.Load(); {
	case v.serves:
		return nil
	case v.problem != "":
		return kms.Errorf(kms.CodeNoLease, "This node does not serve, because %s.", v.problem)
	}
	return kms.Errorf(kms.CodeNoLease, "This node has not yet compared its partition with those of the voters.")
}

// await is like check, but gives a node that has just started the time to decide.
func (g *partitionGuard) await(ctx context.Context) error {
	if g.verdict.Load().serves {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, 2*partitionTimeout)
	defer cancel()
	select {
	case <-g.decided:
	case <-ctx.Done():
	}
	return g.check()
}

// servePartition reports the cluster's partition once that is known, so that outvoted nodes never form a majority.
func (n *node) servePartition(context.Context, struct{}) (partitionReport, error) {
	confirmed := n.partition.verdict.Load().confirmed
	return partitionReport{Partition: cmp.Or(confirmed, n.cfg.Partition), Confirmed: confirmed != ""}, nil
}

// comparePartitions runs until the cluster's partition is confirmed.
func (n *node) comparePartitions(ctx context.Context) {
	for decided := false; ; {
		voters, others := n.cluster.Roll()
		was := *n.partition.verdict.Load()
		v := judgePartition(n.cfg.Partition, n.askPartitions(ctx, voters, others), len(voters), was)
		n.partition.verdict.Store(&v)
		if v.problem != "" && v.problem != was.problem {
			n.log.Error("this node does not serve, because " + v.problem)
		}
		if !decided && v != (partitionVerdict{}) {
			decided = true
			close(n.partition.decided)
		}
		if v.confirmed != "" {
			return
		}

		// Only a node that has a leader is in a hurry.
		for range 20 {
			if !transport.Pause(ctx, 50*time.Millisecond) {
				return
			} else if !decided && n.cluster.HasLeader() {
				break
			}
		}
	}
}

// askPartitions returns the reports of the members that respond. It waits for no others after a confirmed one.
func (n *node) askPartitions(ctx context.Context, voters, others []string) (reports []partitionReport) {
	ctx, cancel := context.WithTimeout(ctx, partitionTimeout)
	defer cancel()
	members := append(voters, others...)
	responses := make(chan *partitionReport, len(members))
	for i, name := range members {
		go func() {
			r, err := n.servePartition(ctx, struct{}{})
			if name != n.cfg.Name {
				r, err = rpc.Call[partitionReport](ctx, n.transport, name, methodPartition, struct{}{})
			}
			if err != nil {
				responses <- nil
				return
			}
			r.votes = i < len(voters)
			responses <- &r
		}()
	}

	for range members {
		if r := <-responses; r != nil && r.Confirmed {
			return []partitionReport{*r}
		} else if r != nil {
			reports = append(reports, *r)
		}
	}
	return reports
}

// judgePartition returns the verdict that follows from the members' reports, and from the previous one.
func judgePartition(own string, reports []partitionReport, voters int, was partitionVerdict) partitionVerdict {
	counts, other := map[string]int{}, ""
	for _, r := range reports {
		if r.votes {
			counts[r.Partition]++
		}
		switch wins := r.Confirmed || counts[r.Partition] > voters/2; {
		case wins && r.Partition == own:
			return partitionVerdict{serves: true, confirmed: own}
		case wins:
			problem := fmt.Sprintf("its partition is %q, but the cluster's is %q: set 'partition: %[2]s' in its "+
				"configuration, and restart it. To change the partition on purpose, stop all nodes before you "+
				"start any", own, r.Partition)
			return partitionVerdict{confirmed: r.Partition, problem: problem}
		case r.votes && r.Partition != own:
			other = r.Partition
		}
	}

	if other != "" {
		return partitionVerdict{problem: fmt.Sprintf("its partition is %q, another voter's is %q, and no majority "+
			"decides: start the other voters, or correct the wrong 'partition' setting and restart that node", own,
			other)}
	}
	return was
}
