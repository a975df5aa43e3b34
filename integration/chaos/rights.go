package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/transport"
)

// right is the single permission that decides whether a user may encrypt with a key, make a change, or both. An
// administrator keeps granting and revoking it.
type right struct {
	kind     string
	name     string // the user's
	key, arn string
	user     *identity
	grantID  string
	reimport change    // grants the kind "material"
	ward     *identity // for the kind "user-tag", the access key that the user may change

	ended atomic.Pointer[identity] // for the kind "suspension", the session that was ended last

	closedHere bool // whether the survivors of a failover have revoked this spare right
}

// wardName is the user whose tag decides a right of the kind "user-tag".
const wardName = "ward"

// pickRights returns the kinds of a run's rights.
func (u *users) pickRights(rng *rand.Rand) []string {
	kinds := []string{"key-state", "key-policy", "grant", "user-policy", "access-key", "key-tag", "user-tag"}
	rng.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	if rng.IntN(importOdds) == 0 {
		kinds[0] = "material"
	}
	if u.schedule.suspends() {
		kinds[2] = "suspension"
	}
	return kinds[:3]
}

func (r *right) coversEncrypt() bool { return r.kind != "user-tag" }

func (r *right) coversChange() bool {
	return r.kind != "key-state" && r.kind != "grant" && r.kind != "material"
}

func (u *users) addUser(name string) (arn string, user *identity, err error) {
	err = errors.Join(u.setUp(func(ctx context.Context, c *client.Client, o ...client.Option) error {
		a, err := c.CreateUser(ctx, &kms.CreateUserRequest{Name: name}, o...)
		if err == nil {
			arn = a.User.ARN
		}
		return err
	}), u.setUp(func(ctx context.Context, c *client.Client, o ...client.Option) error {
		a, err := c.CreateAccessKey(ctx, &kms.IdentityRequest{Name: name}, o...)
		if err == nil {
			user = u.identity(a.AccessKey.AccessKeyID, string(a.SecretAccessKey))
		}
		return err
	}))
	return arn, user, err
}

// prepareRight creates the user and the key of a right, and does not grant it yet.
func (u *users) prepareRight(r *right) (err error) {
	kind := r.kind
	r.arn, r.user, err = u.addUser(r.name)
	switch {
	case err != nil:
	case kind == "user-tag":
		_, r.ward, err = u.addUser(wardName)
	case kind == "material":
		err = u.setUp(newKey(kms.CreateKeyRequest{Origin: kms.OriginExternal}, &r.key))
		r.reimport = u.importInto(r.key)
	default:
		err = u.setUp(newKey(kms.CreateKeyRequest{}, &r.key))
	}
	if err == nil && kind != "key-policy" && kind != "grant" && kind != "user-policy" {
		err = u.setUp(r.userPolicy("Allow"))
	}
	if r.key != "" {
		u.rightKeys = append(u.rightKeys, r.key)
	}
	return err
}

func (u *users) addRight(kind string) error {
	r := &right{kind: kind, name: kind}
	u.rights = append(u.rights, r)
	if err := u.prepareRight(r); err != nil {
		return err
	}
	// Wait until all nodes know of the permission, before the first fault. The run looks for nodes that still honor a
	// revoked permission. Only a node that has learned of the permission can show that bug.
	return u.retryChange(context.Background(), newRand(0, 0), manyAttempts, &check.Op{Object: kind, Verb: check.Write,
		Value: check.Granted, WaitAll: true}, r.set(true))
}

func (r *right) userPolicy(effect string) change {
	condition := ""
	if r.kind == "key-tag" || r.kind == "user-tag" {
		condition = `,"Condition":{"StringEquals":{"aws:ResourceTag/access":"Allow"}}`
	}
	return func(ctx context.Context, c *client.Client, o ...client.Option) error {
		text := fmt.Sprintf(`{"Version":"2012-10-17","Statement":{"Effect":%q,"Resource":"*",
			"Action":["kms:Encrypt","kms:UpdateKeyDescription","iam:UpdateAccessKey"]%s}}`, effect, condition)
		return c.PutUserPolicy(ctx, &kms.PutInlinePolicyRequest{Name: r.name, PolicyName: "encrypt",
			PolicyDocument: kms.PolicyDocument(text)}, o...)
	}
}

