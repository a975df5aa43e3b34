package chaos

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/integration/chaos/check"
	"github.com/lockstep-kms/lockstep/kms"
)

// suspensionsStep adds suspensions to the whole run, wherever it is in the schedule.
const suspensionsStep = "suspensions"

func sometimesSuspensions(s Schedule) Schedule {
	if !s.Upgrade && newRand(s.Seed, 62).IntN(3) == 0 {
		s.Steps = slices.Insert(s.Steps, 0, Step{Action: suspensionsStep})
	}
	return s
}

func (s Schedule) suspends() bool {
	return slices.ContainsFunc(s.Steps, func(s Step) bool { return s.Action == suspensionsStep })
}

// suspendAndResume ends an identity's sessions, and leaves its other credentials valid.
func suspendAndResume(ctx context.Context, c *client.Client, q *kms.AccessRequest) error {
	_, err := c.SuspendAccess(ctx, q, client.WaitNone())
	if err == nil {
		_, err = c.ResumeAccess(ctx, q, client.WaitNone())
	}
	return err
}

// newSession returns a session of the user. Its id is the session's access key ID.
func (u *users) newSession(ctx context.Context, n *node, user *identity) (*identity, error) {
	a, err := user.clientFor(n).GetSessionToken(ctx, &kms.GetSessionTokenRequest{})
	if err != nil {
		return nil, err
	}
	session := &identity{id: a.AccessKeyID}
	for _, n := range u.nodes {
		c, err := client.New(client.Config{Addrs: []string{n.api}, SessionToken: string(a.SessionToken), HTTP: u.http,
			Attempts: 1, Timeout: callTimeout})
		if err != nil {
			return nil, err
		}
		session.clients = append(session.clients, c)
	}
	return session, nil
}

// switchToSession makes a spare right use a session in place of its user's access key.
func (u *users) switchToSession(spare *right) error {
	return u.retryUntilOK("getting a session", func(ctx context.Context) error {
		session, err := u.newSession(ctx, u.pickHealthyNode(u.rng), spare.user)
		if err == nil {
			spare.user = session
		}
		return err
	})
}

// sessionToEnd returns a session that the next revocation of r ends, or nil.
func (u *users) sessionToEnd(ctx context.Context, rng *rand.Rand, r *right) *identity {
	if r.kind != "suspension" {
		return nil
	}
	session, _ := u.newSession(ctx, u.pickHealthyNode(rng), r.user) // During a fault, the round goes without one.
	return session
}

// recordEnded records a session as a right of its own, which the suspension revokes and nothing grants again.
func (u *users) recordEnded(r *right, session *identity, suspension check.Op) {
	suspension.Object = "session " + session.id
	u.record(&suspension)
	r.ended.Store(session)
}

// useEnded tries the session that the last suspension of r has ended, if there is one.
func (u *users) useEnded(ctx context.Context, n *node, r *right) {
	session := r.ended.Load()
	if session == nil {
		return
	}
	op := check.Op{Object: "session " + session.id, Verb: check.Use, Node: n.name, Begin: u.now()}
	_, err := u.call(n, func(o ...client.Option) error {
		_, err := session.clientFor(n).Encrypt(ctx, &kms.EncryptRequest{KeyID: r.key, Plaintext: []byte("x")}, o...)
		return err
	})
	if op.Outcome = outcome(err); err == nil {
		u.record(&op)
	}
	u.count("call ended-session-" + string(op.Outcome))
}

// addSuspendedToken ends a token by a suspension of its secret id, which the next backup must keep.
func (t *tokenTrial) addSuspendedToken(ctx context.Context) error {
	var secretID identity
	root := t.users.root.clientFor(t.node)
	if err := newSecretID(t.role, &secretID)(ctx, root); err != nil {
		return err
	}
	token, err := t.users.logIn(ctx, t.node, t.role, secretID.secret)
	if err == nil {
		err = suspendAndResume(ctx, root, &kms.AccessRequest{Name: secretID.id, Issuer: "auth/approle"})
	}
	if err == nil {
		t.ended = append(t.ended, token)
	}
	return err
}
