package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"time"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/recipient"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/iam"
	"github.com/lockstep-kms/lockstep/transport"
)

// A new cluster rejects proposals as stale until its nodes know the time of the Raft log. The transaction that
// initializes the cluster is therefore tried up to initAttempts times, initPause apart, for 5 s in total.
const (
	initAttempts = 50
	initPause    = 100 * time.Millisecond
)

// Init implements sys.Node. It creates the keys, the operator account and the account's first access key in one
// transaction. The transaction applies only if the seal configuration has not changed in the meantime, so only one of
// two concurrent calls succeeds.
func (n *node) Init(ctx context.Context, who sys.Caller, r *sys.InitRequest) (*sys.InitAnswer, error) {
	rec := n.newCallRecord(ctx, who, eventInit, audit.Int("shares", int64(r.Shares)),
		audit.Int("threshold", int64(r.Threshold)), audit.Bool("again", r.Again))
	m, err := n.initialize(ctx, who, r, *rec)
	defer m.wipe()
	if blocked := n.finishRecord(ctx, rec, err); blocked != nil {
		if err == nil {
			blocked = kms.Errorf(kms.CodeAuditBlocked, "The cluster was initialized, but the audit record could not be written, so shares and access key are withheld. Once records can be written, --again with the init token replaces them.").WithCause(blocked)
		}
		return nil, blocked
	}
	answer := &sys.InitAnswer{AccessKeyID: m.firstRecords.AccessKeyID,
		SecretAccessKey: kms.SensitiveString(m.firstRecords.Secret)}
	for i, s := range m.shares {
		if m.encryptedShares != nil {
			s = secret.Bytes(m.encryptedShares[i])
		}
		answer.Shares = append(answer.Shares, kms.SensitiveString(s))
	}
	return answer, nil
}

// initSecrets holds the secrets that an init generated. No other copy of them exists.
type initSecrets struct {
	shares          []secret.Bytes
	encryptedShares []string       // the shares as age files, if there are recipients
	firstRecords    *iam.Bootstrap // nil if the first records were not created
}

func (m initSecrets) wipe() {
	for _, s := range m.shares {
		s.Wipe()
	}
	if m.firstRecords != nil {
		m.firstRecords.Secret.Wipe()
	}
}

// initialize generates the cluster's keys and its first records, and commits them through Raft. It writes an audit
// record beforehand, so that every init that starts is audited. The caller must wipe the returned secrets, even after
// an error.
func (n *node) initialize(ctx context.Context, who sys.Caller, r *sys.InitRequest, rec audit.Record) (
	m initSecrets, err error) {
	if err := n.checkInitToken(who, r); err != nil {
		return m, err
	}
	recipients, err := recipient.Parse(r.Recipients)
	if err != nil {
		return m, err
	}
	if len(recipients) > 0 && len(recipients) != r.Shares {
		return m, kms.Errorf(kms.CodeValidation, "%s cannot hold %s: each holds one.",
			text.Count(len(recipients), "recipient"), text.Count(r.Shares, "share"))
	}
	if _, revision, _ := n.sealConfig(); revision == 0 {
		if err := n.cluster.SettleLevel(ctx); err != nil && !n.initialized(0) {
			return m, kmsError(err)
		}
		n.cluster.SettleSites(ctx)
	}
	// First check whether the data directory has a cluster ID, then read the seal configuration. The directory gets the
	// ID only after the configuration exists. If the reads were swapped, a concurrent init could run between them, and
	// this code would see an ID but no configuration.
	bound := n.initialized(0)
	old, revision, err := n.sealConfig()
	if err != nil {
		return m, err
	}
	params := seal.Params{Shares: r.Shares, Threshold: r.Threshold, AllowSingle: n.cfg.Dev, AllowUnlocked: n.cfg.AllowUnlockedMemory}
	var c seal.Config
	var barrier *seal.Barrier
	switch {
	case revision == 0 && bound:
		return m, n.errNoSealConfig()
	case revision == 0:
		c, m.shares, barrier, err = seal.Initialize(params)
	case !r.Again || old.Activated:
		return m, errAlreadyInitialized(old.Activated)
	default:
		c, m.shares, barrier, err = seal.ReInitialize(old, params)
	}
	if err != nil {
		return m, err
	}
	defer barrier.Wipe()
	if len(recipients) > 0 {
		if m.encryptedShares, err = recipient.EncryptAll(recipients, m.shares); err != nil {
			return m, err
		}
	}
	rec.Parameters = append(rec.Parameters, audit.Pair{Key: "phase", Value: "begin"})
	if err := n.writeRecord(ctx, &rec, nil); err != nil {
		return m, err
	}
	if m.firstRecords, err = n.proposeFirstRecords(ctx, c, barrier, revision); err != nil {
		return m, err
	}
	n.log.InfoContext(ctx, "the cluster was initialized", "shares", r.Shares, "threshold", r.Threshold, "again", r.Again)
	return m, nil
}

