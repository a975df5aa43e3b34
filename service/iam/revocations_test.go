package iam_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/iam"
	"github.com/lockstep-kms/lockstep/service/servicetest"
	"github.com/lockstep-kms/lockstep/service/usage"
)

func newRevokingWorld(t *testing.T) *servicetest.World {
	w, _ := servicetest.AliceWorld(t, servicetest.Options{})
	return w
}

func revoke(n *servicetest.Node, token kms.SensitiveString) error {
	_, err := servicetest.DoWithProof(n, servicetest.Bearer(token), kms.OpRevokeOwnSession, &kms.Empty{})
	return err
}

func TestARevokedSessionProvesNothing(t *testing.T) {
	w := newRevokingWorld(t)
	s, other := w.SessionToken(t, w.Alice, nil), w.SessionToken(t, w.Alice, nil)
	lagging := w.Cluster.Node(servicetest.Options{})
	lagging.Lag(true)
	servicetest.Want(t, "revoking", revoke(w.Node, s.SessionToken), "")
	for what, proof := range map[string]func(*gate.Call){
		"the token": servicetest.Bearer(s.SessionToken),
		"a signature": servicetest.SignedBy(t, time.Now(), s.AccessKeyID, string(s.SecretAccessKey),
			string(s.SessionToken)),
	} {
		_, err := servicetest.DoWithProof(w.Node, proof, kms.OpGetCallerIdentity, &kms.Empty{})
		servicetest.Want(t, what, err, kms.CodeUnauthenticated)
	}
	_, err := servicetest.DoWithProof(lagging, servicetest.Bearer(s.SessionToken), kms.OpCreateKey,
		&kms.CreateKeyRequest{})
	servicetest.Want(t, "a change at a node that lags", err, kms.CodeUnauthenticated)
	servicetest.Want(t, "another session", revoke(w.Node, other.SessionToken), "")
}

func TestAConsoleSessionHasNoChildren(t *testing.T) {
	w := newRevokingWorld(t)
	s, err := servicetest.DoWithProof(w.Node, func(c *gate.Call) {
		c.Auth.Header, c.Door = w.Alice.Header(), kms.ConsoleDoor
	}, kms.OpGetSessionToken, &kms.GetSessionTokenRequest{})
	servicetest.Want(t, "signing in", err, "")
	_, err = servicetest.DoWithProof(w.Node, servicetest.Bearer(s.(*kms.SessionTokenAnswer).SessionToken),
		kms.OpGetSessionToken, &iam.ChildRequest{DurationSeconds: 60})
	servicetest.Want(t, "a child", err, kms.CodeAccessDenied)
}

func TestRevocationsAreBoundedAndExpire(t *testing.T) {
	w := newRevokingWorld(t)
	n := 0
	// session returns an hour's session of an access key. All these sessions belong into list 0.
	session := func(of servicetest.Credentials, account string, parents ...string) kms.SensitiveString {
		for n++; auth.RevocationList(fmt.Sprint("ASIA", n)) != 0; {
			n++
		}
		now := w.Cluster.Now()
		token, err := w.Service.Catalog.View().SealSession(&auth.Session{Schema: 1, AccessKeyID: fmt.Sprint("ASIA", n),
			Secret: []byte("s"), Account: account, OfKey: of.AccessKeyID, Issued: now, Expires: now + 3600_000,
			Parents: parents})
		servicetest.Want(t, "sealing", err, "")
		return kms.SensitiveString(token)
	}
	first := session(w.Alice, servicetest.AliceID, "parent")
	servicetest.Want(t, "the first child", revoke(w.Node, first), "")
	for range 127 {
		servicetest.Want(t, "a child", revoke(w.Node, session(w.Alice, servicetest.AliceID, "parent")), "")
	}
	extra := session(w.Alice, servicetest.AliceID, "parent")
	servicetest.Want(t, "beyond the share", revoke(w.Node, extra), kms.CodeLimitExceeded)
	all := usage.Measure(usage.Source{View: w.Service.Catalog.View(), Now: w.Cluster.Now()})
	u := all[slices.Index(limits.All, limits.Revocations)]
	if u.Ratio() != 1 || u.Scope.Account != servicetest.AliceID {
		t.Errorf("the gauge shows %+v", u)
	}
	servicetest.Want(t, "no child", revoke(w.Node, session(w.Alice, servicetest.AliceID)), "")
	servicetest.Want(t, "another user", revoke(w.Node, session(w.NewUser(t, "u", ""), servicetest.AliceID, "p")), "")
	servicetest.Want(t, "another account", revoke(w.Node, session(w.Bob, servicetest.BobID, "p")), "")

	sweep := func(after time.Duration, lists int) {
		t.Helper()
		w.Cluster.Advance(after)
		servicetest.Want(t, "sweeping", w.Service.SweepRevocations(t.Context()), "")
		state := w.State()
		if got := state.Count(fsm.KindRevocations) - len(state.Deleted(fsm.KindRevocations)); got != lists {
			t.Fatalf("%d lists are left, want %d", got, lists)
		}
	}
	sweep(65*time.Minute, 2)
	servicetest.Want(t, "at a node whose clock is behind", revoke(w.Node, first), kms.CodeUnauthenticated)
	w.Cluster.Advance(10 * time.Minute)
	servicetest.Want(t, "after the others expired", revoke(w.Node, session(w.Alice, servicetest.AliceID, "p")), "")
	sweep(0, 1)
	sweep(75*time.Minute, 0)
}

func TestALaggingNodeChangesNothingForARevokedSession(t *testing.T) {
	w := servicetest.NewWorld(t, servicetest.Options{})
	s := w.SessionToken(t, w.Alice, nil)
	lagging := w.Cluster.Node(servicetest.Options{})
	lagging.Lag(true)
	servicetest.Want(t, "revoking", revoke(w.Node, s.SessionToken), "")
	_, err := servicetest.DoWithProof(lagging, servicetest.Bearer(s.SessionToken), kms.OpCreateKey,
		&kms.CreateKeyRequest{})
	servicetest.Want(t, "a change", err, kms.CodeUnauthenticated)
}
