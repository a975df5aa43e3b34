package cluster

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/transport"
)

// A cluster can run for months on connections that it could not open again, and followers hardly talk to each other
// until an election. So each node regularly opens a new connection to the members that it would need then.

// probesPerContact and contactsPerProbe set the intervals for failing and working members, relative to Timing.Contact.
const (
	probesPerContact = 2 // 2.5 s
	contactsPerProbe = 4 // 20 s
)

// Reach says whether this node can open new connections to another member.
type Reach struct {
	Name    string
	Addr    string // the address that failed
	Failure string // "" unless connections have failed for a while

	AnsweredBy string // the node at Addr, if it is another
}

// probed is the result of the last probe of a member.
type probed struct {
	Reach
	at           time.Time // when that probe began
	failingSince time.Time // when the first of the failed probes began
}

// Reach returns the state of the connections to the probed members. A member that is down also fails.
func (n *Node) Reach() (all []Reach) {
	known := n.probed.Load()
	if known == nil {
		return nil
	}

	for _, p := range *known {
		// A member that has just started has connected to this node, but may not have been probed again yet.
		outdated := p.Failure != "" && n.transport.ConnectedSince(p.Name).After(p.failingSince)
		if outdated || n.id.isOldPeer(p.Name) || p.at.Sub(p.failingSince) < n.timing.Contact {
			p.Reach = Reach{Name: p.Name}
		}
		all = append(all, p.Reach)
	}
	return all
}

func (n *Node) probeLoop() {
	last := map[string]probed{}
	for tick.Wait(n.ctx, n.timing.Contact/probesPerContact) {
		names := n.neededPeers()
		results := make([]probed, len(names))

		var probing sync.WaitGroup
		for i, name := range names {
			results[i] = last[name]
			if p := last[name]; p.Failure != "" || time.Since(p.at) >= contactsPerProbe*n.timing.Contact {
				probing.Go(func() { results[i] = n.probe(name, p) })
			}
		}
		probing.Wait()
		n.probed.Store(&results)

		clear(last)
		for _, p := range results {
			last[p.Name] = p
		}
	}
}

// neededPeers returns the members that this node must reach if either of the two becomes the leader.
func (n *Node) neededPeers() (names []string) {
	servers := n.raft.Servers()
	self := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == n.nodeID })
	if self < 0 {
		return nil
	}

	for i, s := range servers {
		if i != self && (s.Suffrage == raft.Voter || servers[self].Suffrage == raft.Voter) {
			names = append(names, string(s.Address))
		}
	}
	return names
}

// probe tries each known address of a member, because an outdated one beside a working one does no harm.
func (n *Node) probe(name string, before probed) probed {
	p := probed{Reach: Reach{Name: name}, at: time.Now()}
	p.failingSince = p.at

	for _, addr := range n.id.addresses(name) {
		err := n.transport.Probe(n.ctx, name, addr)
		if err == nil {
			p.Reach = Reach{Name: name}
			break
		}

		if p.Failure == "" { // The first address is the most recent.
			p.Addr, p.Failure = addr, err.Error()
			if e, ok := errors.AsType[*transport.ProbeError](err); ok {
				p.AnsweredBy = e.AnsweredBy
			}
		}
	}

	stillFailing := p.Failure != "" && before.Failure != ""
	if stillFailing && !n.transport.ConnectedSince(name).After(before.failingSince) {
		p.failingSince = before.failingSince
	}
	return p
}
