package server

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/transport"
)

// A copy of a member's disk has its node ID and its TLS key, and can announce any address. So key shares go only to
// known addresses: those in this node's peers, and the one at which it last saw the member unsealed.

// seenAddresses holds the address that each member last gave with a proof that it was unsealed.
type seenAddresses struct {
	mu      sync.Mutex
	byName  map[string]string // guarded by mu; replaced, never changed
	changed chan struct{}     // capacity 1; signalled when byName is to be saved
}

func (s *seenAddresses) all() map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byName
}

// maxSeenAddresses leaves room for former members, because those that a failover left behind return.
const maxSeenAddresses = 1024

func (n *node) loadSeenAddresses() {
	all, err := n.dir.SeenAddresses()
	if err != nil {
		n.log.Warn("until this node sees the members unsealed, it relays key shares only to its peers", "error", err)
	}
	n.seen = seenAddresses{byName: all, changed: make(chan struct{}, 1)}
}

func (n *node) noteUnsealedAt(member, addr string) {
	if n.seen.all()[member] == addr {
		return
	}

	members := n.cluster.PeerAddrs()
	n.seen.mu.Lock()
	defer n.seen.mu.Unlock()
	all := maps.Clone(n.seen.byName)
	if len(all) >= maxSeenAddresses {
		maps.DeleteFunc(all, func(name, _ string) bool { return members[name] == nil })
	}
	all[member] = addr
	n.seen.byName = all
	select {
	case n.seen.changed <- struct{}{}:
	default:
	}
}

// saveSeenAddresses writes each change to disk until ctx ends. It repeats a write that failed.
func (n *node) saveSeenAddresses(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.seen.changed:
		}
		for n.dir.SaveSeenAddresses(n.seen.all()) != nil { // The node reports a failing disk elsewhere.
			if !transport.Pause(ctx, watchInterval) {
				return
			}
		}
	}
}

// announcedAddr returns where a member is by gossip, or else where it was last seen. After a restart, a node may have
// no record of a member until there is a leader, whose election needs that member.
func (n *node) announcedAddr(member string) (string, bool) {
	if addr, ok := n.gossip.Addr(member); ok {
		return addr, true
	}
	addr, ok := n.seen.all()[member]
	return addr, ok
}

// knownAddrs returns the addresses at which a member may receive key shares.
func (n *node) knownAddrs(member string) []string {
	all := []string{}
	for _, p := range n.cfg.Peers {
		if p.Name == member {
			all = append(all, p.Addr)
		}
	}
	if seen := n.seen.all()[member]; seen != "" && !slices.Contains(all, seen) {
		all = append(all, seen)
	}
	return all
}

// unseenMembers returns the other members whose record has an address at which this node has not seen them unsealed.
// That includes its peers, which an operator may remove from the configuration.
func (n *node) unseenMembers() (names []string) {
	v, seen := n.fsm.View(), n.seen.all()
	for name := range n.cluster.PeerAddrs() {
		if record, _, _ := membership.Find(v, name); name != n.cfg.Name && record.PeerAddr != seen[name] {
			names = append(names, name)
		}
	}
	return names
}

var errNoKnownAddr = errors.New("the member has no known address")

// findRecipient asks a member at its known addresses whether it is sealed, and returns the first response.
func (n *node) findRecipient(ctx context.Context, member string) (addr string, sealed bool, err error) {
	return n.askSealedAt(ctx, member, n.knownAddrs(member))
}

func (n *node) askSealedAt(ctx context.Context, member string, addrs []string) (addr string, sealed bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type response struct {
		addr   string
		status []byte
		err    error
	}
	responses := make(chan response, len(addrs))
	for _, addr := range addrs {
		go func() {
			status, err := n.transport.CallAt(ctx, member, addr, methodSealStatus, nil, nil)
			responses <- response{addr, status, err}
		}()
	}

	err = errNoKnownAddr
	for range addrs {
		r := <-responses
		if err = r.err; err == nil {
			return r.addr, len(r.status) != 1 || r.status[0] != 0, nil
		}
	}
	return "", true, err
}

// callRecipient makes a call that may carry key shares. The receiver must be at a known address, and have the node ID
// and the key that the cluster has recorded for the member.
func (n *node) callRecipient(ctx context.Context, member, method string, payload []byte) ([]byte, error) {
	addr, _, err := n.findRecipient(ctx, member)
	if err != nil {
		return nil, err
	}
	return n.transport.CallAt(ctx, member, addr, method, payload, n.cluster.Trusted)
}

// recipients returns the other members that have a known address.
func (n *node) recipients(ctx context.Context) []string {
	return slices.DeleteFunc(n.otherMembers(ctx), func(name string) bool { return len(n.knownAddrs(name)) == 0 })
}

// UnsealRecipients implements sys.Node.
func (n *node) UnsealRecipients() (*wire.UnsealRecipientsAnswer, error) {
	members := n.cluster.PeerAddrs()
	if len(members) == 0 {
		return nil, kms.Errorf(kms.CodeUnavailable, "This node has not joined a cluster yet.")
	}
	answer := &wire.UnsealRecipientsAnswer{Node: n.cfg.Name}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if addrs := n.knownAddrs(name); name != n.cfg.Name && len(addrs) > 0 {
			answer.Recipients = append(answer.Recipients, wire.UnsealRecipient{Name: name, Addrs: addrs})
		}
	}
	return answer, nil
}

// strangers returns the members that are sealed, and respond only at an address to which no shares go.
func (n *node) strangers(ctx context.Context) (all []wire.UnknownAddress) {
	members := n.cluster.PeerAddrs()
	names := slices.Sorted(maps.Keys(members))
	found := make([]string, len(names))
	var asking sync.WaitGroup
	for i, name := range names {
		known := n.knownAddrs(name)
		unknown := slices.DeleteFunc(members[name], func(addr string) bool { return slices.Contains(known, addr) })
		if name != n.cfg.Name && len(unknown) > 0 {
			asking.Go(func() { found[i] = n.sealedOnlyAt(ctx, name, unknown) })
		}
	}
	asking.Wait()

	for i, addr := range found {
		if record, _, _ := membership.Find(n.fsm.View(), names[i]); addr != "" {
			all = append(all, wire.UnknownAddress{Name: names[i], PeerAddr: addr, APIAddr: record.APIAddr})
		}
	}
	return all
}

// sealedOnlyAt returns the address at which a member is sealed, if it is one of the given ones and the member responds
// at no known address.
func (n *node) sealedOnlyAt(ctx context.Context, member string, addrs []string) string {
	limited, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if _, _, err := n.findRecipient(limited, member); err == nil {
		return ""
	}

	limited, cancel = context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if addr, sealed, _ := n.askSealedAt(limited, member, addrs); sealed {
		return addr
	}
	return ""
}
