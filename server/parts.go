package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/audit/index"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/limit"
	"github.com/lockstep-kms/lockstep/auth/oidc"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/server/backup"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/kmserr"
	"github.com/lockstep-kms/lockstep/server/rejoin"
	"github.com/lockstep-kms/lockstep/service"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/iam"
	"github.com/lockstep-kms/lockstep/service/operator"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// openDir locks the data directory.
func (s *Server) openDir(cfg config.Node) error {
	dir, err := storage.Open(cfg.DataDir)
	if err != nil {
		return err
	}
	s.node.dir = dir
	s.closeOnShutdown("data directory", dir.Close)
	return nil
}

// openState opens the components that store and replicate records: the state machine, catalog, transport, cluster node
// and gossip.
func (s *Server) openState(cfg config.Node, hooks TestHooks) error {
	n, dir := s.node, s.node.dir
	n.sharesProcess = hooks.SharesProcess
	n.logOptions = hooks.Log
	n.fsm = fsm.New(fsm.Options{Fatal: s.stop, Logger: s.logs.Of("fsm"), Applied: hooks.Applied})
	n.catalog = catalog.New(n.fsm, cfg.Partition, s.logs.Of("catalog"))
	n.catalog.OnKeysLost(func(err error) {
		if errors.Is(err, catalog.ErrRestored) {
			n.sealAfterRestore()
			return
		}
		n.log.Error("the cluster has switched to keys that this node does not have", "error", err)
		n.sealLocal(context.Background(), "the cluster, whose rekey was finished without this node")
	})
	s.closeOnShutdown("catalog", func() error { n.closed.Store(true); n.catalog.Seal(); return nil })

	peer := n.files.peer.Load()
	identity := cluster.NewIdentity(cluster.IdentityConfig{Name: cfg.Name, APIAddr: cfg.APIAddr, PeerAddr: cfg.PeerAddr,
		Version: hooks.Version, Level: hooks.Level, Site: cfg.Site, Sponsors: rejoin.Sponsors(dir),
		Peers: expectedPeers(cfg), Replica: cfg.Replica, Dir: dir, FSM: n.fsm, KeyHash: keyHash(peer.cert)})
	var err error
	n.transport, err = transport.New(transport.Config{Listen: cfg.PeerListen, Listener: hooks.PeerListener,
		Cert: peer.cert, CA: peer.pool, Name: cfg.Name,
		MaxFrame: maxFrame, Local: identity.Hello, Check: identity.Check, Ready: identity.Ready,
		Resolve: identity.Resolve, Dial: hooks.Dial, Intercept: hooks.Intercept, Logger: s.logs.Of("transport")})
	if err != nil {
		return fmt.Errorf("peer_listen: %w", err)
	}
	s.closeOnShutdown("transport", n.transport.Close)
	rpc.Handle(n.transport, methodPartition, transport.AnyPeer, n.servePartition)
	timing := cluster.Timing{HeartbeatTimeout: cfg.Raft.HeartbeatTimeout, ElectionTimeout: cfg.Raft.ElectionTimeout,
		CommitTimeout: cfg.Raft.CommitTimeout,
		TrailingBytes: cfg.Raft.TrailingBytes, SnapshotBytes: cfg.Raft.SnapshotBytes,
		TrailingLogs: cfg.Raft.TrailingLogs, SnapshotThreshold: cfg.Raft.SnapshotThreshold,
		SnapshotInterval: cfg.Raft.SnapshotInterval, Checkpoint: cfg.Raft.CheckpointInterval, LevelDelay: cfg.LevelSoak}
	if hooks.Timing != nil {
		hooks.Timing(&timing)
	}
	logOptions := hooks.Log
	logOptions.Logger, logOptions.OnAppend = s.logs.Of("storage"), n.metrics.LogAppended
	n.cluster, err = cluster.Open(cluster.Config{Identity: identity, Transport: n.transport, Opened: n.catalog,
		RevocationBound: n.revocationBound, LongestRevocationBound: n.longestRevocationBound,
		UnfitReason: n.unfitReason, RecordChange: n.recordChange, RecordAdopted: n.recordAdopted,
		Clock: hooks.Clock, Timing: timing, Log: logOptions, Logger: s.logs.Of("replica"),
		RaftLogger: s.logs.Of("raft"), Events: n.onClusterEvent, Probe: hooks.Probe})
	if err != nil {
		return err
	}
	s.closeOnShutdown("replica", n.cluster.Close)
	s.runInBackground("comparison of partitions", n.comparePartitions)
	n.unsealer = seal.NewUnsealer(hooks.UnsealExpiry, cfg.AllowUnlockedMemory)
	n.unsealer.OnExpiry = func(shares int) {
		n.log.Warn("key shares expired before there were enough; their holders must submit them again",
			"shares", shares)
	}
	s.closeOnShutdown("unsealer", func() error { n.unsealer.Close(); return nil })
	n.loadSeenAddresses()
	s.runInBackground("saving of addresses", n.saveSeenAddresses)
	n.relay = seal.NewRelay(seal.RelayConfig{Members: n.recipients, Sealed: n.askSealed, Deliver: n.deliverShare,
		Expiry:        hooks.UnsealExpiry,
		AllowUnlocked: cfg.AllowUnlockedMemory, Logger: s.logs.Of("seal")})
	s.closeOnShutdown("relay", func() error { n.relay.Close(); return nil })
	s.runInBackground("binding of the data directory", n.bindDirectory)
	gossip, err := transport.NewGossip(n.transport, transport.GossipConfig{Name: cfg.Name, Advertise: cfg.PeerAddr,
		Seeds: func() []string { return gossipSeeds(cfg) }, Logger: s.logs.Of("gossip")})
	if err != nil {
		return err
	}
	n.gossip = gossip
	identity.Hint(n.announcedAddr)
	s.closeOnShutdown("gossip", gossip.Close)
	return nil
}

