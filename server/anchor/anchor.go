// Package anchor signs the head of a node's audit trail and stores it in the replicated state. The head is the sequence
// number and hash of the latest audit record, and the stored head is called the anchor. Somebody who rewrites the audit
// files cannot change the anchor.
package anchor

import (
	"context"
	"crypto/ed25519"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/audit/chain"
	"github.com/lockstep-kms/lockstep/internal/tick"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/service"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

const (
	anchorEvery = time.Minute
	anchorRetry = 5 * time.Second // delay after the cluster failed to store an anchor
	anchorGrace = time.Second     // timeout for the last anchor before the node stops
	probeEvery  = time.Second     // interval between checks of the audit log

	// eventAnchor names the audit record that a node writes once per start. The record says which head of the node's
	// trail the cluster had stored. It is signed along with the rest of the trail, so it is lasting evidence if the
	// trail was rewritten while the node was down.
	eventAnchor = "AuditAnchorFound"
	// eventReplaced takes the place of eventAnchor on a node that has replaced another of the same name.
	eventReplaced = "AuditNodeReplaced"
)

// Node holds the parts of a node that a Keeper needs.
type Node struct {
	Name     string
	ID       string // of this incarnation
	Audit    *audit.Log
	Catalog  *catalog.Catalog
	Service  *service.Service
	CanWrite func() bool // reports whether the cluster accepts writes
	Log      *slog.Logger
}

// Keeper signs this node's audit trail while the node is unsealed and stores the latest head in the replicated state.
// No request waits for the Keeper. A failure is logged, and the next head covers the missed records.
type Keeper struct {
	node   Node          // set by Start
	wakeUp chan struct{} // capacity 1
	// startupAnchor is the head of this node's trail that the replicated state held when the node was first unsealed.
	// It is nil until then. Only the anchor method uses it.
	startupAnchor *chain.Head
	// startupChecked is set once the audit files found at startup have been checked against startupAnchor. Only the
	// anchor method uses it.
	startupChecked bool
	// unanchoredHead is the latest head that was signed and written to disk, but is not in the replicated state yet.
	// Its Seq is 0 if there is no such head. Only the anchor method uses it.
	unanchoredHead chain.Head
	lastSignedSeq  atomic.Uint64 // sequence number of the signed head when anchor last ran

	mu       sync.Mutex  // Sealing waits for mu, so no I/O is done while holding it.
	signer   *headSigner // guarded by mu; nil while sealed and until the key is loaded
	anchored chain.Head  // guarded by mu: the head in the replicated state
}

// New returns a keeper that does nothing until it is started.
func New() *Keeper { return &Keeper{wakeUp: make(chan struct{}, 1)} }

// Start starts signing and anchoring. The stop function keeps the signing key, because the audit log signs its last
// records when it is closed. Call Forget after closing the log.
func (a *Keeper) Start(n Node) (stop func() error) {
	a.mu.Lock()
	a.node = n
	a.mu.Unlock()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { a.run(ctx) })
	running.Go(func() { a.watchAuditLog(ctx) })
	return func() error {
		cancel()
		running.Wait()
		ctx, cancel := context.WithTimeout(context.Background(), anchorGrace)
		defer cancel()
		if n.CanWrite() {
			_, _ = a.anchor(ctx) // Records missed here are signed after the next start.
		}
		return nil
	}
}

// watchAuditLog checks the audit log every probeEvery until ctx ends. If the log is blocked, watchAuditLog tests
// whether the log works again, so that recovery does not depend on a request arriving. The log may sign a new head on
// its own, for example when it rotates a file. watchAuditLog then wakes the Keeper to store that head.
func (a *Keeper) watchAuditLog(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.Next(probeEvery):
			if a.node.Audit.Blocked() {
				_ = a.node.Audit.Healthy()
			}
			if a.node.Audit.Stats().HeadSeq > a.lastSignedSeq.Load() {
				a.Wake()
			}
		}
	}
}

