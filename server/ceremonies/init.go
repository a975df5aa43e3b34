package ceremonies

import (
	"cmp"
	"context"
	"crypto/rand"
	"time"

	"github.com/lockstep-kms/lockstep/api/sys"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/seal/recipient"
	"github.com/lockstep-kms/lockstep/server/kmserr"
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

// InitSecrets holds the secrets that an init generated. No other copy of them exists.
type InitSecrets struct {
	shares          []secret.Bytes
	encryptedShares []string       // the shares as age files, if there are recipients
	firstRecords    *iam.Bootstrap // nil if the first records were not created
}

// Answer returns the response that hands the secrets over.
func (m InitSecrets) Answer() *sys.InitAnswer {
	answer := &sys.InitAnswer{AccessKeyID: m.firstRecords.AccessKeyID,
		SecretAccessKey: kms.SensitiveString(m.firstRecords.Secret)}
	for i, s := range m.shares {
		if m.encryptedShares != nil {
			s = secret.Bytes(m.encryptedShares[i])
		}
		answer.Shares = append(answer.Shares, kms.SensitiveString(s))
	}
	return answer
}

// Wipe overwrites the secrets.
func (m InitSecrets) Wipe() {
	for _, s := range m.shares {
		s.Wipe()
	}
	if m.firstRecords != nil {
		m.firstRecords.Secret.Wipe()
	}
}

// Init generates the cluster's keys and its first records, and commits them through Raft. It calls begin
// beforehand, so that every init that starts is audited. The caller must wipe the returned secrets, even after
// an error.
func (n *Node) Init(ctx context.Context, who sys.Caller, r *sys.InitRequest, begin func() error) (
	m InitSecrets, err error) {
	if err := n.CheckInitToken(who, r); err != nil {
		return m, err
	}
	recipients, err := recipient.Parse(r.Recipients)
	if err != nil {
		return m, err
	}
	if len(recipients) > 0 && len(recipients) != r.Shares {
		return m, kms.Errorf(kms.CodeValidation, "The request has %s for %s: each recipient must hold exactly "+
			"one share.",
			text.Count(len(recipients), "recipient"), text.Count(r.Shares, "share"))
	}
	if _, revision, _ := n.SealConfig(); revision == 0 {
		if err := n.Cluster.SettleLevel(ctx); err != nil && n.Dir.ClusterID() == "" {
			return m, kmserr.From(err)
		}
		n.Cluster.SettleSites(ctx)
	}
	// First check whether the data directory has a cluster ID, then read the seal configuration. The directory gets the
	// ID only after the configuration exists. If the reads were swapped, a concurrent init could run between them, and
	// this code would see an ID but no configuration.
	bound := n.Dir.ClusterID() != ""
	old, revision, err := n.SealConfig()
	if err != nil {
		return m, err
	}
	params := seal.Params{Shares: r.Shares, Threshold: r.Threshold, AllowSingle: n.Config.Dev,
		AllowUnlocked: n.Config.AllowUnlockedMemory}
	var c seal.Config
	var barrier *seal.Barrier
	switch {
	case revision == 0 && bound:
		return m, n.ErrNoSealConfig()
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
	if err := begin(); err != nil {
		return m, err
	}
	if m.firstRecords, err = n.proposeFirstRecords(ctx, c, barrier, revision); err != nil {
		return m, err
	}
	n.Logger.InfoContext(ctx, "the cluster was initialized", "shares", r.Shares, "threshold", r.Threshold, "again",
		r.Again)
	return m, nil
}

// proposeFirstRecords commits the cluster's first records, replacing the seal configuration that has the given
// revision. If the transaction is rejected and the seal configuration has changed, a concurrent init has won. If the
// configuration is unchanged, proposeFirstRecords retries. The likely cause of such a rejection is a new cluster, which
// rejects proposals as stale until its nodes know the time of the Raft log.
func (n *Node) proposeFirstRecords(ctx context.Context, c seal.Config, b *seal.Barrier, revision uint64) (
	*iam.Bootstrap, error) {
	for range initAttempts {
		txn, first, err := n.firstTransaction(c, b, revision)
		if err != nil {
			return nil, err
		}
		out, err := n.Cluster.Propose(ctx, txn)
		if err == nil && (out.Status == fsm.Applied || out.Status == fsm.Repeated) {
			return first, nil
		}
		first.Secret.Wipe()
		if err != nil {
			return nil, kmserr.From(err)
		}
		// This read sees any concurrent init, because Propose returns only after this node has applied the log up to
		// the rejected transaction.
		if now, at, err := n.SealConfig(); err != nil || at != revision {
			return nil, cmp.Or(err, errAlreadyInitialized(now.Activated))
		}
		n.Logger.DebugContext(ctx, "retrying the write of the initial records", "refusal", out.Detail)
		if !transport.Pause(ctx, initPause) {
			break
		}
	}
	return nil, kms.Errorf(kms.CodeNoQuorum,
		"The nodes of the cluster do not agree on the time yet, so nothing was created; try again.")
}

func errAlreadyInitialized(activated bool) error {
	if activated {
		return kms.Errorf(kms.CodeAlreadyInitialized,
			"The cluster is initialized and has been unsealed; its keys cannot be created again.")
	}
	return kms.Errorf(kms.CodeAlreadyInitialized, "The cluster is initialized. If the response was lost, repeat the "+
		"command with --again and the init token. This replaces all keys and shares, and works only before the "+
		"first unseal.")
}

// CheckInitToken checks the init token. The token is required for a caller that is not on loopback. If a token is
// configured, it is also required to replace an earlier init.
func (n *Node) CheckInitToken(who sys.Caller, r *sys.InitRequest) error {
	if who.Loopback && (!r.Again || n.Config.InitToken == "") {
		return nil
	}
	if n.Config.InitToken == "" {
		return kms.Errorf(kms.CodeAccessDenied, "This node has no init_token in its configuration, "+
			"so it can be initialized from loopback only, with an address such as 127.0.0.1.")
	}
	if !secret.Equal([]byte(r.InitToken), []byte(n.Config.InitToken)) {
		return kms.Errorf(kms.CodeAccessDenied,
			"Initialization requires the init_token from the node's configuration (--init-token).")
	}
	return nil
}

// firstTransaction builds the transaction that writes the encrypted first records. If it replaces an earlier init
// (revision > 0), it also deletes that init's records, which can no longer be decrypted.
func (n *Node) firstTransaction(c seal.Config, b *seal.Barrier, revision uint64) (*fsm.Txn, *iam.Bootstrap, error) {
	view := n.FSM.View()
	next := max(view.Index(), revision) + 1
	first, err := iam.FirstRecords(b, n.Config.OperatorAccountID, n.Cluster.LogNow(), view.Index())
	if err != nil {
		return nil, nil, err
	}
	body, err := c.Encode()
	if err != nil {
		return nil, nil, err
	}
	txn := &fsm.Txn{Event: "cluster.initialized", Based: n.Cluster.LogNow(),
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