// unfitReason returns why this node should not lead, or "".
func (n *node) unfitReason() string { return cmp.Or(n.auditProblem(), n.partition.problem()) }

// newService returns the service that carries out the operations of every door.
func (s *Server) newService(hooks TestHooks, auditLog *audit.Log, unsealing provider.Provider, watch operator.Watch) (
	*service.Service, error) {
	n, cfg := s.node, s.node.cfg
	reach, err := n.issuerAddressRules()
	if err != nil {
		return nil, err
	}
	keyStores, err := s.openKeyStores(reach)
	if err != nil {
		return nil, err
	}
	now := time.Now
	if hooks.Clock != nil {
		now = hooks.Clock.Wall
	}
	authenticator := auth.NewAuthenticator(auth.Options{Regions: cfg.Regions, OperatorAccount: cfg.OperatorAccountID,
		Certificates: cfg.ClientCertificates, Now: now})
	issuers := oidc.New(oidc.Config{Reach: reach, AllowLoopbackHTTP: cfg.Dev, Now: now, Logger: s.logs.Of("oidc")})
	quota := limit.QuotaConfig{PerSecond: float64(cfg.Limits.RequestsPerSecond), Burst: cfg.Limits.RequestsBurst}
	closing, refuseQueued := context.WithCancel(context.Background())
	s.refuseQueued = refuseQueued
	return service.New(gate.Config{
		Closing:       closing,
		Catalog:       n.catalog,
		Node:          gateNode{n.cluster, n.partition},
		Cluster:       n,
		Sites:         gateSites{n},
		Authenticator: authenticator,
		Audit:         auditLog,
		Collector:     n.collector,
		Partition:     cfg.Partition,
		Regions:       cfg.Regions,
		NodeName:      cfg.Name,
		Limits:        cfg.Limits.OfAccounts(),
		Backoff:       limit.NewBackoff(limit.BackoffConfig{Waiting: max(1, cfg.Limits.MaxConcurrent/4)}),
		Quota:         limit.NewQuota(quota),
		CheckGrowth:   n.memory.CheckGrowth,
		Observer:      n.metrics,
		OIDC:          issuers,
		KeyStores:     keyStores,
		Logger:        s.logs.Of("service"),
	}, &service.Controls{
		Cluster: controls{n, n.ceremonies},
		Parts: operator.Parts{Watch: watch, Trail: s.openAuditIndex(cfg), Collections: n.collector,
			Provider: unsealing, ProviderSetting: cfg.AutoUnseal},
		Doors: iam.Doors{KMIPServer: n.describeKMIP, ClientCertificates: cfg.ClientCertificates},
	}), nil
}

// newBackupKeeper returns the part of the node that saves and restores backups.
func (s *Server) newBackupKeeper() *backup.Keeper {
	n := s.node
	return &backup.Keeper{
		FSM:           n.fsm,
		Catalog:       n.catalog,
		Propose:       n.propose,
		LogNow:        n.cluster.LogNow,
		Clock:         n.cluster.Clock,
		ClusterID:     n.clusterID,
		Budgets:       n.budgets,
		ShortOfMemory: n.memory.Short,
		OldestTimes:   n.cluster.OldestTimes,
		Name:          n.cfg.Name,
		Version:       n.version,
		Partition:     n.cfg.Partition,
		AllowUnlocked: n.cfg.AllowUnlockedMemory,
		Logger:        s.logs.Of("service"),
		KeepLeaseBound: func(ctx context.Context, next time.Duration) error {
			return kmserr.From(n.cluster.KeepLeaseBound(ctx, next))
		},
	}
}

// openAuditIndex starts indexing the audit file, if one is configured, so that its records can be searched.
func (s *Server) openAuditIndex(cfg config.Node) operator.Trail {
	if cfg.Audit.File == "" {
		return nil
	}
	written := func() string { return cmp.Or(s.audit.Stats().Sinks[0].Beside, cfg.Audit.File) }
	path := written() // If the file is still being opened, it may turn out to be another node's.
	trail := index.Open(index.Options{Path: path, Logger: s.logs.Of("audit"), Running: s.audit.Running,
		Behind: func() bool { return s.audit.FileIsBehind() || written() != path }})
	s.closeOnShutdown("audit log index", trail.Close)
	return trail
}

func expectedPeers(cfg config.Node) []cluster.Peer {
	peers := make([]cluster.Peer, 0, len(cfg.Peers))
	for _, p := range cfg.Peers {
		peers = append(peers, cluster.Peer{Name: p.Name, Addr: p.Addr})
	}
	return peers
}

func gossipSeeds(cfg config.Node) []string {
	var seeds []string
	for _, p := range cfg.Peers {
		if p.Name != cfg.Name {
			seeds = append(seeds, p.Name+"="+p.Addr)
		}
	}
	return seeds
}

// revocationBound returns the setting revocation_bound, the longest time that a lease lasts. A sealed node cannot read
// the setting and returns the default.
func (n *node) revocationBound() time.Duration {
	if v := n.catalog.View(); v != nil {
		return v.RevocationBound()
	}
	return kms.DefaultRevocationBound
}

// longestRevocationBound returns the longest value of revocation_bound that may still apply to a lease on any node.
// If the setting was lowered, the old value applies until the old leases have expired. A sealed node cannot read the
// setting and returns the maximum.
func (n *node) longestRevocationBound() time.Duration {
	if v := n.catalog.View(); v != nil {
		return v.LongestRevocationBound(min(v.LogTime(), n.cluster.Clock()))
	}
	return kms.MaxRevocationBound
}