// run signs and anchors every minute.
func (a *Keeper) run(ctx context.Context) {
	due := time.NewTimer(0)
	defer due.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.wakeUp:
		case <-due.C:
		}
		wait, err := a.anchor(ctx)
		if err != nil {
			a.node.Log.Warn("an audit log checkpoint could not be stored in the cluster; the next checkpoint will "+
				"cover its records", "error", err)
		}
		due.Reset(wait)
	}
}

// Wake makes the Keeper sign and anchor the head immediately.
func (a *Keeper) Wake() {
	select {
	case a.wakeUp <- struct{}{}:
	default:
	}
}

// anchor signs the head, stores it in the replicated state, and returns the delay until the next run. It does nothing
// on a sealed node.
func (a *Keeper) anchor(ctx context.Context) (time.Duration, error) {
	if a.node.Catalog.Sealed() {
		return anchorEvery, nil
	}
	if err := a.loadSigner(ctx); err != nil {
		return anchorRetry, ignoreSealedError(err)
	}
	if err := a.checkStartupTrail(); err != nil {
		return anchorRetry, err
	}
	if err := a.sign(); err != nil || a.unanchoredHead.Seq == 0 {
		return anchorEvery, err // Wait the full interval, because each attempt may write a head record.
	}
	if err := a.node.Service.AnchorAudit(ctx, a.unanchoredHead); err != nil {
		return anchorRetry, ignoreSealedError(err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.anchored, a.unanchoredHead = a.unanchoredHead, chain.Head{}
	if a.node.Audit.Stats().HeadSeq > a.anchored.Seq { // A later head was signed in the meantime.
		a.Wake()
	}
	return anchorEvery, nil
}

// sign signs the head of the trail. A head that could not be anchored is reused for a minute, so that retries do not
// each write a new audit record.
func (a *Keeper) sign() error {
	defer func() { a.lastSignedSeq.Store(a.node.Audit.Stats().HeadSeq) }()
	if a.unanchoredHead.Seq > 0 && time.Since(time.UnixMilli(a.unanchoredHead.Time)).Abs() < anchorEvery {
		return nil
	}
	head, signed, err := a.node.Audit.SignHead()
	if signed {
		a.unanchoredHead = head
	}
	return err
}

func ignoreSealedError(err error) error {
	if kms.CodeOf(err) == kms.CodeSealed {
		return nil
	}
	return err
}

// loadSigner loads the node's audit key, unless it is already loaded. It also compares the trail found at startup with
// the anchor.
func (a *Keeper) loadSigner(ctx context.Context) error {
	a.mu.Lock()
	known := a.signer != nil
	a.mu.Unlock()
	if known {
		return nil
	}
	former, err := a.retirePredecessor(ctx)
	if err != nil {
		return err
	}
	anchor, err := a.node.Service.AuditAnchor(ctx)
	if err != nil {
		return err
	}
	defer clear(anchor.Seed)
	if a.startupAnchor == nil {
		if anchor.Seq == 0 && former.Seq > 0 {
			if err := a.node.Audit.Event(eventReplaced, describe(former)...); err != nil {
				return err
			}
		}
		a.startupAnchor = &chain.Head{Seq: anchor.Seq, Hash: hashOf(anchor), Time: anchor.Signed}
	}
	if err := a.checkStartupTrail(); err != nil {
		return err
	}
	view := a.node.Catalog.View()
	if view == nil {
		return nil
	}
	signer := &headSigner{cluster: view.ClusterID(), node: a.node.Name, key: anchor.Key()}
	a.mu.Lock()
	defer a.mu.Unlock()
	// If the node has just been sealed, Forget may have run already, so the key must be wiped here. If the node is
	// sealed after this check, Forget finds a.signer and wipes it.
	if a.node.Catalog.Sealed() {
		signer.wipe()
		return nil
	}
	a.signer = signer
	a.anchored = chain.Head{Cluster: signer.cluster, Node: anchor.Node, Seq: anchor.Seq, Hash: hashOf(anchor), Time: anchor.Signed}
	a.node.Audit.SetSigner(signer)
	return nil
}

// retirePredecessor sets aside the anchor of the node that this one has replaced, and returns that node's last head.
// Only the cluster's membership says that a node was replaced. Missing files must not, because anyone can delete them.
func (a *Keeper) retirePredecessor(ctx context.Context) (chain.Head, error) {
	view := a.node.Catalog.View()
	if view == nil {
		return chain.Head{}, kms.Errorf(kms.CodeSealed, "The node is sealed.")
	}
	member, _, _ := membership.Find(view.State(), a.node.Name)
	switch {
	case member.NodeID != "" && member.NodeID != a.node.ID:
		return chain.Head{}, errors.New("this node has not joined the cluster yet, or was replaced")
	case len(member.Retired) == 0:
		return chain.Head{}, nil
	}
	last := member.Retired[len(member.Retired)-1]
	return a.node.Service.RetireAuditAnchor(ctx, last.ID, last.At, a.node.Audit.Inherited)
}

func describe(anchor chain.Head) []audit.Pair {
	return []audit.Pair{audit.Int("anchorSeq", int64(anchor.Seq)), {Key: "anchorHash", Value: anchor.Hash.String()},
		audit.Int("anchorTime", anchor.Time)}
}

func hashOf(a *kms.AuditAnchor) (h chain.Hash) {
	copy(h[:], a.Hash)
	return h
}

// checkStartupTrail checks the audit files found at startup against a.startupAnchor, the head that the cluster had
// stored, and writes the result to the trail. A head is on disk before the cluster stores it, so the files must contain
// the head's record.
//
// It looks only at the last record of the files, and logs an error if that shows a mismatch. The full verification is
// left to the offline check. If a file that may contain the record is still being opened, the comparison is left to a
// later call.
func (a *Keeper) checkStartupTrail() error {
	if a.startupChecked || a.startupAnchor.Seq == 0 {
		return nil
	}
	found, all := a.node.Audit.Found()
	missing := uint64(0)
	switch {
	case a.startupAnchor.Seq > found.Seq:
		missing = a.startupAnchor.Seq - found.Seq
	case a.startupAnchor.Seq == found.Seq && a.startupAnchor.Hash != found.Hash:
		missing = 1 // The record exists but has a different hash.
	}
	if missing > 0 && !all {
		a.node.Log.Warn("audit records that this node had signed are missing from its readable audit files",
			"records", missing, "up_to", a.startupAnchor.Seq)
		return nil
	}
	if missing > 0 {
		a.node.Log.Error("audit records that this node had signed are not in its audit file: they were truncated or "+
			"rewritten",
			"records", missing, "up_to", a.startupAnchor.Seq, "signed", kms.Time(a.startupAnchor.Time))
	}
	err := a.node.Audit.Event(eventAnchor, append(describe(*a.startupAnchor), audit.Int("missing", int64(missing)))...)
	a.startupChecked = err == nil
	return err
}

// Forget wipes the signing key. Call it when the catalog is sealed or the node stops. It does not wait for any sink.
func (a *Keeper) Forget() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.signer != nil {
		a.node.Audit.SetSigner(nil)
		a.signer.wipe()
		a.signer = nil
	}
}

// Anchored returns this node's head in the replicated state, as far as this node knows. Seq is 0 before the first
// anchor.
func (a *Keeper) Anchored() chain.Head {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.anchored
}

// headSigner signs heads with the node's audit key.
type headSigner struct {
	cluster, node string // immutable

	mu  sync.Mutex
	key ed25519.PrivateKey // guarded by mu; nil once it is wiped
}

// Sign implements audit.Signer. It returns no signature once the key has been wiped.
func (s *headSigner) Sign(seq uint64, hash chain.Hash, at time.Time) (chain.Head, ed25519.PublicKey, []byte) {
	head := chain.Head{Cluster: s.cluster, Node: s.node, Seq: seq, Hash: hash, Time: at.UnixMilli()}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.key == nil {
		return head, nil, nil
	}
	return head, s.key.Public().(ed25519.PublicKey), head.Sign(s.key)
}

func (s *headSigner) wipe() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.key)
	s.key = nil
}
