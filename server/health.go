package server

import (
	"crypto/fips140"
	"net/url"
	"strings"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/backup"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/server/config"
)

// Health implements sys.Node.
func (n *node) Health() sys.Health {
	h := n.health(n.cluster.Status())
	h.Members, h.Voters, h.Votes = n.cluster.Census()
	h.ListsNoPeers = h.Members > 1 && len(n.cfg.Peers) <= 1 && !n.cfg.Replica
	return h
}

// health computes the result of Health from the given cluster status.
func (n *node) health(st cluster.Status) sys.Health {
	_, revision, configErr := n.sealConfig()
	h := sys.Health{Name: n.cfg.Name, Version: n.version, Initialized: n.initialized(revision), Sealed: n.catalog.Sealed(),
		Leader: st.Leader, LeaderName: st.LeaderName, CanWrite: st.CanWrite, AppliedIndex: st.Applied,
		LagSeconds: st.Lag.Seconds(), FIPS: fips140.Enabled(), Level: levelAnswer(n.cluster.LevelsSeen()),
		Backup: n.Backups.State(), AutoUnseal: n.autoUnsealer.State(), AutoUnsealStopped: n.autoUnsealer.Stopped()}
	h.Warning, h.Warnings = n.warnings(st, h.Initialized).fields()
	if id := n.dir.ClusterID(); id != "" {
		all := append([]string{id}, n.autoUnsealer.Clusters()...)
		h.UnsealClusters = &all
		h.Epoch, _ = n.dir.Epochs()
	}
	h.WouldNotStart = n.watch.wouldNotStart.Load()
	switch held := n.dir.OperatorSeal(); {
	case !h.Sealed:
	case held.Cluster:
		h.SealedBy = wire.SealedByClusterSeal
	case held.Damaged:
		h.SealedBy = wire.SealedByDamage
	case held.Node:
		h.SealedBy = wire.SealedByOperator
	}
	lease := n.lease()
	blocked := n.audit.Blocked()
	stopping := n.stopping.Load()
	h.CanServeCrypto = h.Initialized && !h.Sealed && lease == nil && !blocked && !stopping
	if port := n.kmipPort.Load(); port != nil {
		_, _ = port.update() // Whoever sees a healthy node can connect at once. Accept reports a failure.
	}
	h.HasKeys = backup.HasKeys(n.fsm.View())
	h.UnreachablePeers = n.unreachablePeers()
	h.Site = n.cfg.Site
	h.MissesSite = n.cluster.MissesSite()
	if left, cutOff := n.cluster.CutOff(); cutOff && !h.Sealed {
		h.CutOff, h.ServesForSeconds = true, left.Seconds()
	}
	switch {
	case stopping:
		h.Reason = "stopping"
	case !h.Initialized && st.Quarantined == "" && st.DiskTrouble == "":
		// Quarantine or disk trouble can keep a new node from receiving the state of an initialized cluster. So report
		// "not initialized" only if the node has neither problem.
		h.Reason = string(kms.CodeNotInitialized)
	case configErr != nil:
		h.Reason = "seal_config"
	case st.Quarantined != "":
		h.Reason = string(rpc.KindQuarantined)
	case st.DiskTrouble != "":
		h.Reason = string(rpc.KindDisk)
	case n.partition.problem() != "":
		h.Reason = string(wire.WarningPartition)
	case h.Sealed:
		h.Reason = string(kms.CodeSealed)
	case blocked:
		h.Reason = string(kms.CodeAuditBlocked)
	case st.Split:
		h.Reason = string(rpc.KindSplit)
	case lease != nil:
		h.Reason = string(kms.CodeNoLease)
	case st.BelowFloor:
		h.Reason = string(kms.CodeLevelNotTaken)
	case !st.CanWrite:
		h.Reason = string(kms.CodeNoQuorum)
	case !st.ClockOK:
		h.Reason = "clock"
	}
	h.CanWrite = h.CanWrite && h.Initialized && !h.Sealed && !blocked && n.partition.problem() == ""
	return h
}

// lease returns an error unless the gate would serve a request without asking the leader.
func (n *node) lease() error { return gateNode{n.cluster, n.partition}.Lease() }

// unreachablePeers returns a list even if it is empty.
func (n *node) unreachablePeers() *[]wire.UnreachablePeer {
	all := []wire.UnreachablePeer{}
	for _, r := range n.cluster.Reach() {
		if r.Failure != "" {
			all = append(all, wire.UnreachablePeer{Name: r.Name, Addr: r.Addr, Error: r.Failure,
				AnsweredBy: r.AnsweredBy})
		}
	}
	return &all
}

// isOwnHost reports whether a Host header names this node: the host of api_addr, a name in the node's certificate, or a
// loopback address.
func (n *node) isOwnHost(host string) bool {
	at := url.URL{Host: host}
	if u, err := url.Parse(n.cfg.APIAddr); err == nil && strings.EqualFold(u.Hostname(), at.Hostname()) ||
		config.IsLoopback(at.Hostname()) {
		return true
	}
	c := n.files.api.Load()
	return c != nil && c.cert.Leaf.VerifyHostname(at.Hostname()) == nil
}
