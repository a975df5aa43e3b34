package chaos

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/kms/ceremony"
)

// A spare right is revoked at most once, by a step, and never granted again. So it must be gone after a rejoin,
// whichever side revoked it. The kind "secret" stands for the first version of the secret with the right's name.
// The kind "session" is revoked by suspending and resuming its user.

// addSpareRights creates some, and waits until every node has them.
func addSpareRights(r *run, _ *node, count int) error {
	if !r.sites.calm {
		return errSkip
	}
	for range count {
		kind := pick(r.rng, "key-state", "key-policy", "grant", "user-policy", "access-key", "key-tag", "secret",
			"secret-id")
		if r.schedule.suspends() {
			kind = pick(r.rng, kind, "suspension", "session")
		}
		if kind == "grant" && r.isAtNewestLevel() && r.schedule.Seed%2 == 0 {
			kind = namesake
		}
		spare := &right{kind: kind, name: "spare-" + r.users.uniqueString() + "-" + kind}
		if kind == namesake {
			if err := r.users.prepareNamesake(spare); err != nil {
				return err
			}
			r.sites.spares = append(r.sites.spares, spare)
			continue
		}
		grant := spare.set(true)
		if kind == "secret" {
			spare.key = r.users.probeKey
			grant = spare.touch
		} else if kind == "secret-id" {
			spare.key = r.users.probeKey
			spare.user = &identity{}
			grant = newSecretID(spare.name, spare.user)
			if err := r.users.addAppRole(spare.name, 0); err != nil {
				return err
			}
		} else if err := r.users.prepareRight(spare); err != nil {
			return err
		}
		if err := r.users.setUp(grant); err != nil {
			return err
		}
		if kind == "session" {
			if err := r.users.switchToSession(spare); err != nil {
				return err
			}
		}
		r.sites.spares = append(r.sites.spares, spare)
	}
	return r.healAll()
}

// touch writes the record that decides a spare right, and leaves the right as it is.
func (r *right) touch(ctx context.Context, c *client.Client, o ...client.Option) (err error) {
	switch r.kind {
	case "secret":
		_, err = c.PutSecret(ctx, &kms.PutSecretRequest{Name: r.secret(), Value: []byte(`{}`), KeyID: r.key}, o...)
	case "user-policy", "suspension", "session":
		err = c.TagUser(ctx, &kms.TagIdentityRequest{Name: r.name, Tags: map[string]string{"seen": "yes"}}, o...)
	default:
		_, err = c.UpdateKeyDescription(ctx, &kms.UpdateKeyDescriptionRequest{KeyID: r.key, Description: "seen"}, o...)
	}
	return err
}

func (r *right) secret() string { return "spare/" + r.name }

// object returns the end of the name under which a merge lists the right.
func (r *right) object() string {
	switch r.kind {
	case "secret", "user-policy", "suspension", "session", namesake:
		return r.name
	case "grant":
		return r.grantID
	case "access-key", "secret-id":
		return r.user.id
	}
	return r.key
}

// touchSpare changes the record of a spare right at n, so that both sides may have changed it.
func touchSpare(r *run, n *node, _ int) error {
	all := slices.Concat(r.sites.spares, r.sites.revoked)
	if len(all) == 0 || !canWrite(n) ||
		pick(r.rng, all...).touch(context.Background(), r.users.root.clientFor(n)) != nil {
		return errSkip
	}
	return nil
}

func canWrite(n *node) bool {
	h := n.health.Load()
	return h != nil && h.CanWrite
}

// revokeSpare revokes the next spare right at n.
func revokeSpare(r *run, n *node, _ int) (err error) {
	if len(r.sites.spares) == 0 || !canWrite(n) {
		return errSkip
	}
	spare := r.sites.spares[0]
	r.sites.spares = r.sites.spares[1:]
	ctx := context.Background()
	switch c := r.users.root.clientFor(n); spare.kind {
	case "secret":
		q := &kms.SecretVersionsRequest{Name: spare.secret(), Versions: []int{1}}
		err = c.DestroySecretVersions(ctx, q, client.WaitNone())
	case "secret-id":
		q := &kms.DeleteSecretIDRequest{Name: spare.name, Accessor: spare.user.id}
		err = c.DeleteSecretID(ctx, q, client.WaitNone())
	case namesake:
		err = r.users.replaceUser(ctx, c, spare)
	case "session":
		err = suspendAndResume(ctx, c, &kms.AccessRequest{Name: spare.name})
	case "access-key":
		q := &kms.DeleteAccessKeyRequest{Name: spare.name, AccessKeyID: spare.user.id}
		err = c.DeleteAccessKey(ctx, q, client.WaitNone())
	default:
		err = spare.set(false)(ctx, c, client.WaitNone())
	}
	r.tracef("%s is revoked at %s: %v", spare.name, n.name, err)
	if err != nil {
		return errSkip
	}
	spare.closedHere = r.survives(n)
	r.sites.revoked = append(r.sites.revoked, spare)
	return nil
}

// tryRevoked tries each right at any member of the whole cluster, and records the results.
func (w *wayBack) tryRevoked(ctx context.Context, all []*right) (failed error) {
	for _, r := range all {
		n := pick(w.rng, w.members()...)
		var err error
		switch r.kind {
		case "secret-id":
			_, err = w.users.logIn(ctx, n, r.name, r.user.secret)
		case "secret":
			_, err = w.users.root.clientFor(n).GetSecret(ctx, &kms.GetSecretRequest{Name: r.secret(), Version: 1})
		default:
			_, err = r.user.clientFor(n).Encrypt(ctx, &kms.EncryptRequest{KeyID: r.key, Plaintext: []byte("x")})
		}
		if !isFinal(err) {
			failed = errors.Join(failed, err)
			continue
		}
		names := func(d ceremony.Difference) bool { return strings.HasSuffix(d.Name, r.object()) }
		w.withLock(func(h *check.History) {
			h.AfterRejoins = append(h.AfterRejoins, check.RevokedRight{Name: r.name, Node: n.name, Honoured: err == nil,
				Named: !r.closedHere && slices.ContainsFunc(w.named, names)})
		})
		if err == nil {
			w.count("site revocation-only-named")
		} else {
			w.count("site revocation-holds")
		}
	}
	return failed
}
