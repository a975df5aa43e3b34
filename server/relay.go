package server

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/seal"
	"github.com/lockstep-kms/lockstep/server/autounseal"
	"github.com/lockstep-kms/lockstep/server/cluster"
	"github.com/lockstep-kms/lockstep/server/cluster/membership"
	"github.com/lockstep-kms/lockstep/server/cluster/rpc"
	"github.com/lockstep-kms/lockstep/server/kmserr"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/transport"
)

// These are the RPC methods between nodes for sealing, unsealing and service queries. All of them use mutual TLS. The
// payload of methodShare is the share's age in nanoseconds, as 8 big-endian bytes, followed by the share. When a rekey
// is finished, shares travel inside a methodAsk query instead.
const (
	methodShare      = "seal.share"
	methodSeal       = "seal.now"
	methodSealStatus = "seal.status" // returns one byte: 1 if sealed, 0 if unsealed
	methodAsk        = "service.ask" // carries a query that the service has encrypted, and its response
)

// maxFrame is the maximum size in bytes of a request or response between nodes. A page of audit records can take up to
// 2 MiB.
const maxFrame = 4 << 20

// askTimeout is how long another node may take to respond to a query.
const askTimeout = time.Second

// sealTimeout is how long another node may take to be sealed.
const sealTimeout = 10 * time.Second

// ageSize is the length in bytes of the age that precedes a relayed share.
const ageSize = 8

// rpcError carries a *kms.Error to another node.
type rpcError struct{ err *kms.Error }

func (e rpcError) Error() string   { return e.err.Message }
func (e rpcError) RPCCode() string { return string(e.err.Code) }

// registerPeerHandlers registers the handlers for calls from other nodes.
func (n *node) registerPeerHandlers() {
	rpc.Handle(n.transport, methodBudget, n.cluster.OnlyMembers, n.serveBudget)
	n.transport.Handle(methodSeal, n.onlyMembersSeal, n.serveSeal)
	n.transport.Handle(methodAsk, n.onlyMembers, n.serveQuestion)

	// A sealed node may not know the members yet. A share proves itself, and the rest is no secret.
	n.transport.Handle(methodShare, transport.AnyPeer, n.serveShare)
	n.transport.Handle(methodOperatorSeal, transport.AnyPeer, n.serveOperatorSeal)
	n.transport.Handle(methodSealStatus, transport.AnyPeer, n.serveSealStatus)
}

// onlyMembers refuses with an error that the caller passes on to its client.
func (n *node) onlyMembers(_ context.Context, p transport.Peer) error {
	if !n.cluster.IsMember(p) {
		return rpcError{kms.Errorf(kms.CodeAccessDenied, "Node %s is not a member of this cluster.", p.Name)}
	}
	return nil
}

// onlyMembersSeal also audits a refusal.
func (n *node) onlyMembersSeal(ctx context.Context, p transport.Peer) error {
	err := n.onlyMembers(ctx, p)
	if refusal, ok := errors.AsType[rpcError](err); ok {
		n.finishPeerRecord(ctx, n.newPeerRecord(ctx, p, kms.OpSeal.Name), refusal.err)
	}
	return err
}

func (n *node) serveShare(ctx context.Context, p transport.Peer, payload []byte) ([]byte, error) {
	defer secret.Wipe(payload)
	arrived := time.Now()
	c, err := n.configToUnseal(ctx)
	var age time.Duration
	var share []byte
	if err == nil {
		age, share, err = readShare(payload)
	}
	if err == nil {
		// Add the time spent waiting here to the share's age. max guards against overflow of the sum.
		err = n.submitRelayed(ctx, p, c, share, max(age, age+time.Since(arrived)))
	}
	if err != nil {
		return nil, rpcError{kms.AsError(err)}
	}
	return nil, nil
}

func (n *node) serveSeal(ctx context.Context, p transport.Peer, _ []byte) ([]byte, error) {
	rec := n.newPeerRecord(ctx, p, kms.OpSeal.Name)
	n.sealOnPurpose(ctx, p.Name, true)
	n.finishPeerRecord(ctx, rec, nil)
	return nil, nil
}

func (n *node) serveQuestion(ctx context.Context, _ transport.Peer, question []byte) ([]byte, error) {
	answer, err := n.service.Answer(ctx, question)
	if err != nil {
		return nil, rpcError{kms.AsError(err)}
	}
	return answer, nil
}

func (n *node) serveOperatorSeal(context.Context, transport.Peer, []byte) ([]byte, error) {
	return autounseal.EncodeOperatorSeal(n.dir.OperatorSeal()), nil
}

func (n *node) serveSealStatus(context.Context, transport.Peer, []byte) ([]byte, error) {
	if n.catalog.Sealed() {
		return []byte{1}, nil
	}
	return []byte{0}, nil
}

