package iam_test

import (
	"net/http"
	"sync"
	"testing"

	"github.com/lockstep-kms/lockstep/auth/oidc/oidctest"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// waitingRoom reports the share of each request that moves to it.
type waitingRoom struct {
	moved chan string
	full  bool
}

func (waitingRoom) Reserve(int) error { return nil }

func (w waitingRoom) MoveToWaitingRoom(shares ...string) error {
	w.moved <- shares[len(shares)-1]
	if w.full {
		return kms.Busy("No room.")
	}
	return nil
}

// slowIssuer is an issuer that Alice's role pod trusts, and that responds only after let is called.
func slowIssuer(t *testing.T, w *world) (issuer *oidctest.Issuer, arn string, let func()) {
	issuer, hang := oidctest.New(t), make(chan struct{})
	let = sync.OnceFunc(func() { close(hang) })
	t.Cleanup(let)

	arn = w.TrustIssuer(t, issuer)
	w.NewRole(t, "pod", servicetest.WebTrust(servicetest.AliceID, issuer.URL(),
		`{"StringEquals":{"ISSUER:sub":"pod"}}`), "")
	issuer.Intercept(func(http.ResponseWriter, *http.Request) bool {
		<-hang
		return false
	})

	return issuer, arn, let
}

var podRole = servicetest.IAMARN(servicetest.AliceID, "role/pod")

func TestLoginsWaitForTheIssuersKeys(t *testing.T) {
	for name, row := range map[string]struct {
		meanwhile func(t *testing.T, w *world, provider string)
		full      bool
		want      kms.Code
	}{
		"a burst": {meanwhile: func(_ *testing.T, w *world, _ string) { w.CreateKey(w.Alice) }},
		"a flood": {full: true, want: kms.CodeThrottled},
		"a revocation": {want: kms.CodeInvalidIdentityToken, meanwhile: func(t *testing.T, w *world, provider string) {
			w.Must(t, w.Alice, kms.OpDeleteOIDCProvider, &kms.ProviderRequest{Provider: provider})
		}},
		"a partition": {want: kms.CodeCannotConfirm, meanwhile: func(_ *testing.T, w *world, _ string) {
			w.SetFaults(servicetest.Faults{Confirm: func() error { return kms.Errorf(kms.CodeCannotConfirm, "") }})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const pods = 100
			w := newWorld(t, servicetest.Options{})
			issuer, provider, let := slowIssuer(t, w)
			token := kms.SensitiveString(issuer.Token(map[string]any{"sub": "pod", "aud": "lockstep"}))

			room, errs := waitingRoom{make(chan string, 4*pods), row.full}, make(chan error, pods)
			for range pods {
				call := servicetest.Call(servicetest.Credentials{}, kms.OpAssumeRoleWithWebIdentity,
					&kms.AssumeRoleWithWebIdentityRequest{RoleARN: podRole, RoleSessionName: "pod",
						WebIdentityToken: token})
				call.Capacity = room
				go func() {
					_, err := w.Service.Do(t.Context(), call)
					errs <- err
				}()
			}
			for range pods {
				if share := <-room.moved; share != provider {
					t.Fatalf("a login counts against %s, want its issuer", share)
				}
			}

			if row.meanwhile != nil {
				row.meanwhile(t, w, provider)
				let()
			}
			for range pods {
				servicetest.Want(t, "a login", <-errs, row.want)
			}
		})
	}
}

// Behind a load balancer or NAT, a whole office has one address.
func TestSignInsFromOneAddressWait(t *testing.T) {
	t.Parallel()
	const people, running = 12, 8
	w := newWorld(t, servicetest.Options{})
	_, provider, let := slowIssuer(t, w)
	w.Must(t, w.Alice, kms.OpTagOIDCProvider,
		&kms.TagProviderRequest{Provider: provider, Tags: map[string]string{kms.ConsoleTag: "lockstep"}})

	room, errs := waitingRoom{moved: make(chan string, people)}, make(chan error, people)
	for range people {
		call := servicetest.Call(servicetest.Credentials{}, kms.OpBeginSignIn,
			&kms.BeginSignInRequest{RoleARN: podRole})
		call.Capacity = room
		go func() {
			_, err := w.Service.Do(t.Context(), call)
			errs <- err
		}()
	}
	for range people - running {
		select {
		case <-room.moved:
		case err := <-errs:
			t.Fatalf("a sign-in did not wait: %v", err)
		}
	}

	let()
	for range people {
		servicetest.Want(t, "a sign-in", <-errs, "")
	}
}
