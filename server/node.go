package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/server/anchor"
	"github.com/lockstep-kms/lockstep/server/peerunseal"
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
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/collect"
	"github.com/lockstep-kms/lockstep/server/disk"
	"github.com/lockstep-kms/lockstep/server/metrics"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/storage"
	"github.com/lockstep-kms/lockstep/transport"
)

// node is what the system door and the cluster operations act on: this node's seal, its place in
// the cluster, and the relay of shares to the others.
type node struct {
	*backup.Keeper

	cfg        Config
	version    string
	log        *slog.Logger
	files      *files // nil in tests of parts
	dir        *storage.Dir
	fsm        *fsm.FSM
	catalog    *catalog.Catalog
	cluster    *cluster.Node
	transport  *transport.Transport
	unsealer   *seal.Unsealer
	relay      *seal.Relay
	collector  *collect.Collector
	audit      *audit.Log
	events     *events
	service    *service.Service
	anchors    *anchor.Keeper
	watch      *watch
	gossip     *transport.Gossip
	metrics    *metrics.Metrics
	disks      *disk.Disks
	unattended *autounseal.Unsealer // nil when the node has no provider
	sponsor    *peerunseal.Sponsor
	gates      map[string]*door.Limiter // by the name of their queue in the metrics; immutable once the API is open
	apiTLS     atomic.Pointer[tls.Config]

	refusals *limit.Quota // lines about operators that were refused while the node was sealed

	stopping atomic.Bool // the API is served for those who have not seen it yet
	closed   atomic.Bool // the catalog was sealed for the last time

	opening    chan struct{} // full while a barrier is being put to use or taken away
	decrypting atomic.Bool   // the records, which takes a while when there are millions
	sealed     atomic.Pointer[sealRecord]
	sealing    sealings
}

// lockBarrier uses no mutex, since its holder waits for other nodes, and simulated time stands still behind a mutex.
func (n *node) lockBarrier() (unlock func()) {
	n.opening <- struct{}{}
	return func() { <-n.opening }
}

// sealRecord is the decoded seal configuration of one revision.
type sealRecord struct {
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
	if got := n.sealed.Load(); got != nil && got.revision == rec.Revision {
		return got.config, got.revision, got.err
	}
	c, err := seal.DecodeConfig(rec.Body)
	n.sealed.Store(&sealRecord{revision: rec.Revision, config: c, err: err})
	return c, rec.Revision, err
}

// initialized reports whether the cluster has keys, also on a node that has just been started and
// knows it only from its data directory.
func (n *node) initialized(revision uint64) bool { return revision > 0 || n.dir.ClusterID() != "" }

// errNoSealConfig says why there is nothing to unseal.
func (n *node) errNoSealConfig() error {
	if n.initialized(0) {
		return kms.Errorf(kms.CodeUnavailable, "This node has not heard from the cluster since it was started; it can be unsealed once a leader is in contact.")
	}
	return kms.Errorf(kms.CodeNotInitialized, "The cluster is not initialized yet; run 'lockstep operator init'.")
}

// bindDirectory writes the cluster's id into the data directory as soon as the log tells it, so that
// this directory is never used for another cluster, after the epoch that goes with it. It ends then, or with ctx.
func (n *node) bindDirectory(ctx context.Context) {
	feed := n.fsm.Subscribe(1)
	defer feed.Close()
	for n.dir.ClusterID() == "" {
		if c, revision, err := n.sealConfig(); err == nil && revision > 0 {
			err := n.dir.SetEpochs(n.fsm.View().Began(), 0)
			if err == nil {
				err = n.dir.SetClusterID(hex.EncodeToString(c.ClusterID[:]))
			}
			if err != nil {
				n.log.Error("the data directory could not be bound to the cluster", "error", err)
			}
			if err == nil || !transport.Pause(ctx, time.Second) {
				break
			}
			continue
		}
		if _, err := feed.Next(ctx); err != nil {
			return
		}
	}
	n.transport.Recheck()
}