func (r *right) set(granted bool) change {
	effect, status := "Deny", kms.AccessKeyInactive
	if granted {
		effect, status = "Allow", kms.AccessKeyActive
	}
	tags := map[string]string{"access": effect}
	return func(ctx context.Context, c *client.Client, o ...client.Option) (err error) {
		switch {
		case r.kind == "key-state" && granted:
			_, err = c.EnableKey(ctx, &kms.KeyRequest{KeyID: r.key}, o...)
		case r.kind == "key-state":
			_, err = c.DisableKey(ctx, &kms.KeyRequest{KeyID: r.key}, o...)
		case r.kind == "key-policy":
			text := fmt.Sprintf(`{"Version":"2012-10-17","Statement":[
				{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},"Action":"kms:*","Resource":"*"},
				{"Effect":%q,"Principal":{"AWS":%q},"Resource":"*",
				"Action":["kms:Encrypt","kms:UpdateKeyDescription"]}]}`, effect, r.arn)
			_, err = c.PutKeyPolicy(ctx, &kms.PutKeyPolicyRequest{KeyID: r.key, Policy: kms.PolicyDocument(text)}, o...)
		case r.kind == "grant" && granted: // The grant has a name, so that a retry never creates a second grant.
			var a *kms.CreateGrantAnswer
			a, err = c.CreateGrant(ctx, &kms.CreateGrantRequest{KeyID: r.key, Name: "encrypt", GranteePrincipal: r.arn, Operations: []kms.GrantOperation{"Encrypt"}}, o...)
			if err == nil {
				r.grantID = a.GrantID
			}
		case r.kind == "grant":
			err = c.RevokeGrant(ctx, &kms.RevokeGrantRequest{KeyID: r.key, GrantID: r.grantID}, o...)
		case r.kind == "key-tag" && granted:
			err = c.TagResource(ctx, &kms.TagResourceRequest{KeyID: r.key, Tags: tags}, o...)
		case r.kind == "key-tag":
			err = c.UntagResource(ctx, &kms.UntagResourceRequest{KeyID: r.key, TagKeys: []string{"access"}}, o...)
		case r.kind == "user-tag":
			if !granted { // A wait for the other nodes would hide a change that goes by the old tag.
				o = append(o, client.WaitNone())
			}
			err = c.TagUser(ctx, &kms.TagIdentityRequest{Name: wardName, Tags: tags}, o...)
		case r.kind == "material" && granted:
			err = r.reimport(ctx, c, o...)
		case r.kind == "material":
			_, err = c.DeleteImportedKeyMaterial(ctx, &kms.DeleteImportedKeyMaterialRequest{KeyID: r.key}, o...)
		case r.kind == "suspension" && granted:
			_, err = c.ResumeAccess(ctx, &kms.AccessRequest{Name: r.name}, o...)
		case r.kind == "suspension":
			_, err = c.SuspendAccess(ctx, &kms.AccessRequest{Name: r.name}, o...)
		case r.kind == "user-policy":
			err = r.userPolicy(effect)(ctx, c, o...)
		default:
			_, err = c.UpdateAccessKey(ctx, &kms.UpdateAccessKeyRequest{Name: r.name, AccessKeyID: r.user.id,
				Status: status}, o...)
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
		session := u.sessionToEnd(ctx, rng, r)
		op := check.Op{Object: r.kind, Verb: check.Write, Value: check.Revoked,
			WaitAll: rng.IntN(2) == 0 && r.coversEncrypt()}
		if u.retryChange(ctx, forkRand(rng), manyAttempts, &op, r.set(false)) != nil {
			continue
		}
		if session != nil {
			u.recordEnded(r, session, op)
		}
		u.count("revoked " + r.kind)
		var tries sync.WaitGroup
		for _, n := range u.members() {
			rng := forkRand(rng)
			if r.coversChange() { // A change has no bound to wait for.
				rng := forkRand(rng)
				u.Go(func() { u.use(ctx, rng, n, r, true) })
			}
			var binds time.Duration
			u.withLock(func(h *check.History) { binds = h.RevocationDeadline(op, n.name) })
			if n.site != "" && binds-u.now() > 10*time.Second { // The site's bound outlasts the run.
				continue
			}
			tries.Go(func() {
				if transport.Pause(ctx, binds-u.now()+time.Microsecond) {
					u.use(ctx, rng, n, r, false)
				}
			})
		}
		tries.Wait() // Wait, because the next grant would make a late success legitimate.
	}
}

// use tries the permission r at n, and records the result. An encryption is recorded as check.Use, because a node may
// still allow it shortly after a revocation. A change or a refusal is recorded as a check.Read of the permission. That
// check is stricter, because both must rest on the latest state.
func (u *users) use(ctx context.Context, rng *rand.Rand, n *node, r *right, preferChange bool) {
	changes := preferChange && r.coversChange() || !r.coversEncrypt()
	op := check.Op{Object: r.kind, Verb: check.Use, Node: n.name, Begin: u.now()}
	op.Outcome = r.outcome(u.try(ctx, rng, n, r, changes))
	if op.Outcome == check.Refused {
		op.Verb, op.Value = check.Read, check.Revoked
	} else if changes {
		op.Verb, op.Value = check.Read, check.Granted
	}
	u.record(&op)
	if changes {
		u.count("call change-by-right-" + string(op.Outcome))
	}
	u.useEnded(ctx, n, r)
}

// try makes a change or an encryption that needs the permission r.
func (u *users) try(ctx context.Context, rng *rand.Rand, n *node, r *right, changes bool) error {
	if !changes {
		return u.encrypt(ctx, rng, n, r.user, r.key)
	}
	_, err := u.call(n, func(o ...client.Option) (err error) {
		if r.ward != nil {
			q := &kms.UpdateAccessKeyRequest{Name: wardName, AccessKeyID: r.ward.id, Status: kms.AccessKeyActive}
			_, err = r.user.clientFor(n).UpdateAccessKey(ctx, q, o...)
		} else {
			q := &kms.UpdateKeyDescriptionRequest{KeyID: r.key, Description: u.uniqueString()}
			_, err = r.user.clientFor(n).UpdateKeyDescription(ctx, q, o...)
		}
		return err
	}, client.WaitNone())
	return err
}

// outcome classifies the result of try.
func (r *right) outcome(err error) check.Outcome {
	if r.kind == "material" && codeOf(err) == kms.CodeInvalidState {
		return check.Refused
	}
	return outcome(err)
}
