package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/server/anchor"
	"github.com/lockstep-kms/lockstep/server/peerunseal"
	"github.com/lockstep-kms/lockstep/server/rejoin"
	"github.com/lockstep-kms/lockstep/service"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/auth/limit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/autounseal"
	"github.com/lockstep-kms/lockstep/server/backup"
	"github.com/lockstep-kms/lockstep/server/ceremonies"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/collect"
	"github.com/lockstep-kms/lockstep/server/config"
	"github.com/lockstep-kms/lockstep/server/disk"
	"github.com/lockstep-kms/lockstep/server/kmserr"
	"github.com/lockstep-kms/lockstep/server/memory"
	"github.com/lockstep-kms/lockstep/server/metrics"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// node implements sys.Node (init, unseal and health) and gate.Cluster, and most of service.Cluster. It manages this
// node's seal, its cluster membership, and the relay of key shares to other nodes.
type node struct {
	*backup.Keeper

	cfg          config.Node
	version      string
	log          *slog.Logger
	files        *configFiles // nil in unit tests
	dir          *storage.Dir
	fsm          *fsm.FSM
	catalog      *catalog.Catalog
	cluster      *cluster.Node
	transport    *transport.Transport
	unsealer     *seal.Unsealer
	runs         atomic.Pointer[[]storage.Run] // nil until the node is up
	relay        *seal.Relay
	seen         seenAddresses
	collector    *collect.Collector
	ceremonies   *ceremonies.Node
	rejoins      *rejoin.Node
	audit        *audit.Log
	events       *eventRecorder
	service      *service.Service
	anchors      *anchor.Keeper
	watch        *problemWatcher
	partition    *partitionGuard
	gossip       *transport.Gossip
	metrics      *metrics.Metrics
	disks        *disk.Disks
	memory       *memory.Monitor
	doors        *door.Door           // set when the API opens
	autoUnsealer *autounseal.Unsealer // nil unless the node has an auto-unseal provider
	peerUnsealer *peerunseal.Sponsor
	limiters     map[string]*door.Limiter // by queue name in the metrics; not modified once the API is open
	apiTLS       atomic.Pointer[tls.Config]
	kmipPort     atomic.Pointer[kmipPort]
	kmipTLS      atomic.Pointer[tls.Config]

	refusalLogLimit *limit.Quota // limits log lines about client certificates that a sealed node rejects

	stopping atomic.Bool // shutdown has begun; the API is still served for clients that have not noticed
	closed   atomic.Bool // the catalog has been sealed for shutdown

	barrierLock     chan struct{} // capacity 1; held while the node is being unsealed or sealed
	decrypting      atomic.Bool   // an unseal is decrypting the records, which can take long
	sealConfigCache atomic.Pointer[cachedSealConfig]
	sealHistory     sealHistory

	limitMeter limitMeter
	backlog    backlogMeter

	sharesProcess bool               // see TestHooks
	logOptions    storage.LogOptions // likewise
}

// lockBarrier acquires the lock that serializes sealing and unsealing. The lock is a channel, because the simulated
// time of tests does not advance while a goroutine is blocked on a mutex. Time must advance, because the lock's holder
// waits for other nodes.
func (n *node) lockBarrier() (unlock func()) {
	n.barrierLock <- struct{}{}
	return func() { <-n.barrierLock }
}

// cachedSealConfig caches the decoded seal configuration of one revision.
type cachedSealConfig struct {
	revision uint64
	config   seal.Config
	err      error
}

// sealConfig returns the cluster's seal configuration; revision 0 means that there is none.
func (n *node) sealConfig() (seal.Config, uint64, error) {
	rec, ok := n.fsm.View().Get(fsm.KindSealConfig, catalog.SealConfigID)
	if !ok {
		return seal.Config{}, 0, nil
	}
	if got := n.sealConfigCache.Load(); got != nil && got.revision == rec.Revision {
		return got.config, got.revision, got.err
	}
	c, err := seal.DecodeConfig(rec.Body)
	n.sealConfigCache.Store(&cachedSealConfig{revision: rec.Revision, config: c, err: err})
	return c, rec.Revision, err
}

