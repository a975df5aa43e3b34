package status

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// census sorts the queried nodes by what they can contribute to a quorum.
type census struct {
	silent, empty   []string // addresses that do not respond; names of nodes without data
	current         []string // names of nodes that have the cluster's data
	members, voters int      // as the current nodes count them; 0 if unknown
}

func (r *Report) census() (c census) {
	for _, n := range r.Nodes {
		switch h := n.Health; {
		case h == nil:
			c.silent = append(c.silent, n.Addr)
		case !h.Initialized:
			c.empty = append(c.empty, h.Name)
		case !n.LeftBehind && !IsQuarantined(h) && !slices.Contains(c.current, h.Name):
			c.current = append(c.current, h.Name)
			c.members, c.voters = max(c.members, h.Members), max(c.voters, h.Voters)
		}
	}
	return c
}

// InEmptyCluster reports whether a node knows that its whole cluster has no data. An empty node that has not caught up
// with a leader cannot know that.
func InEmptyCluster(h *wire.HealthAnswer) bool {
	return !h.Initialized && (h.Leader || h.LagSeconds >= 0)
}

// inOwnCluster reports whether a node is in an empty cluster beside the one that has the data. A node forms such a
// cluster if its peers setting names no node with data, and then never asks to join another.
func (r *Report) inOwnCluster(h *wire.HealthAnswer) bool {
	sameLeader := func(n *Reported) bool {
		return n.Health != nil && n.Health.Initialized && n.Health.LeaderName == h.LeaderName
	}
	return InEmptyCluster(h) && h.LeaderName != "" && len(r.census().current) > 0 &&
		!slices.ContainsFunc(r.Nodes, sameLeader)
}

// judgeEmptyNode warns about a node without data. Nothing else may advise a restore or init. Both need proof that no
// node has data, so a node that does not respond rules them out.
func (r *Report) judgeEmptyNode(h *wire.HealthAnswer) {
	some := func(is func(*wire.HealthAnswer) bool) bool {
		return slices.ContainsFunc(r.Nodes, func(n *Reported) bool { return n.Health != nil && is(n.Health) })
	}
	switch c := r.census(); {
	case r.inOwnCluster(h):
		r.Warn(ownCluster, h.Name)
	case len(c.current) > 0:
		r.Warn(notJoined, h.Name)
	case r.mayBeRebuilt(h):
		r.Warn(siteEmpty, h.Name)
	case len(c.empty) < len(r.Nodes) || !some(InEmptyCluster):
		r.Warn(notInitialized, h.Name)
	case some(func(h *wire.HealthAnswer) bool { return h.Backup != nil && h.Backup.Found > 0 }):
		r.adviseRestore(h)
	case h.Site != "" && !r.hasSeveralSites():
		r.Warn(siteAlone, h.Name)
	default:
		r.Warn(allEmpty, h.Name)
	}
}

// adviseRestore names the backups. A directory is on a node, and perhaps in its container.
func (r *Report) adviseRestore(h *wire.HealthAnswer) {
	i := slices.IndexFunc(r.Nodes, func(n *Reported) bool {
		return n.Health != nil && n.Health.Backup != nil && n.Health.Backup.Destination != ""
	})
	if i < 0 {
		r.Warn(notRestored, h.Name, "FILE")
		return
	}

	holder := r.Nodes[i].Health
	if path := holder.Backup.Destination; r.LacksBackups != nil && r.LacksBackups(path) {
		r.Warn(notRestoredHere, h.Name, text.ShellWord(path), holder.Name)
	} else {
		r.Warn(notRestored, h.Name, text.ShellWord(path))
	}
}

// hasLeader reports whether any node that responded knows of a leader.
func (r *Report) hasLeader() bool {
	return slices.ContainsFunc(r.Nodes, func(n *Reported) bool {
		h := n.Health
		return h != nil && !n.LeftBehind && !h.CutOff && (h.Leader || h.LeaderName != "" || h.CanWrite) &&
			!r.inOwnCluster(h)
	})
}

// mostNodesUnreachable reports whether more than half of the addresses do not respond. The cluster may then have lost
// its quorum even if a node still names a leader, because a leader notices the loss only after a while.
func (r *Report) mostNodesUnreachable() bool { return 2*len(r.census().silent) > len(r.Nodes) }

// MayLackQuorum reports whether a request that needs the leader may wait in vain. Call it after Judge.
func (r *Report) MayLackQuorum() bool { return !r.Writes || r.mostNodesUnreachable() }

