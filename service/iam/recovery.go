package iam

import (
	"context"
	"crypto/rand"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

// NewRootAccessKey creates an access key for the root of an account, to recover from a lost key. shares must hold a
// threshold of the cluster's key shares. All other access keys of the root are deleted and their sessions end, because
// somebody else may have found the lost key. The caller must wipe the secret. The errors are those of
// seal.Barrier.Prove, and CodeSealed. It calls begin once the shares are proved, before each attempt.
func NewRootAccessKey(ctx context.Context, s *gate.Gate, account string, shares []string, begin func() error) (
	id string, sec secret.Bytes, err error) {
	r, err := s.Background(ctx)
	if err != nil {
		return "", nil, err
	}
	defer r.Release()
	if id, sec, err = auth.NewAccessKey(rand.Reader); err != nil {
		return "", nil, err
	}
	done, err := r.Commit(ctx, func() (*gate.Change, error) {
		c, err := replaceRootKeys(r, account, shares, id, sec)
		if err != nil {
			return nil, err
		}
		root := audit.Resource{ARN: r.RootARN(account), AccountID: account, Type: gate.TypeAccount}
		c.Audit = append(c.Audit, r.StateChanged(c, root))
		return c, begin()
	})
	if err != nil || !done {
		sec.Wipe()
		return "", nil, err
	}
	return id, sec, nil
}

// replaceRootKeys returns the change that replaces the root's access keys. It verifies that shares are current key
// shares of the cluster.
func replaceRootKeys(r *gate.Request, account string, shares []string, id string, sec secret.Bytes) (*gate.Change, error) {
	config, err := r.View.SealConfig()
	if err != nil {
		return nil, err
	}
	if err := r.View.Barrier().Prove(config, shares); err != nil {
		return nil, err
	}
	if _, err := r.View.Account(account); err != nil {
		return nil, gate.NotFound(err, "The account %s does not exist. See 'lockstep account list'.", account)
	}
	root, err := r.View.Identity(account, kms.IdentityKey(kms.TypeRoot, ""))
	if err != nil {
		return nil, gate.NotFound(err, "The account has no root user.")
	}
	ids := r.View.IDs()
	scope := ids.CredentialsOf(root.Account, root.ID)
	c := &gate.Change{Event: "access_key.recovered"}
	for _, old := range r.View.Credentials(root.Account, root.ID) {
		if err := dropAccessKey(r, c, old); err != nil {
			return nil, err
		}
	}
	if err := endRootSessions(r, c, root); err != nil {
		return nil, err
	}
	return c, c.Put(r, ids.Credential(id), &kms.Credential{Schema: 1, AccessKeyID: id, Account: root.Account, Identity: root.ID, Holder: root.Key(), Secret: kms.Sensitive(sec), Created: r.LogNow()}, scope)
}

// endRootSessions ends the sessions that are derived from the root, as a suspension that is lifted at once would.
func endRootSessions(r *gate.Request, c *gate.Change, root *catalog.Identity) error {
	ids := r.View.IDs()
	ref := ids.Suspension(root.Account, "", root.Key())
	old, _ := r.View.Suspension(ref) // An unreadable record is replaced.
	s := &kms.Suspension{Schema: 1, Account: root.Account, Name: root.Key(), Generation: nextGeneration(r, old)}
	return c.Put(r, ref, s, ids.SuspensionsOf(root.Account))
}

// dropAccessKey deletes an access key and its usage record. The tombstone does not keep the secret.
func dropAccessKey(r *gate.Request, c *gate.Change, old *catalog.Credential) error {
	body := old.Credential
	body.Secret = nil
	use := r.View.IDs().AccessKeyUsage(old.Account, old.AccessKeyID)
	if r.View.Has(use) {
		if err := c.Delete(r, use, catalog.AccessKeyUse{}.Usage(old)); err != nil {
			return err
		}
	}
	return c.Delete(r, fsm.Ref{Kind: fsm.KindCredential, ID: old.Record}, &body)
}