// initialized reports whether the cluster has keys. revision is the revision of the seal configuration, or 0 if the
// node has none. A freshly started node may not have loaded the configuration yet, so a cluster ID in the data
// directory counts too.
func (n *node) initialized(revision uint64) bool { return revision > 0 || n.dir.ClusterID() != "" }

// errNoSealConfig returns the error that explains why the node has no seal configuration.
func (n *node) errNoSealConfig() error {
	if why := n.cluster.Status().Quarantined; why != "" && n.initialized(0) {
		return kms.Errorf(kms.CodeUnavailable, "This node is quarantined: %s.", why)
	}
	if n.initialized(0) && n.cfg.Site != "" {
		return kms.Errorf(kms.CodeUnavailable, "This node can be unsealed once it reaches a leader. If the voting "+
			"site is lost, see 'lockstep operator site failover --help'.")
	}
	if n.initialized(0) {
		return kms.Errorf(kms.CodeUnavailable, "This node has not heard from the cluster since it was started; it "+
			"can be unsealed once it reaches a leader. Run 'lockstep doctor' to check the network. If most voters "+
			"are lost, see 'lockstep operator failover --help'.")
	}
	if n.cfg.Site != "" {
		return kms.Errorf(kms.CodeNotInitialized, "This node has no keys. If the cluster already runs at another "+
			"site, add that site's nodes to this node's 'peers' setting. Run 'lockstep operator init' only if this "+
			"is a new cluster.")
	}
	if !n.cluster.Status().Member {
		return kms.Errorf(kms.CodeNotInitialized, "This node is not initialized, and has not joined a cluster yet. "+
			"Run 'lockstep doctor' with the addresses of all nodes.")
	}
	return kms.Errorf(kms.CodeNotInitialized, "The cluster is not initialized yet. Check that its data volumes are "+
		"mounted. If its nodes lost their disks, restore a backup. Run 'lockstep operator init' only if this is a "+
		"new cluster.")
}

// SealStatus implements sys.Node.
func (n *node) SealStatus() sys.SealStatus {
	c, revision, err := n.sealConfig()
	if revision == 0 || err != nil {
		return sys.SealStatus{Initialized: n.initialized(revision), Sealed: true}
	}
	return n.sealStatusFor(c, n.unsealer.Status(c))
}

func (n *node) sealStatusFor(c seal.Config, p seal.Progress) sys.SealStatus {
	// Read this flag before calling Sealed. The flag is cleared only after the node is unsealed. In the opposite order,
	// a freshly unsealed node could appear sealed and idle.
	decrypting := n.decrypting.Load()
	s := sys.SealStatus{Initialized: true, Sealed: n.catalog.Sealed(), Threshold: int(c.Threshold), Shares: int(c.Shares),
		Progress: p.Progress, AttemptLabel: p.AttemptLabel}
	s.Opening = s.Sealed && decrypting
	if s.Sealed && !s.Opening {
		s.Expired = p.Expired
	}
	if !p.ExpiresAt.IsZero() {
		at := p.ExpiresAt.UTC().Truncate(time.Second)
		s.ExpiresAt = &at
	}
	return s
}

// Unseal implements sys.Node.
func (n *node) Unseal(ctx context.Context, who sys.Caller, share string, cluster bool, attempt string) (*sys.UnsealAnswer, error) {
	if err := n.audit.Healthy(); err != nil {
		return nil, err
	}
	rec := n.newCallRecord(ctx, who, eventUnseal, audit.Bool("cluster", cluster))
	answer, err := n.unseal(ctx, share, cluster, attempt)
	if err != nil {
		addSealStatus(rec, n.SealStatus())
	} else {
		addSealStatus(rec, answer.SealStatus)
	}
	if err := n.finishRecord(ctx, rec, err); err != nil {
		return nil, err
	}
	return answer, nil
}

