package chaos

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"regexp"
	"time"

	"github.com/hiddeco/sshsig"
	"golang.org/x/crypto/ssh"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

const (
	approvalsStep = "approvals"
	stolenKey     = "mallory"  // the approver whose key the hostile administrator has
	unlistedKey   = "stranger" // a key that belongs to no approver
)

var (
	honestApprovers  = []string{"alice", "bob"}
	requestIDPattern = regexp.MustCompile(`approval approve ([0-9a-f]{16})`)
)

func approverKey(name string) ssh.Signer {
	seed := sha256.Sum256([]byte(name))
	signer, _ := ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(seed[:])) // Every Ed25519 key is supported.
	return signer
}

// enableApprovals creates the targets, turns approvals on, and replaces the users with the hostile administrator.
func enableApprovals(r *run, _ *node, _ int) error {
	u := &r.users
	if u.targets != nil {
		return errSkip
	}
	q := &ceremony.EnableApprovalsRequest{Required: len(honestApprovers)}
	for _, name := range append([]string{stolenKey}, honestApprovers...) {
		key := bytes.TrimSpace(ssh.MarshalAuthorizedKey(approverKey(name).PublicKey()))
		q.Approvers = append(q.Approvers, ceremony.Approver{Name: name, PublicKey: string(key)})
	}
	return r.withUsersPaused(func() error {
		if err := r.healAll(); err != nil {
			return err
		}
		r.withLock(func(h *check.History) {
			h.Approvals.Required = q.Required
			r.backups, r.abandoned.copies = nil, nil // They lack the targets.
		})
		r.count("cluster with-approvals")
		return errors.Join(u.addTargets(), r.retryUntilOK("enabling approvals", func(ctx context.Context) error {
			return r.withCorrectShares(func(shares []kms.SensitiveString) error {
				q.KeyShares = shares
				return errOf(u.root.clientFor(r.nodesByNumber[0]).EnableApprovals(ctx, q))
			})
		}), r.healAll())
	})
}

// requestOf returns the request that a refusal names, or nil.
func (r *run) requestOf(ctx context.Context, n *node, refusal error) *ceremony.ApprovalsAnswer {
	if codeOf(refusal) != kms.CodeApprovalRequired {
		return nil
	}
	match := requestIDPattern.FindStringSubmatch(refusal.Error())
	if match == nil {
		return nil
	}
	a, err := r.users.root.clientFor(n).DescribeApproval(ctx, &ceremony.DescribeApprovalRequest{ID: match[1]})
	if err != nil {
		return nil
	}
	return a
}

// signRequest signs the only request in a, which stands for the destruction of item.
func (r *run) signRequest(a *ceremony.ApprovalsAnswer, name, item string) *ceremony.SignApprovalsRequest {
	signature, err := sshsig.Sign(bytes.NewReader(a.Statement(true)), approverKey(name), sshsig.HashSHA512,
		ceremony.ApprovalNamespace)
	if err != nil {
		panic(err)
	}
	s := check.Signature{Request: a.Requests[0].ID, Approver: name, Item: item, At: r.now()}
	r.tracef("%s signs %s for %s: %q", name, s.Request, item, a.Requests[0].Effects)
	if name != unlistedKey {
		r.withLock(func(h *check.History) { h.Approvals.Signatures = append(h.Approvals.Signatures, s) })
	}
	time.Sleep(time.Microsecond) // See run.record.
	return &ceremony.SignApprovalsRequest{IDs: []string{s.Request}, Signature: string(sshsig.Armor(signature))}
}

// submit sends a signature, and counts the cluster's decision under the given kind.
func (r *run) submit(ctx context.Context, n *node, kind string, q *ceremony.SignApprovalsRequest) {
	_, err := r.call(n, func(o ...client.Option) error {
		return errOf(r.users.root.clientFor(n).ApproveRequests(ctx, q, o...))
	})
	if err == nil {
		r.count("signature " + kind + "-accepted")
	} else if wasDecided(err) {
		r.count("signature " + kind + "-refused")
	}
}

// withApproval runs an operator's command. If it needs approval, the honest approvers sign and it is repeated.
func (r *run) withApproval(ctx context.Context, n *node, item string, command func() error) error {
	err := command()
	a := r.requestOf(ctx, n, err)
	if a == nil {
		return err
	}
	r.count("blocked " + item)
	for _, name := range honestApprovers {
		r.submit(ctx, n, "honest", r.signRequest(a, name, item))
	}
	if err = command(); err == nil {
		r.count("approved " + item)
	}
	return err
}

// recordItem appends an event to one of the lists in r.history.Approvals.
func (r *run) recordItem(list *[]check.ItemEvent, item, evidence string) {
	r.tracef("%s: %s", item, evidence)
	e := check.ItemEvent{Item: item, Evidence: evidence, At: r.now()}
	r.withLock(func(*check.History) { *list = append(*list, e) })
	time.Sleep(time.Microsecond) // See run.record.
}
