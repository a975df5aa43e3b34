package cluster

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// IdentityConfig says who this node is.
type IdentityConfig struct {
	Name              string
	APIAddr, PeerAddr string
	Version           string
	Peers             []Peer // expected to form the cluster, this node included unless it is a replica
	Replica           bool   // it wants no vote
	Dir               *storage.Dir
	FSM               *fsm.FSM
	KeyHash           [32]byte // SHA-256 of this node's certificate's SubjectPublicKeyInfo; until Renewed
	Level             uint32   // the highest that this release knows; default FeatureLevel, tests play earlier releases
}

// Identity is who this node is and whom it accepts. It is made before the transport, whose hooks
// Local, Check and Resolve are its methods. Safe for concurrent use.
type Identity struct {
	cfg   IdentityConfig
	fresh atomic.Pointer[func() bool] // whether this node's view is recent; nil before Open
	hint  atomic.Pointer[func(name string) (addr string, ok bool)]

	key      atomic.Pointer[[32]byte] // of the certificate that this node shows
	unjudged atomic.Bool              // Check let someone in for want of a fresh view
	taking   atomic.Uint32            // the level that this leader is taking now; 0: none
	left     partings
	behind   atomic.Pointer[func(latest uint64, from string)] // called when this node's state was left behind; nil before Open

	mu    sync.Mutex
	tries map[string]int // guarded by mu: of Resolve, by name
}

// NewIdentity makes the identity of a node.
func NewIdentity(cfg IdentityConfig) *Identity {
	if cfg.Level == 0 {
		cfg.Level = FeatureLevel
	}
	i := &Identity{cfg: cfg, tries: map[string]int{}}
	i.Renewed(cfg.KeyHash)
	return i
}

// Renewed notes that this node shows a certificate with another key, which the members have accepted (OfferKey).
func (i *Identity) Renewed(key [32]byte) { i.key.Store(&key) }

// Hello is what this node tells of itself.
func (i *Identity) Hello() transport.Hello {
	_, latest := i.cfg.Dir.Epochs()
	if i.cfg.Dir.Recovered() { // it may not be begun yet
		latest = 0
	}
	return transport.Hello{
		FeatureLevel: i.cfg.Level, ClusterID: i.cfg.Dir.ClusterID(), NodeID: i.cfg.Dir.NodeID(), Name: i.cfg.Name,
		APIAddr: i.cfg.APIAddr, PeerAddr: i.cfg.PeerAddr, Version: i.cfg.Version, Epoch: latest,
	}
}

// Ready reports whether the replica answers the others: before, they would take this node for one of an earlier release.
func (i *Identity) Ready() bool { return i.fresh.Load() != nil }

// Check refuses a peer of another cluster, one of a later epoch, and one of a release that the cluster has left behind; and, while this node's view is fresh, a removed name, a removed node's key, a
// replaced incarnation and a certificate key that is not the member's. A stale view must not refuse:
// the peer may have been replaced or allowed meanwhile, and be the one that could tell this node so.
func (i *Identity) Check(p transport.Peer) error {
	if own := i.cfg.Dir.ClusterID(); own != "" && p.ClusterID != "" && own != p.ClusterID {
		return rpc.Errorf(rpc.KindRefused, "node %s belongs to another cluster", p.Name)
	}
	if err := i.leftBehind(p); err != nil {
		return err
	}
	if p.NodeID == i.cfg.Dir.NodeID() {
		return rpc.Errorf(rpc.KindRefused, "node %s has the node id of node %s: a data directory was copied", p.Name, i.cfg.Name)
	}
	if err := i.outdated(p.Name, p.Version, p.FeatureLevel); err != nil {
		return err
	}
	if fresh := i.fresh.Load(); fresh == nil || !(*fresh)() {
		i.unjudged.Store(true)
		return nil
	}
	if p.Dialed && i.left.has(p.NodeID) {
		return nil
	}
	return membership.Refusal(i.cfg.FSM.View(), p)
}

// Resolve returns host:port of the node called name. Its record, the configuration and the hint may
// differ, as when a node moved; then each call gives the next of them.
func (i *Identity) Resolve(name string) (string, error) {
	var known []string
	add := func(addr string) {
		if addr != "" && !slices.Contains(known, addr) {
			known = append(known, addr)
		}
	}
	if hint := i.hint.Load(); hint != nil {
		if addr, ok := (*hint)(name); ok {
			add(addr)
		}
	}
	if n, _, ok := membership.Find(i.cfg.FSM.View(), name); ok {
		add(n.PeerAddr)
	}
	for _, p := range i.cfg.Peers {
		if p.Name == name {
			add(p.Addr)
		}
	}
	if len(known) == 0 {
		return "", rpc.Errorf(rpc.KindNotFound, "no address of a node called %s is known", name)
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.tries[name]++
	return known[i.tries[name]%len(known)], nil
}

// Hint sets where else Resolve looks; nil for nowhere.
func (i *Identity) Hint(addr func(name string) (string, bool)) {
	if addr == nil {
		i.hint.Store(nil)
		return
	}
	i.hint.Store(&addr)
}

// expected reports whether name is on the list of expected peers.
func (i *Identity) expected(name string) bool {
	return slices.ContainsFunc(i.cfg.Peers, func(p Peer) bool { return p.Name == name })
}

// listHash names the list of expected peers. Addresses are left out: nodes may see each other under
// different ones, and membership is by name.
func (i *Identity) listHash() string {
	var names []string
	for _, p := range i.cfg.Peers {
		names = append(names, p.Name)
	}
	slices.Sort(names)
	sum := sha256.Sum256([]byte("lockstep expected peers\x00" + strings.Join(names, "\x00")))
	return hex.EncodeToString(sum[:])
}

// record is this node's own record as it should be.
func (i *Identity) record() membership.Node {
	return membership.Node{
		Schema: 1, Name: i.cfg.Name, NodeID: i.cfg.Dir.NodeID(), KeyHash: i.key.Load()[:],
		APIAddr: i.cfg.APIAddr, PeerAddr: i.cfg.PeerAddr, Version: i.cfg.Version, FeatureLevel: i.cfg.Level, Replica: i.cfg.Replica,
	}
}

// joinMethod is the call by which this node asks for its record.
func (i *Identity) joinMethod() string {
	if i.cfg.Replica {
		return methodFollow
	}
	return methodJoin
}