func (n *node) unseal(ctx context.Context, share string, cluster bool, attempt string) (*sys.UnsealAnswer, error) {
	given := time.Now()
	c, err := n.configToUnseal(ctx)
	if err != nil {
		return nil, err
	}
	p, open, err := n.submitShare(ctx, c, share, attempt, time.Since(given))
	e, _ := errors.AsType[*kms.Error](err)
	if e != nil && e.Code == kms.CodeShareSuperseded && backup.IsRekeying(n.fsm.View()) {
		err = kms.Errorf(e.Code, "%s A rekey is unfinished. Its new shares work only after you unseal with the old "+
			"shares and run 'lockstep operator rekey finish'.", e.Message)
	}
	if cluster && (err == nil || kms.CodeOf(err) == kms.CodeShareDuplicate) {
		// Relay a duplicate share too, because other nodes may still lack it.
		if relayErr := n.relay.Add(c, share); relayErr != nil && err == nil {
			err = relayErr
		}
	}
	if open != nil { // Unseal only after the relay has the share, so that all nodes decrypt at the same time.
		err = cmp.Or(open(), err)
	}
	if err != nil {
		return nil, err
	}
	if !n.catalog.Sealed() && cluster {
		p.Progress = n.relay.Held()
	}
	answer := &sys.UnsealAnswer{SealStatus: n.sealStatusFor(c, p), AttemptID: p.AttemptID}
	if cluster {
		answer.NotRelayed = n.strangers(ctx)
		answer.Expired = max(answer.Expired, n.relay.Expired())
	}
	return answer, nil
}

// configToUnseal returns the seal configuration against which a share is checked. A node that is still catching up
// after a start waits first, because its configuration may be out of date. A node that missed a rekey would reject
// valid shares. A node that missed a restore would be sealed again at once. If there is no leader, the node uses its
// local state.
func (n *node) configToUnseal(ctx context.Context) (seal.Config, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // less than the clients' timeout of 15 s
	defer cancel()
	for n.cluster.CatchingUp() && n.cluster.Confirm(ctx) != nil {
		if !transport.Pause(ctx, 50*time.Millisecond) {
			return seal.Config{}, kms.Errorf(kms.CodeUnavailable,
				"This node is still catching up with the cluster; submit the share again in a moment.")
		}
	}
	c, revision, err := n.sealConfig()
	if err == nil && revision == 0 {
		err = n.errNoSealConfig()
	}
	return c, err
}

// submitShare passes one share to this node's unsealer. The age is the time since the share was given to the cluster.
// If the node needs no more shares, the share is only validated. When the share completes the threshold, submitShare
// returns the function open. The caller must call it to unseal the node.
func (n *node) submitShare(ctx context.Context, c seal.Config, share, attempt string,
	age time.Duration) (p seal.Progress, open func() error, err error) {
	if n.decrypting.Load() || !n.catalog.Sealed() {
		return seal.Progress{Threshold: int(c.Threshold), Shares: int(c.Shares)}, nil, c.CheckShare(share)
	}
	var barrier *seal.Barrier
	seals, err := n.sealHistory.unlessSealedWithin(age, func() (err error) {
		p, barrier, err = n.unsealer.Submit(c, share, attempt)
		return err
	})
	if err != nil {
		return p, nil, err
	}
	n.log.InfoContext(ctx, "a share was accepted", "progress", p.Progress, "threshold", int(c.Threshold), "attempt", p.AttemptLabel)
	if barrier == nil {
		return p, nil, nil
	}
	return p, func() error { return n.completeUnseal(ctx, c, barrier, seals) }, nil
}

// sealHistory tracks when this node was last sealed on purpose, so that shares submitted earlier cannot unseal it
// again. Another node may still be relaying such shares, or this node may still be processing them.
type sealHistory struct {
	mu           sync.Mutex
	count        int       // guarded by mu
	lastSealedAt time.Time // guarded by mu; has a monotonic clock reading
	cancelUnseal func()    // guarded by mu; cancels the most recent unseal
}