// proposeFirstRecords commits the cluster's first records, replacing the seal configuration that has the given
// revision. If the transaction is rejected and the seal configuration has changed, a concurrent init has won. If the
// configuration is unchanged, proposeFirstRecords retries. The likely cause of such a rejection is a new cluster, which
// rejects proposals as stale until its nodes know the time of the Raft log.
func (n *node) proposeFirstRecords(ctx context.Context, c seal.Config, b *seal.Barrier, revision uint64) (
	*iam.Bootstrap, error) {
	for range initAttempts {
		txn, first, err := n.firstTransaction(c, b, revision)
		if err != nil {
			return nil, err
		}
		out, err := n.cluster.Propose(ctx, txn)
		if err == nil && (out.Status == fsm.Applied || out.Status == fsm.Repeated) {
			return first, nil
		}
		first.Secret.Wipe()
		if err != nil {
			return nil, kmsError(err)
		}
		// This read sees any concurrent init, because Propose returns only after this node has applied the log up to
		// the rejected transaction.
		if now, at, err := n.sealConfig(); err != nil || at != revision {
			return nil, cmp.Or(err, errAlreadyInitialized(now.Activated))
		}
		n.log.DebugContext(ctx, "retrying the write of the initial records", "refusal", out.Detail)
		if !transport.Pause(ctx, initPause) {
			break
		}
	}
	return nil, kms.Errorf(kms.CodeNoQuorum, "The nodes of the cluster do not agree on the time yet, so nothing was made; try again.")
}

func errAlreadyInitialized(activated bool) error {
	if activated {
		return kms.Errorf(kms.CodeAlreadyInitialized, "The cluster is initialized and has been unsealed; its keys cannot be made again.")
	}
	return kms.Errorf(kms.CodeAlreadyInitialized, "The cluster is initialized. If the answer was lost, --again with the init token replaces everything until the first unseal.")
}

// checkInitToken checks the init token. The token is required for a caller that is not on loopback. If a token is
// configured, it is also required to replace an earlier init.
func (n *node) checkInitToken(who sys.Caller, r *sys.InitRequest) error {
	if who.Loopback && (!r.Again || n.cfg.InitToken == "") {
		return nil
	}
	if n.cfg.InitToken == "" {
		return kms.Errorf(kms.CodeAccessDenied, "This node has no init_token in its configuration, so it can be initialized from loopback only.")
	}
	if !secret.Equal([]byte(r.InitToken), []byte(n.cfg.InitToken)) {
		return kms.Errorf(kms.CodeAccessDenied, "Initializing asks for the init_token of the node's configuration (--init-token).")
	}
	return nil
}

// firstTransaction builds the transaction that writes the encrypted first records. If it replaces an earlier init
// (revision > 0), it also deletes that init's records, which can no longer be decrypted.
func (n *node) firstTransaction(c seal.Config, b *seal.Barrier, revision uint64) (*fsm.Txn, *iam.Bootstrap, error) {
	view := n.fsm.View()
	next := max(view.Index(), revision) + 1
	first, err := iam.FirstRecords(b, n.cfg.OperatorAccountID, n.cluster.LogNow(), view.Index())
	if err != nil {
		return nil, nil, err
	}
	body, err := c.Encode()
	if err != nil {
		return nil, nil, err
	}
	txn := &fsm.Txn{Event: "cluster.initialized", Based: n.cluster.LogNow(),
		Guards: []fsm.Guard{{Kind: fsm.KindSealConfig, ID: catalog.SealConfigID, Revision: revision}},
		Writes: append([]fsm.Write{{Kind: fsm.KindSealConfig, ID: catalog.SealConfigID, Revision: next, Body: body}}, first.Writes...)}
	for _, kind := range []fsm.Kind{fsm.KindAccount, fsm.KindIdentity, fsm.KindCredential} {
		view.Ascend(kind, "", func(id fsm.ID, rec fsm.Record) bool {
			txn.Writes = append(txn.Writes, fsm.Write{Kind: kind, ID: id, Revision: max(rec.Revision, view.Index()) + 1, Term: rec.Term, Delete: true, Body: []byte{0}})
			return true
		})
	}
	if _, err := rand.Read(txn.ID[:]); err != nil {
		return nil, nil, err
	}
	return txn, first, nil
}