// SealStatus implements sys.Node.
func (n *node) SealStatus() sys.SealStatus {
	c, revision, err := n.sealConfig()
	if revision == 0 || err != nil {
		return sys.SealStatus{Initialized: n.initialized(revision), Sealed: true}
	}
	return n.status(c, n.unsealer.Status(c))
}

func (n *node) status(c seal.Config, p seal.Progress) sys.SealStatus {
	decrypting := n.decrypting.Load() // read first: it ends after the node is unsealed
	s := sys.SealStatus{Initialized: true, Sealed: n.catalog.Sealed(), Threshold: int(c.Threshold), Shares: int(c.Shares),
		Progress: p.Progress, AttemptLabel: p.AttemptLabel}
	s.Opening = s.Sealed && decrypting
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
	rec := n.called(ctx, who, eventUnseal, audit.Bool("cluster", cluster))
	answer, err := n.unseal(ctx, share, cluster, attempt)
	if err != nil {
		noteSeal(rec, n.SealStatus())
	} else {
		noteSeal(rec, answer.SealStatus)
	}
	if err := n.recorded(ctx, rec, err); err != nil {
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
	p, open, err := n.submit(ctx, c, share, attempt, time.Since(given))
	if cluster && (err == nil || kms.CodeOf(err) == kms.CodeShareDuplicate) {
		// A share that this node has already may still be missing elsewhere.
		if relayErr := n.relay.Add(c, share); relayErr != nil && err == nil {
			err = relayErr
		}
	}
	if open != nil { // after the relay has the share, so that all nodes decrypt at the same time
		err = cmp.Or(open(), err)
	}
	if err != nil {
		return nil, err
	}
	if !n.catalog.Sealed() && cluster {
		p.Progress = n.relay.Held()
	}
	return &sys.UnsealAnswer{SealStatus: n.status(c, p), AttemptID: p.AttemptID}, nil
}

// configToUnseal returns the configuration that judges a share. A node that is still catching up after its start waits first: it would refuse
// the shares of a later rekey, or unseal only to be sealed by a later restore. Without a leader it goes by what it has.
func (n *node) configToUnseal(ctx context.Context) (seal.Config, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // clients wait 15
	defer cancel()
	for n.cluster.CatchingUp() && n.cluster.Confirm(ctx) != nil {
		if !transport.Pause(ctx, 50*time.Millisecond) {
			return seal.Config{}, kms.Errorf(kms.CodeUnavailable, "This node is still catching up with the cluster; give the share again in a moment.")
		}
	}
	c, revision, err := n.sealConfig()
	if err == nil && revision == 0 {
		err = n.errNoSealConfig()
	}
	return c, err
}

// submit gives this node one share, which was given to the cluster that long ago; on a node that has
// enough the share is checked and changes nothing. With the last share it returns open, which the caller must call.
func (n *node) submit(ctx context.Context, c seal.Config, share, attempt string, age time.Duration) (p seal.Progress, open func() error, err error) {
	if n.decrypting.Load() || !n.catalog.Sealed() {
		return seal.Progress{Threshold: int(c.Threshold), Shares: int(c.Shares)}, nil, c.CheckShare(share)
	}
	var barrier *seal.Barrier
	seals, err := n.sealing.since(age, func() (err error) {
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
	return p, func() error { return n.open(ctx, c, barrier, seals) }, nil
}

// sealings is when this node was last sealed on purpose, so that shares given before then do not unseal
// it again: neither those that another node still relays, nor those on their way inside this one.
type sealings struct {
	mu    sync.Mutex
	count int       // guarded by mu
	last  time.Time // guarded by mu; with a monotonic reading
	abort func()    // guarded by mu: ends the context of the latest opening
}

// since runs f, beside no sealing, and returns how often this node was sealed; it refuses when the
// last time was less than age ago.
func (s *sealings) since(age time.Duration, f func() error) (count int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.count > 0 && time.Since(s.last) <= age {
		return s.count, errSealedSince()
	}
	return s.count, f()
}

// add notes that the node is sealed now and runs f, which forgets shares.
func (s *sealings) add(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.count, s.last = s.count+1, time.Now()
	if s.abort != nil {
		s.abort()
	}
	f()
}

// untilNext returns a context that ends when the node is sealed the next time, and not with ctx.
func (s *sealings) untilNext(ctx context.Context) context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, s.abort = context.WithCancel(context.WithoutCancel(ctx))
	return ctx
}

// same reports whether the node was not sealed since it had been that often.
func (s *sealings) same(count int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.count == count
}

func errSealedSince() error {
	return kms.Errorf(kms.CodeConflict, "The node was sealed after this key share was given; give the shares again to unseal it.")
}

// open puts a barrier to use that c's shares gave when the node had been sealed so often. The first
// unseal of a cluster is recorded before anything is opened: from then on init cannot replace the keys. by is what to record when no shares gave it.
func (n *node) open(ctx context.Context, c seal.Config, b *seal.Barrier, seals int, by ...audit.Pair) error {
	defer n.lockBarrier()()
	if !n.catalog.Sealed() {
		b.Wipe()
		return nil
	}
	wanted := n.sealing.untilNext(ctx) // also by a caller who stopped waiting
	err := n.activate(ctx, c, b)
	if err == nil && !n.sealing.same(seals) {
		err = errSealedSince()
	}
	if err != nil {
		b.Wipe()
		return err
	}
	n.decrypting.Store(true)
	defer n.decrypting.Store(false)
	defer context.AfterFunc(wanted, func() { n.decrypting.Store(false) })() // once it is called off, shares count again
	n.log.InfoContext(ctx, "decrypting the records")
	n.sponsor.LookAround(wanted, b, c.Wrappers)  // once this node serves, the next one may be restarted
	switch err := n.catalog.Unseal(wanted, b); { // which wipes b when it fails
	case n.closed.Load(): // nobody else would wipe the keys
		n.catalog.Seal()
		return errSealedSince()
	case wanted.Err() != nil:
		return errSealedSince()
	case err != nil:
		return kms.AsError(err)
	}
	n.cluster.Unsealed()
	n.log.InfoContext(ctx, "the node is unsealed")
	if len(by) == 0 {
		n.hold(autounseal.Unseal(n.cluster.LogNow()))
	}
	n.tell(eventUnsealed, by...)
	n.anchors.Wake()
	n.watch.wake()
	return nil
}

// activate records that shares of the set that was unsealed; on success b has the keys of the
// cluster, which nothing replaces any more.
func (n *node) activate(ctx context.Context, was seal.Config, b *seal.Barrier) error {
	for {
		c, revision, err := n.sealConfig()
		switch {
		case err != nil:
			return err
		case c.SetID != was.SetID:
			return kms.Errorf(kms.CodeShareSuperseded, "A newer set of key shares has replaced this one meanwhile; give shares of that set.")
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
		txn := &fsm.Txn{Event: "seal.activated", Based: n.cluster.LogNow(),
			Guards: []fsm.Guard{{Kind: fsm.KindSealConfig, ID: catalog.SealConfigID, Revision: revision}},
			Writes: []fsm.Write{{Kind: fsm.KindSealConfig, ID: catalog.SealConfigID, Revision: n.fsm.View().NextRevision(fsm.KindSealConfig, catalog.SealConfigID), Body: body}}}
		if _, err := rand.Read(txn.ID[:]); err != nil {
			return err
		}
		out, err := n.cluster.Propose(ctx, txn)
		if err != nil {
			return kmsError(err)
		}
		if out.Status == fsm.Applied || out.Status == fsm.Repeated {
			return nil
		}
		// Somebody else changed the configuration; once that is applied here the loop sees it.
		if err := n.fsm.Wait(ctx, out.Index); err != nil {
			return kms.Errorf(kms.CodeUnavailable, "The node did not catch up in time; give the shares again.").WithCause(err)
		}
	}
}

// CancelUnseal implements sys.Node.
func (n *node) CancelUnseal(ctx context.Context, who sys.Caller, attempt string) error {
	if err := n.audit.Healthy(); err != nil {
		return err
	}
	rec := n.called(ctx, who, eventCancel)
	noteSeal(rec, n.SealStatus())
	return n.recorded(ctx, rec, n.unsealer.Cancel(attempt))
}

// SealedMembers implements sys.Node.
func (n *node) SealedMembers(ctx context.Context, who sys.Caller, chain []*x509.Certificate) (*kms.MembersAnswer, error) {
	rec := n.called(ctx, who, kms.OpReadMembers.Name)
	rec.ReadOnly = true
	answer, err := n.sealedMembers(ctx, chain, &rec.Identity)
	if err := n.recorded(ctx, rec, err); err != nil {
		return nil, err
	}
	return answer, nil
}

// sealedMembers fills who with the operator that a certificate of the configured client CA names.
func (n *node) sealedMembers(ctx context.Context, chain []*x509.Certificate, who *audit.Identity) (*kms.MembersAnswer, error) {
	roots := x509.NewCertPool() // trusts no authority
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
		if ok, _ := n.refusals.Take(""); ok {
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
		return nil, kmsError(err)
	}
	out := make([]kms.Member, 0, len(members))
	for _, m := range members {
		out = append(out, kms.Member{ID: m.ID, Name: m.Name, APIAddr: m.APIAddr, Voter: m.Voter, Leader: m.Leader,
			Sealed: m.Sealed, Healthy: m.Healthy, AppliedIndex: m.Applied, Version: m.Version, Reason: m.Trouble, Demoted: m.Demoted, Replica: m.Replica})
	}
	return out, nil
}

// AllowMember implements gate.Cluster.
func (n *node) AllowMember(ctx context.Context, name string) (uint64, error) {
	index, err := n.cluster.Allow(ctx, name)
	return index, kmsError(err)
}

// RemoveMember implements gate.Cluster.
func (n *node) RemoveMember(ctx context.Context, name string) (uint64, error) {
	index, err := n.cluster.Remove(ctx, name)
	return index, kmsError(err)
}

// SetVote implements gate.Cluster.
func (n *node) SetVote(ctx context.Context, name string, vote bool) (uint64, error) {
	index, err := n.cluster.SetVote(ctx, name, vote)
	return index, kmsError(err)
}

// TransferLeadership implements gate.Cluster.
func (n *node) TransferLeadership(ctx context.Context, name string) (string, error) {
	leader, err := n.cluster.TransferLeadership(ctx, name)
	return leader, kmsError(err)
}

// Seal implements gate.Cluster. This node is sealed last.
func (n *node) Seal(ctx context.Context, cluster bool) (kms.SealAnswer, error) {
	answer := kms.SealAnswer{Sealed: []string{n.cfg.Name}}
	if cluster {
		n.hold(autounseal.Seal(true, n.cluster.LogNow())) // first: a node that starts meanwhile asks this one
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

// sealMember seals another node, which has its running requests to end.
func (n *node) sealMember(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, sealTimeout)
	defer cancel()
	_, err := n.transport.Call(ctx, name, methodSeal, nil)
	return err
}

// sealLocal seals this node: it forgets every share, takes no new requests, gives running ones a grace,
// then wipes everything. One that is sealed already forgets shares all the same. by is the node that was asked to.
func (n *node) sealLocal(ctx context.Context, by string) {
	n.relay.Drop()
	n.sealing.add(n.unsealer.Close)
	defer n.collector.Wipe("the node was sealed")
	defer n.lockBarrier()()
	if n.catalog.Sealed() {
		return
	}
	if n.cluster.Status().CanWrite { // nothing delays an emergency
		n.writeUsage(context.WithoutCancel(ctx), usageGrace)
	}
	n.catalog.Seal()
	n.anchors.Forget()
	n.log.InfoContext(ctx, "the node is sealed", "by", by)
	n.tell(eventSealed, audit.Pair{Key: "reason", Value: "asked by " + by})
}