// unlessSealedWithin returns an error if the node was sealed recently: the parameter age says how far to look back.
// Otherwise it runs f. The node cannot be sealed while f runs. count is the number of times that the node has been
// sealed.
func (s *sealHistory) unlessSealedWithin(age time.Duration, f func() error) (count int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.count > 0 && time.Since(s.lastSealedAt) <= age {
		return s.count, errSealedAfterShare()
	}
	return s.count, f()
}

// record notes that the node is being sealed, cancels any unseal in progress, and runs f, which discards the collected
// shares.
func (s *sealHistory) record(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.count, s.lastSealedAt = s.count+1, time.Now()
	if s.cancelUnseal != nil {
		s.cancelUnseal()
	}
	f()
}

// untilNextSeal returns a context that is cancelled when the node is next sealed, but not when ctx is cancelled.
func (s *sealHistory) untilNextSeal(ctx context.Context) context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, s.cancelUnseal = context.WithCancel(context.WithoutCancel(ctx))
	return ctx
}

// notSealedSince reports whether the number of times that the node was sealed still equals count, an earlier result of
// unlessSealedWithin.
func (s *sealHistory) notSealedSince(count int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.count == count
}

func errSealedAfterShare() error {
	return kms.Errorf(kms.CodeConflict,
		"The node was sealed after this key share was submitted; submit the shares again to unseal it.")
}

// completeUnseal unseals the node with the keys in b, which were decrypted from configuration c. The parameter seals is
// the count from sealHistory at the time when b was obtained. If the node has been sealed again since, the unseal
// fails. The cluster's first unseal is recorded in the Raft log before any record is decrypted. From then on, init
// cannot replace the keys. The last parameter names the auto-unseal key for the audit trail. It is empty if b came from
// key shares.
func (n *node) completeUnseal(ctx context.Context, c seal.Config, b *seal.Barrier, seals int, by ...audit.Pair) error {
	defer n.lockBarrier()()
	if !n.catalog.Sealed() {
		b.Wipe()
		return nil
	}
	unsealCtx := n.sealHistory.untilNextSeal(ctx) // Decrypting the records continues even if the caller stops waiting.
	err := n.activateSealConfig(ctx, c, b)
	if err == nil && !n.sealHistory.notSealedSince(seals) {
		err = errSealedAfterShare()
	}
	if err != nil {
		b.Wipe()
		return err
	}
	n.decrypting.Store(true)
	defer n.decrypting.Store(false)
	// Accept shares again as soon as the unseal is cancelled.
	defer context.AfterFunc(unsealCtx, func() { n.decrypting.Store(false) })()
	n.log.InfoContext(ctx, "decrypting the records")
	// Note now which members are unsealed, so that this node can unseal them after a restart. In a rolling restart, the
	// next member may go down as soon as this node serves.
	n.peerUnsealer.ProbeAll(unsealCtx, b, c.Wrappers)
	n.freeRestoredUpload()
	switch err := n.catalog.Unseal(unsealCtx, b); { // Unseal wipes b on failure.
	case n.closed.Load(): // The server has shut down, so nothing else would wipe the keys.
		n.catalog.Seal()
		return errSealedAfterShare()
	case unsealCtx.Err() != nil:
		return errSealedAfterShare()
	case err != nil:
		return kms.AsError(err)
	}
	n.cluster.Unsealed()
	n.log.InfoContext(ctx, "the node is unsealed")
	if len(by) == 0 {
		n.updateOperatorSeal(autounseal.Unseal(n.cluster.LogNow()))
	}
	n.recordEvent(eventUnsealed, by...)
	n.anchors.Wake()
	n.watch.wake()
	return nil
}

