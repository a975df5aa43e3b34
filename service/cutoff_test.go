package service_test

import (
	"bytes"
	"context"
	"reflect"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// TestWhatIsServedWhileCutOff checks that cryptography and logins go on, and that other reads need the leader.
// The operators' views of the cluster are exempt.
func TestWhatIsServedWhileCutOff(t *testing.T) {
	for _, op := range servicetest.Operations {
		if op.Mutates || op == kms.OpListSites || op == kms.OpReadMembers || op == kms.OpGetClusterStatus {
			continue
		}
		t.Run(op.Name, func(t *testing.T) {
			w := newWorld(t, servicetest.TwoRegions)
			s := w.NewSubject(t, w.Root, op, "alias/a")
			w.CutOffFor(time.Minute)
			want := kms.CodeCannotConfirm
			if op.Crypto || op.Resource == kms.ResourceRole || op == kms.OpGetSessionToken {
				want = ""
			}
			_, err := w.Do(s.Caller, op, servicetest.ValidRequests[op].Request(s))
			servicetest.Want(t, "cut off", err, want)
			if n := bytes.Count(w.Lines(), []byte(`"cutOff":true`)); n != 1 {
				t.Errorf("%d audit records say that the node was cut off", n)
			}
		})
	}
}

// farNode returns a further node, whose clock is the cluster's.
func farNode(w *servicetest.World) *servicetest.Node {
	return w.Cluster.Node(servicetest.Options{Now: func() time.Time { return kms.Time(w.Cluster.Now()) }})
}

func TestSessionsOfACutOffNodeEndWithItsLease(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	user := w.NewUser(t, "app", servicetest.Permit("sts:AssumeRole", "*"))
	role := w.NewRole(t, "app", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "user/app")),
		servicetest.Permit("kms:GenerateRandom", "*"))
	q := &kms.AssumeRoleRequest{RoleARN: role, RoleSessionName: "app"}
	near, far := farNode(w), farNode(w)
	leaseEnd := kms.Time(w.Cluster.Now()).Add(72 * time.Hour)
	far.CutOffFor(72 * time.Hour)
	assume := func(lasts time.Duration) *kms.SessionAnswer {
		t.Helper()
		answer, err := far.Do(user, kms.OpAssumeRole, q)
		servicetest.Want(t, "AssumeRole", err, "")
		s := answer.(*kms.SessionAnswer)
		if got := s.Expiration.Sub(kms.Time(w.Cluster.Now())); got != lasts {
			t.Fatalf("the session lasts %v, want %v", got, lasts)
		}
		return s
	}
	use := func(s *kms.SessionAnswer) error {
		_, err := servicetest.DoWithProof(far, servicetest.Bearer(s.SessionToken), kms.OpGenerateRandom,
			&kms.GenerateRandomRequest{NumberOfBytes: new(1)})
		return err
	}
	first := assume(time.Hour)
	servicetest.Want(t, "a new session", use(first), "")
	servicetest.Want(t, "at the other site", servicetest.WhoAmI(near, first), "")
	w.Advance(time.Hour)
	servicetest.Want(t, "after its hour", use(first), kms.CodeUnauthenticated)

	alice.Must(t, kms.OpRevokeSessions, &kms.RevokeSessionsRequest{Name: "app"})
	w.Advance(leaseEnd.Sub(kms.Time(w.Cluster.Now())) - time.Minute)
	last := assume(time.Minute)
	servicetest.Want(t, "where the revocation is known", servicetest.WhoAmI(near, last), kms.CodeUnauthenticated)
	w.Advance(time.Minute)
	_, err := far.Do(user, kms.OpAssumeRole, q)
	servicetest.Want(t, "after the lease", err, kms.CodeCannotConfirm)
}

func TestChainedSessionsEndWithTheLeaseToo(t *testing.T) {
	w, _ := servicetest.AliceWorld(t, servicetest.Options{})
	user := w.NewUser(t, "app", servicetest.Permit("sts:AssumeRole", "*"))
	role := w.NewRole(t, "app", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")),
		servicetest.Permit("sts:AssumeRole", "*"))
	q := &kms.AssumeRoleRequest{RoleARN: role, RoleSessionName: "app"}
	near, far := farNode(w), farNode(w)
	leaseEnd := kms.Time(w.Cluster.Now()).Add(time.Minute)
	far.CutOffFor(time.Minute)
	answer, err := far.Do(user, kms.OpAssumeRole, q)
	for link := range 3 {
		servicetest.Want(t, "AssumeRole", err, "")
		s := answer.(*kms.SessionAnswer)
		if !s.Expiration.Equal(leaseEnd) {
			t.Fatalf("session %d ends %v after the lease", link, s.Expiration.Sub(leaseEnd))
		}
		answer, err = servicetest.DoWithProof(near, servicetest.Bearer(s.SessionToken), kms.OpAssumeRole, q)
	}
}

func TestChainedSessionsEndWithTheLease(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	user := w.NewUser(t, "app", servicetest.Permit("sts:AssumeRole", "*"))
	role := w.NewRole(t, "app", servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root")),
		servicetest.Permit("sts:AssumeRole", "*"))
	q := &kms.AssumeRoleRequest{RoleARN: role, RoleSessionName: "app"}
	far := farNode(w.World)
	far.CutOffFor(time.Minute)
	first, err := far.Do(user, kms.OpAssumeRole, q)
	servicetest.Want(t, "AssumeRole", err, "")
	token := servicetest.Bearer(first.(*kms.SessionAnswer).SessionToken)
	chained, err := servicetest.DoWithProof(farNode(w.World), token, kms.OpAssumeRole, q)
	servicetest.Want(t, "chaining", err, "")
	got := chained.(*kms.SessionAnswer).Expiration.Sub(kms.Time(w.Cluster.Now()))
	if got != time.Minute {
		t.Errorf("the chained session lasts %v, want a minute", got)
	}
}

