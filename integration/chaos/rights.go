package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// right is the single permission that decides whether a user may encrypt with a key. An administrator keeps granting
// and revoking it.
type right struct {
	kind     string // also the user's name
	key, arn string
	user     *identity
	grantID  string
}

var rightKinds = []string{"key-state", "key-policy", "grant", "user-policy", "access-key"}

func (u *users) addRight(kind string) error {
	r := &right{kind: kind}
	u.rights = append(u.rights, r)
	err := errors.Join(u.setUp(newKey("", &r.key)),
		u.setUp(func(ctx context.Context, c *client.Client, o ...client.Option) error {
			a, err := c.CreateUser(ctx, &kms.CreateUserRequest{Name: kind}, o...)
			if err == nil {
				r.arn = a.User.ARN
			}
			return err
		}), u.setUp(func(ctx context.Context, c *client.Client, o ...client.Option) error {
			a, err := c.CreateAccessKey(ctx, &kms.IdentityRequest{Name: kind}, o...)
			if err == nil {
				r.user = u.identity(a.AccessKey.AccessKeyID, string(a.SecretAccessKey))
			}
			return err
		}))
	if err == nil && (kind == "key-state" || kind == "access-key") {
		err = u.setUp(r.userPolicy("Allow"))
	}
	if err != nil {
		return err
	}
	// Wait until all nodes know of the permission, before the first fault. The run looks for nodes that still honor a
	// revoked permission. Only a node that has learned of the permission can show that bug.
	return u.retryChange(context.Background(), newRand(0, 0), manyAttempts, &check.Op{Object: kind, Verb: check.Write,
		Value: check.Granted, WaitAll: true}, r.set(true))
}

func (r *right) userPolicy(effect string) change {
	return func(ctx context.Context, c *client.Client, o ...client.Option) error {
		text := fmt.Sprintf(`{"Version":"2012-10-17","Statement":{"Effect":%q,"Action":"kms:Encrypt","Resource":"*"}}`, effect)
		return c.PutUserPolicy(ctx, &kms.PutInlinePolicyRequest{Name: r.kind, PolicyName: "encrypt", PolicyDocument: kms.PolicyDocument(text)}, o...)
	}
}

func (r *right) set(granted bool) change {
	effect, status := "Deny", kms.AccessKeyInactive
	if granted {
		effect, status = "Allow", kms.AccessKeyActive
	}
	return func(ctx context.Context, c *client.Client, o ...client.Option) (err error) {
		switch {
		case r.kind == "key-state" && granted:
			_, err = c.EnableKey(ctx, &kms.KeyRequest{KeyID: r.key}, o...)
		case r.kind == "key-state":
			_, err = c.DisableKey(ctx, &kms.KeyRequest{KeyID: r.key}, o...)
		case r.kind == "key-policy":
			text := fmt.Sprintf(`{"Version":"2012-10-17","Statement":[
				{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},"Action":"kms:*","Resource":"*"},
				{"Effect":%q,"Principal":{"AWS":%q},"Action":"kms:Encrypt","Resource":"*"}]}`, effect, r.arn)
			_, err = c.PutKeyPolicy(ctx, &kms.PutKeyPolicyRequest{KeyID: r.key, Policy: kms.PolicyDocument(text)}, o...)
		case r.kind == "grant" && granted: // The grant has a name, so that a retry never creates a second grant.
			var a *kms.CreateGrantAnswer
			a, err = c.CreateGrant(ctx, &kms.CreateGrantRequest{KeyID: r.key, Name: "encrypt", GranteePrincipal: r.arn, Operations: []kms.GrantOperation{"Encrypt"}}, o...)
			if err == nil {
				r.grantID = a.GrantID
			}
		case r.kind == "grant":
			err = c.RevokeGrant(ctx, &kms.RevokeGrantRequest{KeyID: r.key, GrantID: r.grantID}, o...)
		case r.kind == "user-policy":
			err = r.userPolicy(effect)(ctx, c, o...)
		default:
			_, err = c.UpdateAccessKey(ctx, &kms.UpdateAccessKeyRequest{Name: r.kind, AccessKeyID: r.user.id, Status: status}, o...)
		}
		return err
	}
}

// keepRevoking repeatedly grants and revokes the permission r. After each revocation, it tries to use the permission at
// every node, as soon as that node must honor the revocation.
func (u *users) keepRevoking(ctx context.Context, rng *rand.Rand, r *right) {
	for transport.Pause(ctx, 50*time.Millisecond) {
		err := u.retryChange(ctx, forkRand(rng), manyAttempts, &check.Op{Object: r.kind, Verb: check.Write,
			Value: check.Granted}, r.set(true))
		if !transport.Pause(ctx, time.Duration(1+rng.IntN(3000))*time.Millisecond) || err != nil {
			continue
		}
		op := check.Op{Object: r.kind, Verb: check.Write, Value: check.Revoked, WaitAll: rng.IntN(2) == 0}
		if u.retryChange(ctx, forkRand(rng), manyAttempts, &op, r.set(false)) != nil {
			continue
		}
		u.count("call revocation")
		var tries sync.WaitGroup
		for _, n := range u.members() {
			rng := forkRand(rng)
			var binds time.Duration
			u.withLock(func(h *check.History) { binds = h.RevocationDeadline(op, n.name) })
			if n.site != "" && binds-u.now() > 10*time.Second { // The site's bound outlasts the run.
				continue
			}
			tries.Go(func() {
				if transport.Pause(ctx, binds-u.now()+time.Microsecond) {
					u.use(ctx, rng, n, r)
				}
			})
		}
		tries.Wait() // Wait, because the next grant would make a late success legitimate.
	}
}

// use tries to encrypt at n with the permission r, and records the result. A success is recorded as check.Use, because
// a node may still allow the call shortly after a revocation. A refusal is recorded as a check.Read of the permission.
// That check is stricter, because a node refuses only on the basis of the latest state.
func (u *users) use(ctx context.Context, rng *rand.Rand, n *node, r *right) {
	op := check.Op{Object: r.kind, Verb: check.Use, Node: n.name, Begin: u.now()}
	if op.Outcome = outcome(u.encrypt(ctx, rng, n, r.user, r.key)); op.Outcome == check.Refused {
		op.Verb, op.Value = check.Read, check.Revoked
	}
	u.record(&op)
}