// activateSealConfig marks the seal configuration as activated. The mark means that its shares have unsealed a node,
// and that init cannot replace the keys any more. It returns an error if b does not hold the cluster's current keys.
func (n *node) activateSealConfig(ctx context.Context, was seal.Config, b *seal.Barrier) error {
	for {
		c, revision, err := n.sealConfig()
		switch {
		case err != nil:
			return err
		case c.SetID != was.SetID:
			return kms.Errorf(kms.CodeShareSuperseded,
				"A newer set of key shares has replaced this set; submit shares from the new set.")
		case c.Activated:
			return b.Verify(c)
		}
		marked, err := b.MarkActivated(c)
		if err != nil {
			return err
		}
		body, err := marked.Encode()
		if err != nil {
			return err
		}
		txn := &fsm.Txn{Event: changeActivated, Based: n.cluster.LogNow(),
			Guards: []fsm.Guard{{Kind: fsm.KindSealConfig, ID: catalog.SealConfigID, Revision: revision}},
			Writes: []fsm.Write{{Kind: fsm.KindSealConfig, ID: catalog.SealConfigID, Revision: n.fsm.View().NextRevision(fsm.KindSealConfig, catalog.SealConfigID), Body: body}}}
		if _, err := rand.Read(txn.ID[:]); err != nil {
			return err
		}
		out, err := n.cluster.Propose(ctx, txn)
		if err != nil {
			return kmserr.From(err)
		}
		if out.Status == fsm.Applied || out.Status == fsm.Repeated {
			return nil
		}
		// The configuration was changed concurrently. Wait until that change is applied here, then retry.
		if err := n.fsm.Wait(ctx, out.Index); err != nil {
			return kms.Errorf(kms.CodeUnavailable,
				"The node did not catch up in time; submit the shares again.").WithCause(err)
		}
	}
}

// CancelUnseal implements sys.Node.
func (n *node) CancelUnseal(ctx context.Context, who sys.Caller, attempt string) error {
	if err := n.audit.Healthy(); err != nil {
		return err
	}
	rec := n.newCallRecord(ctx, who, eventCancelUnseal)
	addSealStatus(rec, n.SealStatus())
	return n.finishRecord(ctx, rec, n.unsealer.Cancel(attempt))
}

// SealedMembers implements sys.Node.
func (n *node) SealedMembers(ctx context.Context, who sys.Caller, chain []*x509.Certificate) (*kms.MembersAnswer, error) {
	rec := n.newCallRecord(ctx, who, kms.OpReadMembers.Name)
	rec.ReadOnly = true
	answer, err := n.listMembersWhileSealed(ctx, chain, &rec.Identity)
	if err := n.finishRecord(ctx, rec, err); err != nil {
		return nil, err
	}
	return answer, nil
}

// listMembersWhileSealed lists the members for a caller who presents an operator certificate from the configured client
// CA. It stores the operator's identity in the parameter who.
func (n *node) listMembersWhileSealed(ctx context.Context, chain []*x509.Certificate,
	who *audit.Identity) (*kms.MembersAnswer, error) {
	roots := x509.NewCertPool() // an empty pool trusts no CA
	if api := n.files.api.Load(); api != nil && api.pool != nil {
		roots = api.pool
	}
	_, err := auth.VerifyClient(chain, roots, time.Now())
	var id transport.Identity
	if err == nil {
		id, err = transport.IdentityOf(chain[0])
	}
	if err == nil && id.Role != transport.RoleOperator {
		err = fmt.Errorf("the certificate names %s, not an operator", id)
	}
	if err != nil {
		if ok, _ := n.refusalLogLimit.Take(""); ok {
			n.log.InfoContext(ctx, "an identity was refused", "reason", kms.Printable(err.Error()))
		}
		return nil, kms.Errorf(kms.CodeUnauthenticated, "While the node is sealed, it shows the members only to callers with an operator's client certificate ('lockstep cert operator').")
	}
	*who = audit.Identity{Type: "Operator", PrincipalID: id.Name}
	members, err := n.Members(ctx)
	return &kms.MembersAnswer{Members: members}, err
}

