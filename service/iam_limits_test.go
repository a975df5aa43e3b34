package service_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/auth/limit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// After the first few attempts, wrong credentials get increasingly delayed responses. Correct credentials are never
// delayed, even if the request is rejected for another reason.
func TestBackoffOfWrongProofs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, servicetest.Options{Backoff: limit.NewBackoff(limit.BackoffConfig{Free: 2, First: time.Second, Longest: 4 * time.Second})})
		took := func(who servicetest.Credentials, op *kms.Operation, request any, code kms.Code) time.Duration {
			start := time.Now()
			_, err := w.Do(who, op, request)
			servicetest.Want(t, op.Name, err, code)
			return time.Since(start)
		}
		wrong := servicetest.Credentials{AccessKeyID: w.Alice.AccessKeyID, Secret: "guessed"}
		list := &kms.ListRequest{}
		for i, delay := range []time.Duration{0, 0, 1, 2, 4, 4} {
			if d := took(wrong, kms.OpListKeys, list, kms.CodeUnauthenticated); d != delay*time.Second {
				t.Errorf("failure %d took %s", i+1, d)
			}
			if i < 3 {
				continue
			}
			for _, right := range []servicetest.Credentials{w.Bob, w.Root} {
				if d := took(right, kms.OpListKeys, list, ""); d != 0 {
					t.Errorf("a right one took %s", d)
				}
			}
		}
		if d := took(w.Bob, kms.OpCreateAccount, &kms.CreateAccountRequest{}, kms.CodeAccessDenied); d != 0 {
			t.Errorf("who is only denied waited %s", d)
		}
		if d := took(w.Alice, kms.OpListKeys, list, ""); d != 0 {
			t.Errorf("the owner of the guessed access key waited %s", d)
		}
		if d := took(wrong, kms.OpListKeys, list, kms.CodeUnauthenticated); d != 0 {
			t.Errorf("the failures are not forgotten after a success: %s", d)
		}
	})
}

func TestBackoffSparesSessionTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := servicetest.NewClock()
		clock.Millis.Store(servicetest.Epoch)
		w := newWorld(t, servicetest.Options{Now: clock.Now,
			Backoff: limit.NewBackoff(limit.BackoffConfig{Free: -1, First: time.Second, WaitingPerSource: 1})})
		trust := servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root"))
		carl := w.NewCarl(t)
		assume := func(role string, seconds int) kms.SessionAnswer {
			return *w.Assume(t, carl, &kms.AssumeRoleRequest{RoleARN: w.NewRole(t, role, trust, servicetest.AllowAll),
				DurationSeconds: &seconds})
		}

		revoked, expired, foreign := assume("revoked", 3600), assume("expired", 900), assume("foreign", 3600)
		foreign.SessionToken = foreign.SessionToken[4:] // It no longer decrypts, as after a restore.
		clock.Advance(20 * time.Minute)
		w.Advance(20 * time.Minute)
		w.Must(t, w.Alice, kms.OpRevokeSessions, &kms.RevokeSessionsRequest{Name: "revoked"})

		for name, s := range map[string]kms.SessionAnswer{"revoked": revoked, "expired": expired, "foreign": foreign} {
			signed := servicetest.SignedBy(t, clock.Now(), s.AccessKeyID, string(s.SecretAccessKey),
				string(s.SessionToken))
			for _, proof := range []func(*gate.Call){servicetest.Bearer(s.SessionToken), signed} {
				start := time.Now()
				errs := crowd(3, func() error {
					_, err := servicetest.DoWithProof(w.Node, proof, kms.OpListKeys, &kms.ListRequest{})
					return err
				})
				for range cap(errs) {
					servicetest.Want(t, name, <-errs, kms.CodeUnauthenticated)
				}
				if d := time.Since(start); d != 0 {
					t.Errorf("the %s session was refused after %s, want no delay", name, d)
				}

				// The audit log limits the refusals of callers whose type is unknown.
				all := w.Records()
				if who := all[len(all)-1]["userIdentity"].(map[string]any); who["type"] != "Unknown" {
					t.Errorf("the %s session is audited as %v, want an unknown caller", name, who)
				}
			}
		}
	})
}

// A door's deadline does not end the delay, even if it has already passed. A caller who disconnects does end it.
func TestBackoffOutlastsTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, servicetest.Options{Backoff: limit.NewBackoff(limit.BackoffConfig{Free: -1, First: time.Second, Longest: time.Second})})
		wrong := servicetest.Credentials{AccessKeyID: w.Alice.AccessKeyID, Secret: "guessed"}
		for what, row := range map[string]struct{ deadline, gone, want time.Duration }{
			"a deadline":             {200 * time.Millisecond, time.Hour, time.Second},
			"a deadline far off":     {time.Minute, time.Hour, time.Second},
			"a caller who went away": {time.Minute, 300 * time.Millisecond, 300 * time.Millisecond},
		} {
			client, leave := context.WithCancel(t.Context())
			ctx, cancel := context.WithTimeout(client, row.deadline)
			defer time.AfterFunc(row.gone, leave).Stop()
			start := time.Now()
			_, err := w.Service.Do(ctx, servicetest.Call(wrong, kms.OpListKeys, &kms.ListRequest{}))
			servicetest.Want(t, what, err, kms.CodeUnauthenticated)
			if d := time.Since(start); d != row.want {
				t.Errorf("%s: it took %s", what, d)
			}
			cancel()
			leave()
		}
	})
}

