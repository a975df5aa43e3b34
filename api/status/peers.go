package status

import (
	"fmt"
	"net"
	"net/url"
	"slices"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
)

// UnreachablePeers returns the members to which a node cannot connect. h may be nil.
func UnreachablePeers(h *wire.HealthAnswer) []wire.UnreachablePeer {
	if h == nil || h.UnreachablePeers == nil {
		return nil
	}
	return *h.UnreachablePeers
}

// DescribeUnreachable says why a node cannot connect to a peer, without naming that node.
func DescribeUnreachable(p wire.UnreachablePeer) string {
	return fmt.Sprintf("cannot open new connections to %s at %s (%s)", p.Name, p.Addr, p.Error)
}

// judgePeers warns about nodes that cannot connect to a member that is running. A member that did not respond counts as
// running if it is healthy in members. Other checks report a member that is down, and a lost link between sites.
func (r *Report) judgePeers(members []kms.Member) {
	for _, n := range r.Nodes {
		if n.Health == nil || n.LeftBehind || IsQuarantined(n.Health) {
			continue
		}

		for _, p := range UnreachablePeers(n.Health) {
			other := r.nodeNamed(p.Name)
			healthy := func(m kms.Member) bool { return m.Name == p.Name && m.Healthy }

			switch {
			case other == nil && slices.ContainsFunc(members, healthy):
				r.warnUnreachablePeer(n.Health, p)
			case other == nil, other.LeftBehind, IsQuarantined(other.Health), sitesAreApart(n.Health, other.Health):
			default:
				r.warnUnreachablePeer(n.Health, p, other.Health)
			}
		}
	}
}

func (r *Report) warnUnreachablePeer(from *wire.HealthAnswer, p wire.UnreachablePeer, to ...*wire.HealthAnswer) {
	if other := p.AnsweredBy; other != "" {
		r.warnOnce(otherPeer.With(from.Name, DescribeUnreachable(p), other))
		return
	}

	k := peerNetwork
	for _, h := range append(to, from) {
		if h.LeaderName != "" {
			continue
		}
		k = isolated
		for i, f := range r.Findings {
			if f.is(sealedReason) && f.Subject == h.Name {
				r.Findings[i].Kind = sealedAndIsolated
			}
		}
	}
	r.warnOnce(k.With(from.Name, DescribeUnreachable(p)))
}

// answeringNode returns the node whose certificate was presented at another node's address, or "".
func (r *Report) answeringNode(n *Reported, host string) string {
	for _, other := range r.Nodes {
		for _, p := range UnreachablePeers(other.Health) {
			if peerHost, _, _ := net.SplitHostPort(p.Addr); peerHost == host && p.AnsweredBy != "" {
				return p.AnsweredBy
			}
		}
	}

	// A name that is on several certificates, such as localhost, identifies no node.
	var found []string
	for _, other := range r.Nodes {
		u, err := url.Parse(other.Addr)
		if err == nil && other.Health != nil && slices.Contains(certificateHosts(n.Error), u.Hostname()) {
			found = append(found, other.Health.Name)
		}
	}
	if len(found) != 1 || r.census().members <= len(r.census().current) {
		return ""
	}
	return found[0]
}

// nodeNamed returns the node of that name if it has responded, and otherwise nil.
func (r *Report) nodeNamed(name string) *Reported {
	i := slices.IndexFunc(r.Nodes, func(n *Reported) bool { return n.Health != nil && n.Health.Name == name })
	if i < 0 {
		return nil
	}
	return r.Nodes[i]
}

// sitesAreApart reports whether two nodes are at different sites, and one of them serves without the other's site.
func sitesAreApart(a, b *wire.HealthAnswer) bool {
	return a.Site != b.Site && (isCutOff(a) || isCutOff(b))
}