// judgeUnreachable warns about an address that does not respond. It advises removing the node only if there is a leader
// and most addresses respond. In any other case, removal may be impossible, and the node may hold the newest state.
func (r *Report) judgeUnreachable(n *Reported) {
	if r.isAway(n.Addr) { // A Watch has names for addresses.
		return
	}

	c := r.census()
	u, err := url.Parse(n.Addr)
	switch k := connectionKind(&n.Node, len(c.silent) < len(r.Nodes)); {
	case k == wrongHost && err == nil && r.answeringNode(n, u.Hostname()) != "":
		r.Warn(otherNode, n.Addr, n.Error, r.answeringNode(n, u.Hostname()))
	case k == wrongHost && err == nil:
		r.Warn(wrongHost, n.Addr, n.Error, u.Hostname())
	case k != nil && k != wrongHost:
		r.Warn(k, n.Addr, n.Error)
	case r.hasLeader() && !r.mostNodesUnreachable() && !r.mayMissSite():
		r.Warn(unreachable, n.Addr, n.Error)
	case c.members > 0 && len(c.current) >= c.members:
		r.Warn(formerAddress, n.Addr, n.Error)
	default:
		r.Warn(needed, n.Addr, n.Error)
	}
}

// judgeLeaderless warns if nodes of an initialized cluster respond but none of them knows of a leader.
func (r *Report) judgeLeaderless() {
	initialized := func(n *Reported) bool {
		return n.Health != nil && n.Health.Initialized && !IsQuarantined(n.Health)
	}
	if !r.hasLeader() && slices.ContainsFunc(r.Nodes, initialized) {
		r.WarnLeaderless()
	}
}

// WarnLeaderless warns that no leader is known.
func (r *Report) WarnLeaderless() {
	c := r.census()
	mostRun := c.voters > 0 && 2*(c.members-len(c.current)) < c.voters
	switch {
	case r.HasSites():
		r.Warn(siteNoLeader)
	case mostRun && slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.is(toldMembership) }):
		r.Warn(explained)
	case mostRun:
		r.Warn(disconnected)
	case c.voters > 0 && 2*(len(c.empty)-(c.members-c.voters)) >= c.voters:
		r.Warn(emptied, strings.Join(c.empty, ", "))
	default:
		r.Warn(noLeader, cmp.Or(strings.Join(c.silent, ", "), "the other nodes"))
	}
}

// nameUnreachable puts a member's name into the advice for its address.
func (r *Report) nameUnreachable(m kms.Member) {
	for i, f := range r.Findings {
		if f.Kind == unreachable && (f.Subject == m.APIAddr || f.Subject == m.Name) {
			r.Findings[i] = memberUnreachable.With(f.Subject, f.Args["error"], m.Name)
		}
	}
}

// membersIfAllRespond returns the members' names without asking for credentials, or nil if some may be missing.
func (r *Report) membersIfAllRespond() (members []kms.Member) {
	count := 0
	for _, n := range r.Nodes {
		h := n.Health
		if h == nil || !h.Initialized || n.LeftBehind || IsQuarantined(h) || HasWarning(h, wire.WarningMembership) {
			continue
		}

		count = max(count, h.Members)
		if !slices.ContainsFunc(members, func(m kms.Member) bool { return m.Name == h.Name }) {
			members = append(members, kms.Member{Name: h.Name})
		}
	}

	if len(members) != count {
		return nil
	}
	return members
}

// adviseFormerMembers corrects the advice for addresses that belong to no member, as after a removal. Nodes that a
// failover left behind are no members either, but must be kept.
func (r *Report) adviseFormerMembers(members []kms.Member) {
	var addrs, removed []string
	heard := map[string]bool{}
	for _, n := range r.Nodes {
		switch h := n.Health; {
		case h == nil:
		case slices.ContainsFunc(members, func(m kms.Member) bool { return m.Name == h.Name }):
			addrs = append(addrs, n.Addr)
			heard[h.Name] = true
		case h.Initialized && !n.LeftBehind && !IsQuarantined(h) && HasWarning(h, wire.WarningMembership):
			removed = append(removed, h.Name)
		}
	}

	// A member that has not responded may be behind any of the other addresses.
	if !r.Writes || len(heard) == 0 || len(heard) < len(members) || r.mayMissSite() {
		return
	}

	cause := noMember.With("", text.ShellWord(cmp.Or(r.Profile, "PROFILE")), text.ShellWord(strings.Join(addrs, ",")))
	for i, f := range r.Findings {
		if f.is(unreachable, needed, formerAddress) || (f.Subject != "" && slices.Contains(removed, f.Subject)) {
			r.Findings[i].attribute(cause)
		}
	}
}

// JudgeUnasked compares the members with the queried addresses. It warns about members that were not queried and are
// down or sealed.
func (r *Report) JudgeUnasked(members []kms.Member) {
	r.adviseFormerMembers(members)

	for _, m := range members {
		r.unasked = r.unasked || !r.Asked(m)
		switch {
		case r.Asked(m), r.isAway(m.Name):
		case !m.Healthy:
			r.Warn(unwell, m.Name, cmp.Or(m.Reason, "no leader reports its status"))
		case m.Sealed:
			r.Warn(sealedUnasked, m.Name)
		}
	}
}

// Asked reports whether the member's address was queried.
func (r *Report) Asked(m kms.Member) bool {
	return slices.ContainsFunc(r.Nodes, func(n *Reported) bool {
		return n.Addr == m.APIAddr || n.Health != nil && n.Health.Name == m.Name
	})
}