// Members implements gate.Cluster.
func (n *node) Members(ctx context.Context) ([]kms.Member, error) {
	members, err := n.cluster.Members(ctx)
	if err != nil {
		return nil, kmserr.From(err)
	}
	out := make([]kms.Member, 0, len(members))
	for _, m := range members {
		out = append(out, kms.Member{ID: m.ID, Name: m.Name, APIAddr: m.APIAddr, Voter: m.Voter, Leader: m.Leader,
			Site: m.Site, Standby: m.Standby, Silent: m.Silent, LowOnSpace: m.LowOnSpace,
			Sealed: m.Sealed, Healthy: m.Healthy, AppliedIndex: m.Applied, Version: m.Version, Reason: m.Trouble, Demoted: m.Demoted, Replica: m.Replica})
	}
	return out, nil
}

// AllowMember implements service.Cluster.
func (n *node) AllowMember(ctx context.Context, name string) (uint64, error) {
	index, err := n.cluster.Allow(ctx, name)
	return index, kmserr.From(err)
}

// RemoveMember implements service.Cluster.
func (n *node) RemoveMember(ctx context.Context, name string) (uint64, error) {
	index, err := n.cluster.Remove(ctx, name)
	return index, kmserr.From(err)
}

// SetVote implements service.Cluster.
func (n *node) SetVote(ctx context.Context, name string, vote bool) (uint64, error) {
	index, err := n.cluster.SetVote(ctx, name, vote)
	return index, kmserr.From(err)
}

// TransferLeadership implements service.Cluster.
func (n *node) TransferLeadership(ctx context.Context, name string) (string, error) {
	leader, err := n.cluster.TransferLeadership(ctx, name)
	return leader, kmserr.From(err)
}

// Seal implements service.Cluster. This node is sealed last.
func (n *node) Seal(ctx context.Context, cluster bool) (kms.SealAnswer, error) {
	answer := kms.SealAnswer{Sealed: []string{n.cfg.Name}}
	if cluster {
		// Record the cluster-wide seal before contacting the others. A node that starts in the meantime asks this node
		// whether the cluster is sealed, and must not unseal itself.
		n.updateOperatorSeal(autounseal.Seal(true, n.cluster.LogNow()))
		n.relay.Drop()
		names := n.otherMembers(ctx)
		errs := make([]error, len(names))
		var wg sync.WaitGroup
		for i, name := range names {
			wg.Go(func() { errs[i] = n.sealMember(ctx, name) })
		}
		wg.Wait()
		for i, name := range names {
			if errs[i] != nil {
				n.log.WarnContext(ctx, "a member could not be sealed", "member", name, "error", errs[i])
				answer.Unreachable = append(answer.Unreachable, name)
				continue
			}
			answer.Sealed = append(answer.Sealed, name)
		}
	}
	n.sealOnPurpose(ctx, n.cfg.Name, cluster)
	return answer, nil
}

// sealMember seals another node, allowing time for its running requests to finish.
func (n *node) sealMember(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, sealTimeout)
	defer cancel()
	_, err := n.transport.Call(ctx, name, methodSeal, nil)
	return err
}

// sealLocal seals this node. It discards all shares, stops accepting requests, gives running requests a grace period,
// and then wipes all secrets. A node that is already sealed still discards its shares. The last parameter names the
// node that received the seal request.
func (n *node) sealLocal(ctx context.Context, by string) {
	defer n.releaseMemorySoon()
	n.relay.Drop()
	n.sealHistory.record(n.unsealer.Close)
	defer n.collector.Wipe("the node was sealed")
	defer n.lockBarrier()()
	if n.catalog.Sealed() {
		return
	}
	if n.cluster.Status().CanWrite {
		// Save the key usage only if the cluster accepts writes, so that a futile attempt does not delay an emergency
		// seal.
		n.writeUsage(context.WithoutCancel(ctx), finalUsageWriteTimeout)
	}
	n.catalog.Seal()
	n.anchors.Forget()
	n.log.InfoContext(ctx, "the node is sealed", "by", by)
	n.recordEvent(eventSealed, audit.Pair{Key: "reason", Value: "asked by " + by})
}

// clusterHasNoKeys reports whether the cluster has no keys yet, because it has been neither initialized nor restored.
func (n *node) clusterHasNoKeys() bool {
	_, revision, _ := n.sealConfig()
	return !n.initialized(revision)
}
