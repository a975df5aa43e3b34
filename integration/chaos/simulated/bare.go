package simulated

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/server"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// runBare runs a node without the server around it, until ctx ends. It wires the node as package server does.
func (p *process) runBare(ctx context.Context, cfg config.Node, hooks server.TestHooks) (err error) {
	cert, certErr := tls.LoadX509KeyPair(cfg.PeerTLS.CertFile, cfg.PeerTLS.KeyFile)
	authority, caErr := os.ReadFile(cfg.PeerTLS.CAFile)
	must(errors.Join(certErr, caErr))
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(authority)

	dir, err := storage.Open(cfg.DataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	log := hooks.Logger.With("node", cfg.Name)
	state := fsm.New(fsm.Options{})
	var peers []cluster.Peer
	for _, peer := range cfg.Peers {
		peers = append(peers, cluster.Peer{Name: peer.Name, Addr: peer.Addr})
	}
	id := cluster.NewIdentity(cluster.IdentityConfig{Name: cfg.Name, APIAddr: cfg.APIAddr, PeerAddr: cfg.PeerAddr,
		Version: hooks.Version, Site: cfg.Site, Peers: peers, Replica: cfg.Replica, Dir: dir, FSM: state,
		KeyHash: sha256.Sum256(cert.Leaf.RawSubjectPublicKeyInfo)})
	wire, err := transport.New(transport.Config{Listener: hooks.PeerListener, Cert: cert, CA: pool, Name: cfg.Name,
		Local: id.Hello, Check: id.Check, Ready: id.Ready, Resolve: id.Resolve, Dial: hooks.Dial,
		Intercept: hooks.Intercept, Logger: log})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, wire.Close()) }()

	timing := cluster.Timing{HeartbeatTimeout: cfg.Raft.HeartbeatTimeout, ElectionTimeout: cfg.Raft.ElectionTimeout,
		CommitTimeout: cfg.Raft.CommitTimeout, TrailingLogs: cfg.Raft.TrailingLogs,
		Checkpoint:        cfg.Raft.CheckpointInterval,
		SnapshotThreshold: cfg.Raft.SnapshotThreshold, SnapshotInterval: cfg.Raft.SnapshotInterval}
	hooks.Timing(&timing)
	timing.Contact, timing.PromotionDelay = 3*time.Second, 200*time.Millisecond
	if timing.HeartbeatTimeout == chaos.PausedTimeout {
		timing.LeaderLease = chaos.PausedTimeout
	}
	node, err := cluster.Open(cluster.Config{Identity: id, Transport: wire, Opened: unsealed{state}, Clock: hooks.Clock,
		RevocationBound: func() time.Duration { return 10 * time.Second }, Timing: timing, Log: hooks.Log, Logger: log,
		Probe: hooks.Probe, ApplyHook: p.stallApply})
	if err != nil {
		return err
	}
	p.bare.Store(&chaos.BareNode{Node: node, State: state})
	// Only directories that belong to a cluster compare their epochs.
	if dir.ClusterID() == "" && state.Wait(ctx, 2) == nil {
		err = errors.Join(dir.SetEpochs(state.View().Began(), 0), dir.SetClusterID(strings.Repeat("c1", 16)))
		wire.Recheck()
	}
	if err == nil {
		<-ctx.Done()
	}
	p.bare.Store(nil)
	return errors.Join(err, node.Close())
}

// unsealed implements cluster.Opened for a node whose state needs no opening.
type unsealed struct{ state *fsm.FSM }

func (u unsealed) OpenedIndex() uint64 { return u.state.View().Index() }

func (u unsealed) WaitOpened(ctx context.Context, index uint64) error {
	return u.state.Wait(ctx, index)
}

func (unsealed) Sealed() bool { return false }
