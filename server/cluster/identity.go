package cluster

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/fsm/level"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// IdentityConfig describes this node.
type IdentityConfig struct {
	Name              string
	APIAddr, PeerAddr string
	Version           string
	Peers             []Peer // nodes expected to form the cluster; includes this node unless it is a replica
	Sponsors          []Peer // members that had this node join anew; with any, it never forms a cluster
	Replica           bool   // whether this node joins without a vote
	Site              string
	Dir               *storage.Dir
	FSM               *fsm.FSM
	KeyHash           [32]byte // SHA-256 of the node certificate's SubjectPublicKeyInfo; Renewed replaces it
	// Level is the highest format level that this node supports. The default is FeatureLevel, and tests lower it to
	// simulate earlier releases.
	Level uint32
}

// Identity describes this node and decides which peers it accepts. It is created before the transport, because its
// methods serve as the transport's Local, Check and Resolve hooks. It is safe for concurrent use.
type Identity struct {
	cfg           IdentityConfig
	stateIsRecent atomic.Pointer[func() bool] // reports whether this node's state is recent; nil before Open
	addrHint      atomic.Pointer[func(name string) (addr string, ok bool)]
	greetedFrom   sync.Map // by name: the peer address that a node announced while this node's state was stale
	oldPeers      sync.Map // oldPeer by name

	keyHash      atomic.Pointer[[32]byte] // key hash of the certificate that this node presents
	needsRecheck atomic.Bool              // set when Check admitted a peer because this node's state was stale
	pendingLevel atomic.Uint32            // the format level that this leader is moving to; 0 if none
	removals     removalState
	rival        atomic.Pointer[rival] // the last removed node that announced a later epoch
	// called when a peer shows that the cluster has begun a later epoch; nil before Open
	onLaterEpoch atomic.Pointer[func(latest uint64, from string) (entered bool)]

	mu            sync.Mutex
	resolveCounts map[string]int // number of Resolve calls by name; guarded by mu
}

// NewIdentity returns the identity of a node.
func NewIdentity(cfg IdentityConfig) *Identity {
	if cfg.Level == 0 {
		cfg.Level = FeatureLevel
	}
	i := &Identity{cfg: cfg, resolveCounts: map[string]int{}}
	i.Renewed(cfg.KeyHash)
	return i
}

// Renewed records that this node now presents a certificate with a new key, which the members have accepted (see
// OfferKey).
func (i *Identity) Renewed(key [32]byte) { i.keyHash.Store(&key) }

// Hello returns the information that this node sends to its peers when connecting.
func (i *Identity) Hello() transport.Hello {
	_, latest := i.cfg.Dir.Epochs()
	if i.cfg.Dir.Recovered() { // Do not tell peers of the recovery yet, because activateRecovery may still reject it.
		latest = 0
	}
	return transport.Hello{
		FeatureLevel: i.cfg.Level, ClusterID: i.cfg.Dir.ClusterID(), NodeID: i.cfg.Dir.NodeID(), Name: i.cfg.Name,
		APIAddr: i.cfg.APIAddr, PeerAddr: i.cfg.PeerAddr, Version: i.cfg.Version, Epoch: latest,
		Release: level.ThisRelease,
	}
}

// Ready reports whether the node is ready to handle calls from its peers. A node that is not ready would answer that
// the methods are unknown, and its peers would not try again.
func (i *Identity) Ready() bool { return i.stateIsRecent.Load() != nil }