func TestMaterialExpiresWhileCutOff(t *testing.T) {
	t.Run("imported", func(t *testing.T) { testExpiryWhileCutOff(t, func(any) {}) })
	t.Run("merged", func(t *testing.T) {
		testExpiryWhileCutOff(t, func(body any) {
			k := body.(*kms.Key)
			k.Merged = []kms.Material{k.Materials[0]}
			k.Materials[0].Version, k.Materials[0].Expires = 2, 0
		})
	})
}

func testExpiryWhileCutOff(t *testing.T, changeKey func(body any)) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	key := alice.NewKey(t, &kms.CreateKeyRequest{Origin: kms.OriginExternal}).KeyID
	q := servicetest.ImportRequest(t, w, key, make([]byte, 32))
	q.ExpirationModel, q.ValidTo = kms.MaterialExpires, w.After(48*time.Hour)
	alice.Must(t, kms.OpImportKeyMaterial, q)
	decrypt := &kms.DecryptRequest{CiphertextBlob: alice.Encrypt(t, key)}
	w.Touch(t, func(ids catalog.IDs) fsm.Ref { return ids.Key(servicetest.AliceScope, key) }, changeKey)
	w.CutOffFor(kms.MaxSiteBound)
	w.Advance(47 * time.Hour)
	alice.Must(t, kms.OpDecrypt, decrypt)
	w.Advance(time.Hour)
	_, err := alice(kms.OpDecrypt, decrypt)
	servicetest.Want(t, "expired material", err, kms.CodeCannotConfirm)
}

var leaderless = &kms.SitesAnswer{Sites: []kms.Site{{Name: "a"}, {Name: "b"}}}

func TestLoginWaitsUntilTheNodeIsCutOff(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	for sites, want := range map[*kms.SitesAnswer]kms.Code{leaderless: "", nil: kms.CodeCannotConfirm} {
		failures := 0
		w.SetFaults(servicetest.Faults{Sites: sites,
			Confirm: func() error { failures++; return kms.Errorf(kms.CodeCannotConfirm, "") },
			CutOff:  func() (time.Duration, bool) { return time.Hour, failures >= 5 }})
		_, err := w.Do(w.Alice, kms.OpGetSessionToken, &kms.GetSessionTokenRequest{})
		servicetest.Want(t, "a login", err, want)
	}
}

func TestMinIndexWhileCutOff(t *testing.T) {
	w, alice := servicetest.AliceWorld(t, servicetest.Options{})
	key := w.CreateKey(w.Alice)
	decrypt := &kms.DecryptRequest{CiphertextBlob: alice.Encrypt(t, key)}
	ahead := func(epoch uint64, op *kms.Operation, request any) error {
		call := servicetest.Call(w.Alice, op, request)
		call.MinEpoch, call.MinIndex = epoch, 1<<40
		_, err := w.Service.Do(t.Context(), call)
		return err
	}
	w.CutOffFor(time.Hour)
	servicetest.Want(t, "an earlier epoch", ahead(0, kms.OpDecrypt, decrypt), "")
	servicetest.Want(t, "a state that it lacks", ahead(2, kms.OpDecrypt, decrypt), kms.CodeIndexNotReached)
}

func TestWaitAllNamesSites(t *testing.T) {
	w := newWorld(t, servicetest.Options{})
	until, lost := w.After(time.Hour), []string{"c1"}
	sites := &kms.SitesAnswer{Unplaced: []string{"old"}, Sites: []kms.Site{{Name: "a", Nodes: []string{"a1"}},
		{Name: "b", Nodes: []string{"b1"}, ServesUntil: until}, {Name: "c", LeftBehind: lost, Unfenced: lost}}}
	for node, want := range map[string][]kms.AwaitedSite{
		"a1": {{Site: "a"}}, "b1": {{Site: "b", ServesUntil: until}}, "c1": {{Site: "c", Unfenced: lost}},
		"removed": {{Site: "b", ServesUntil: until}}, "old": nil,
	} {
		w.SetFaults(servicetest.Faults{Sites: sites,
			AwaitAll: func(context.Context, uint64) ([]string, error) { return []string{node}, nil }})
		call := servicetest.Call(w.Alice, kms.OpCreateKey, &kms.CreateKeyRequest{})
		call.Wait = gate.WaitAll
		result, err := w.Service.Do(t.Context(), call)
		if err != nil || !reflect.DeepEqual(result.AwaitingSites, want) {
			t.Errorf("%s: %+v, %v", node, result, err)
		}
		call = servicetest.Call(w.Alice, kms.OpCreateKey, &kms.CreateKeyRequest{})
		call.Wait = gate.WaitPresent
		result, err = w.Service.Do(t.Context(), call)
		if err != nil || result.Awaiting != nil || !reflect.DeepEqual(result.Unconfirmed, []string{node}) {
			t.Errorf("%s, default wait: %+v, %v", node, result, err)
		}
	}
}