// If too many responses are already delayed, the next request gets an immediate 429 that says when to retry.
func TestBackoffIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, servicetest.Options{Backoff: limit.NewBackoff(limit.BackoffConfig{Free: -1, First: time.Minute, Longest: time.Minute, WaitingPerSource: 1})})
		wrong := servicetest.Credentials{AccessKeyID: w.Alice.AccessKeyID, Secret: "guessed"}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() {
			_, err := w.Service.Do(ctx, servicetest.Call(wrong, kms.OpListKeys, &kms.ListRequest{}))
			done <- err
		}()
		synctest.Wait()
		_, err := w.Do(wrong, kms.OpListKeys, &kms.ListRequest{})
		servicetest.Want(t, "one more", err, kms.CodeThrottled)
		if after := kms.AsError(err).RetryAfter; after != time.Minute {
			t.Errorf("try again after %s", after)
		}
		w.Must(t, w.Alice, kms.OpListKeys, &kms.ListRequest{})
		cancel()
		servicetest.Want(t, "the one that waited", <-done, kms.CodeUnauthenticated)
	})
}

// A quota belongs to one identity. It is shared by all of a user's access keys, or all of a role's sessions, and by
// nobody else.
func TestQuotaOfIdentities(t *testing.T) {
	c := servicetest.NewClock()
	quota := limit.NewQuota(limit.QuotaConfig{PerSecond: 1, Burst: 3, Now: c.Now})
	w := newWorld(t, servicetest.Options{Now: c.Now, Quota: quota})
	c.Advance(time.Hour)
	must := func(op *kms.Operation, q any) any {
		t.Helper()
		c.Advance(time.Hour)
		return w.Must(t, w.Alice, op, q)
	}
	must(kms.OpCreateUser, &kms.CreateUserRequest{Name: "u"})
	var keys [2]servicetest.Credentials
	for i := range keys {
		a := must(kms.OpCreateAccessKey, &kms.IdentityRequest{Name: "u"}).(*kms.AccessKeyAnswer)
		keys[i] = servicetest.Credentials{AccessKeyID: a.AccessKey.AccessKeyID, Secret: string(a.SecretAccessKey)}
	}
	must(kms.OpCreateRole, &kms.CreateRoleRequest{Name: "r",
		AssumeRolePolicyDocument: servicetest.TrustPolicy(servicetest.IAMARN(servicetest.AliceID, "root"))})
	q := &kms.AssumeRoleRequest{RoleARN: servicetest.IAMARN(servicetest.AliceID, "role/r"), RoleSessionName: "one"}
	c.Millis.Store(servicetest.Epoch)
	c.Advance(24 * time.Hour)
	w.Advance(24 * time.Hour)
	first := w.Assume(t, w.Alice, q)
	q.RoleSessionName = "two"
	second := w.Assume(t, w.Alice, q)

	for i := range 5 {
		_, err := w.Do(keys[i%2], kms.OpGetCallerIdentity, &kms.Empty{})
		if i < 3 {
			servicetest.Want(t, "within the quota", err, "")
			continue
		}
		servicetest.Want(t, "over the quota", err, kms.CodeThrottled)
		if after := kms.AsError(err).RetryAfter; after != time.Second {
			t.Errorf("try again after %s", after)
		}
	}
	for i, s := range []*kms.SessionAnswer{first, second, first, second} {
		servicetest.Want(t, "a session", servicetest.WhoAmI(w.Node, s),
			map[bool]kms.Code{true: kms.CodeThrottled}[i == 3])
	}
	_, err := w.Do(w.Bob, kms.OpGetCallerIdentity, &kms.Empty{})
	servicetest.Want(t, "somebody else", err, "")
	wrong := servicetest.Credentials{AccessKeyID: w.Root.AccessKeyID, Secret: "guessed"}
	for range 5 { // Wrong credentials do not use up another identity's quota.
		_, err := w.Do(wrong, kms.OpGetCallerIdentity, &kms.Empty{})
		servicetest.Want(t, "guessed", err, kms.CodeUnauthenticated)
	}
	w.Must(t, w.Root, kms.OpGetCallerIdentity, &kms.Empty{})
	c.Advance(time.Second)
	_, err = w.Do(keys[0], kms.OpGetCallerIdentity, &kms.Empty{})
	servicetest.Want(t, "a second later", err, "")
	_, err = w.Do(keys[1], kms.OpGetCallerIdentity, &kms.Empty{})
	servicetest.Want(t, "and again", err, kms.CodeThrottled)
}
