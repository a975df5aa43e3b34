package server

import (
	"context"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/seal/tpm"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/peerunseal"
	"github.com/lockstep-kms/lockstep/transport"
)

const eventUnsealPeer = "UnsealPeer"

// startPeerUnsealer starts the task that unseals other members after they restart. It unseals a member only if the
// share holders have allowed that.
func (s *Server) startPeerUnsealer(cfg config.Node) {
	configured := map[string]string{}
	for _, p := range cfg.Peers {
		configured[p.Name] = p.Addr
	}
	n := s.node
	n.peerUnsealer = peerunseal.NewSponsor(peerUnsealNode{n.cluster, n}, n.transport, configured)
	s.runInBackground("unsealing of peers", n.peerUnsealer.Run)
}

// peerUnsealProvider returns the auto-unseal provider through which other members unseal this node.
func (n *node) peerUnsealProvider(key tpm.Key) provider.Provider {
	return peerunseal.NewApplicant(peerUnsealNode{n.cluster, n}, n.transport, key)
}

// peerUnsealNode implements peerunseal.Node.
type peerUnsealNode struct {
	*cluster.Node
	n *node
}

func (a peerUnsealNode) Hello() transport.Hello {
	return transport.Hello{Name: a.n.cfg.Name, NodeID: a.n.dir.NodeID(), PeerAddr: a.n.cfg.PeerAddr}
}

func (a peerUnsealNode) Others(ctx context.Context) []string { return a.n.otherMembers(ctx) }

func (a peerUnsealNode) Unseen() []string { return a.n.unseenMembers() }

func (a peerUnsealNode) SeenUnsealed(name, addr string) { a.n.noteUnsealedAt(name, addr) }

func (peerUnsealNode) Uptime() time.Duration { return platform.BootClock() }

func (a peerUnsealNode) Keys() (*seal.Barrier, []seal.Wrapper) {
	v, held := a.n.catalog.View(), a.n.dir.OperatorSeal()
	if v == nil || held.Node || held.Cluster {
		return nil, nil
	}
	c, err := v.SealConfig()
	if err != nil {
		return v.Barrier(), nil
	}
	return v.Barrier(), slices.DeleteFunc(slices.Clone(c.Wrappers),
		func(w seal.Wrapper) bool { return w.Epoch != v.RestoreEpoch() })
}

func (a peerUnsealNode) Record(ctx context.Context, p transport.Peer, refusal error) error {
	if refusal != nil {
		refusal = kms.Errorf(kms.CodeAccessDenied, "%s refuses to "+
			"unseal %s: %s.", a.n.cfg.Name, p.Name, kms.PrintableTo(refusal.Error(), 512))
	}
	return a.n.writeRecord(ctx, a.n.newPeerRecord(ctx, p, eventUnsealPeer, audit.Pair{Key: "member", Value: p.Name},
		audit.Pair{Key: "address", Value: p.PeerAddr}), refusal)
}