// submitRelayed submits a share that another node relayed. Shares are relayed repeatedly, so it skips the audit record
// for duplicates and for shares that this node no longer needs.
func (n *node) submitRelayed(ctx context.Context, p transport.Peer, c seal.Config, share []byte, age time.Duration) error {
	rec := n.newPeerRecord(ctx, p, eventUnseal, audit.Bool("cluster", true))
	sealed := !n.decrypting.Load() && n.catalog.Sealed()
	progress, open, err := n.submitShare(ctx, c, string(share), "", age)
	if open != nil {
		err = open()
	}
	if code := kms.CodeOf(err); sealed && code != kms.CodeShareDuplicate && code != kms.CodeConflict {
		addSealStatus(rec, n.sealStatusFor(c, progress))
		n.finishPeerRecord(ctx, rec, err)
	}
	return err
}

// readShare splits the payload of methodShare. The returned share aliases payload.
func readShare(payload []byte) (age time.Duration, share []byte, err error) {
	if len(payload) < ageSize || payload[0] >= 0x80 {
		return 0, nil, kms.Errorf(kms.CodeInvalidShare, "The relayed key share cannot be read.")
	}
	return time.Duration(binary.BigEndian.Uint64(payload)), payload[ageSize:], nil
}

// deliverShare sends a share and its age to a member.
func (n *node) deliverShare(ctx context.Context, member string, share secret.Bytes, age time.Duration) error {
	payload := secret.Bytes(binary.BigEndian.AppendUint64(make([]byte, 0, ageSize+len(share)), uint64(max(age, 0))))
	payload = append(payload, share...)
	defer payload.Wipe()
	_, err := n.callRecipient(ctx, member, methodShare, payload)
	var remote *transport.RemoteError
	if errors.As(err, &remote) {
		return kms.Errorf(kms.Code(remote.Code), "Node %s refused the share: %s", member, remote.Message)
	}
	if err != nil {
		return kms.Errorf(kms.CodeUnavailable, "Node %s could not be reached, or is not known to be a "+
			"current member.", member).WithCause(err)
	}
	return nil
}

// askSealed asks one member whether it is sealed.
func (n *node) askSealed(ctx context.Context, member string) (bool, error) {
	_, sealed, err := n.findRecipient(ctx, member)
	return sealed, err
}

// LeftBehindUntil implements gate.Cluster.
func (n *node) LeftBehindUntil(v *fsm.View) int64 { return membership.LeftBehindUntil(v) }

// Absent implements gate.Cluster.
func (n *node) Absent(ctx context.Context, v *catalog.View) (members, former map[string]int64) {
	return n.cluster.AbsentMembers(ctx), membership.FormerUntil(v.State(), v.LongestRevocationBound)
}

// Ask implements gate.Cluster. Members that the leader does not reach count as silent without being asked.
func (n *node) Ask(ctx context.Context, timeout time.Duration, question []byte) (answers [][]byte, silent int) {
	away := map[string]bool{}
	list := func(ctx context.Context) []string {
		members, _ := n.cluster.Members(ctx)
		for _, m := range members {
			away[m.Name] = m.Unreachable || m.Away && n.cfg.Site != "" && m.Site != n.cfg.Site
		}
		return n.otherNames(members)
	}
	return askAll(ctx, timeout, list, func(ctx context.Context, name string) ([]byte, error) {
		if away[name] {
			return nil, transport.ErrUnreachable
		}
		answer, err := n.transport.Call(ctx, name, methodAsk, question)
		if err != nil {
			n.log.DebugContext(ctx, "a member did not respond to a query", "member", name, "error", err)
		}
		return answer, err
	})
}

// askAll calls all members concurrently, and returns their responses and the number of members that did not respond.
// The timeout starts only after the members are known. Without a leader, listing them could use up the whole timeout.
func askAll(ctx context.Context, timeout time.Duration, members func(context.Context) []string,
	call func(context.Context, string) ([]byte, error)) (answers [][]byte, silent int) {
	names := members(ctx)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	all := make([][]byte, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() {
			if answer, err := call(ctx, name); err == nil {
				all[i] = answer
			}
		})
	}
	wg.Wait()
	for _, answer := range all {
		if answer == nil {
			silent++
		} else {
			answers = append(answers, answer)
		}
	}
	return answers, silent
}

// AdmitCertificateKey implements service.Cluster.
func (n *node) AdmitCertificateKey(ctx context.Context, name, key string) (uint64, error) {
	index, err := n.cluster.AdmitCertificateKey(ctx, name, key)
	return index, kmserr.From(err)
}

func (n *node) otherConfiguredPeers() []string {
	var names []string
	for _, p := range n.cfg.Peers {
		if p.Name != n.cfg.Name {
			names = append(names, p.Name)
		}
	}
	return names
}

// otherMembers returns the names of the other members of the cluster. Until the membership is known, it returns the
// configured peers.
func (n *node) otherMembers(ctx context.Context) []string {
	members, _ := n.cluster.Members(ctx)
	return n.otherNames(members)
}

func (n *node) otherNames(members []cluster.Member) []string {
	if len(members) == 0 {
		return n.otherConfiguredPeers()
	}
	var names []string
	for _, m := range members {
		if m.Name != n.cfg.Name {
			names = append(names, m.Name)
		}
	}
	return names
}