// Check decides whether to accept a peer. It always refuses a peer that belongs to another cluster, or whose release is
// too old for this one or for the cluster's format level. It also refuses a peer if the cluster was restored or
// recovered without this node.
//
// If this node's state is recent, Check also applies the membership records (see membership.CheckPeer). It skips them
// if the state is stale: the peer may have been allowed since, and may be the only node that can deliver that update.
func (i *Identity) Check(p transport.Peer) error {
	if own := i.cfg.Dir.ClusterID(); own != "" && p.ClusterID != "" && own != p.ClusterID {
		return rpc.Errorf(rpc.KindRefused, "node %s belongs to another cluster", p.Name)
	}
	outdated := i.checkPeerEpoch(p)
	if p.Channel == transport.ChannelRejoin { // It is for nodes that were left behind, and each call checks its peer.
		return nil
	}
	if outdated != nil {
		return outdated
	}
	if p.NodeID == i.cfg.Dir.NodeID() {
		return rpc.Errorf(rpc.KindRefused,
			"node %s has the node ID of node %s: a data directory was copied", p.Name, i.cfg.Name)
	}
	if err := i.checkPeerRelease(p); err != nil {
		return err
	}
	if err := i.checkPeerLevel(p.Name, p.Version, p.FeatureLevel); err != nil {
		return err
	}
	if i.isStale() {
		i.needsRecheck.Store(true)
		i.greetedFrom.Store(p.Name, p.PeerAddr)
		return nil
	}
	if p.Dialed && i.removals.has(p.NodeID) {
		return nil
	}
	return membership.CheckPeer(i.cfg.FSM.View(), p)
}

func (i *Identity) isStale() bool {
	recent := i.stateIsRecent.Load()
	return recent == nil || !(*recent)()
}

// Resolve returns host:port of the node called name. The address can come from the node's record, its greeting, the
// configuration, or the function set by Hint. These may disagree, for example after the node has moved. In that case
// successive calls cycle through the addresses.
func (i *Identity) Resolve(name string) (string, error) {
	known := i.addresses(name)
	if len(known) == 0 {
		return "", rpc.Errorf(rpc.KindNotFound, "the address of node %s is unknown", name)
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.resolveCounts[name]++
	return known[i.resolveCounts[name]%len(known)], nil
}

// addresses returns everything that Resolve may return for a name.
func (i *Identity) addresses(name string) (known []string) {
	add := func(addr string) {
		if addr != "" && !slices.Contains(known, addr) {
			known = append(known, addr)
		}
	}
	if hint := i.addrHint.Load(); hint != nil {
		if addr, ok := (*hint)(name); ok {
			add(addr)
		}
	}
	if n, _, ok := membership.Find(i.cfg.FSM.View(), name); ok {
		add(n.PeerAddr)
	}
	for _, p := range slices.Concat(i.cfg.Peers, i.cfg.Sponsors) {
		if p.Name == name {
			add(p.Addr)
		}
	}
	// A node gets no entries before it has called the leader, whose record it may lack.
	if addr, ok := i.greetedFrom.Load(name); ok && i.isStale() {
		add(addr.(string))
	}
	return known
}

// Hint sets an additional source of addresses for Resolve.
func (i *Identity) Hint(addr func(name string) (string, bool)) {
	i.addrHint.Store(&addr)
}

// isExpectedPeer reports whether name is on the list of expected peers.
func (i *Identity) isExpectedPeer(name string) bool {
	return slices.ContainsFunc(i.cfg.Peers, func(p Peer) bool { return p.Name == name })
}

// listHash returns a hash of the expected peers' names. Addresses are left out because membership is by name, and nodes
// may reach each other at different addresses.
func (i *Identity) listHash() string {
	var names []string
	for _, p := range i.cfg.Peers {
		names = append(names, p.Name)
	}
	slices.Sort(names)
	sum := sha256.Sum256([]byte("lockstep expected peers\x00" + strings.Join(names, "\x00")))
	return hex.EncodeToString(sum[:])
}

// record returns the membership record that this node should have.
func (i *Identity) record() membership.Node {
	return membership.Node{
		Schema: 1, Name: i.cfg.Name, NodeID: i.cfg.Dir.NodeID(), KeyHash: i.keyHash.Load()[:], Site: i.cfg.Site,
		APIAddr: i.cfg.APIAddr, PeerAddr: i.cfg.PeerAddr, Version: i.cfg.Version, FeatureLevel: i.cfg.Level, Replica: i.cfg.Replica,
	}
}

// joinMethod returns the RPC method with which this node asks to join or to update its record.
func (i *Identity) joinMethod() string {
	if i.cfg.Replica {
		return methodFollow
	}
	return methodJoin
}
