package iam_test

import (
	"crypto/x509"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-kms/lockstep/auth/limit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/iam"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
	"github.com/lockstep-kms/lockstep/service/vaultrules"
)

func atAuthMount(path string, proofs ...func(*gate.Call)) func(*gate.Call) {
	return func(c *gate.Call) {
		c.Dialect = &vaultrules.Call{AuthMount: path}
		for _, proof := range proofs {
			proof(c)
		}
	}
}

func TestEndedTokenIsNotRenewed(t *testing.T) {
	for name, c := range map[string]struct {
		age         time.Duration
		ttl, maxTTL int // the role's settings at the time of the renewal
	}{
		"expired":                  {2 * time.Hour, 3600, 86400},
		"beyond a lowered maximum": {30 * time.Minute, 600, 600},
		"no longer renewable":      {time.Minute, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := st.AliceWorld(t, st.SessionOptions)
			root := w.As(w.Root)
			trust := st.Policy(`{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity",` +
				`"Principal":{"Federated":"auth/approle"}}`)
			root.Must(t, kms.OpCreateRole, &kms.CreateRoleRequest{Name: "ci", AssumeRolePolicyDocument: trust})
			root.Must(t, kms.OpUpdateRole,
				&kms.UpdateRoleRequest{Name: "ci", RoleID: new("ci"), TokenTTL: new(3600), TokenMaxTTL: new(86400)})
			root.Must(t, kms.OpImportSecretID, &kms.ImportSecretIDRequest{Name: "ci", SecretID: "secret"})
			login, err := st.DoWithProof(w.Node, atAuthMount("approle"), kms.OpAssumeRoleWithWebIdentity,
				&iam.AppRoleLogin{RoleID: "ci", SecretID: "secret"})
			st.Want(t, "log in", err, "")
			renew := func() error {
				_, err := st.DoWithProof(w.Node, st.Bearer(login.(*iam.Login).SessionToken), kms.OpRenewOwnSession,
					&iam.Renewal{Seconds: 3600})
				return err
			}
			st.Want(t, "in time", renew(), "")

			w.Advance(c.age) // The node's own clock stays behind, so it still accepts the token.
			root.Must(t, kms.OpUpdateRole,
				&kms.UpdateRoleRequest{Name: "ci", TokenTTL: &c.ttl, TokenMaxTTL: &c.maxTTL})
			err = renew()
			if kms.CodeOf(err) != kms.CodeAccessDenied || !strings.Contains(err.Error(), "log in again") {
				t.Errorf("got %v, want a refused renewal", err)
			}
		})
	}
}

// Unlike a session token, a secret id may have been chosen by a person, so it can be guessed.
func TestBackoffOfWrongSecretIDs(t *testing.T) {
	for name, wrong := range map[string]iam.AppRoleLogin{
		"secret id": {RoleID: "ci", SecretID: "guessed"},
		"role id":   {RoleID: "guessed", SecretID: "secret"}, // Otherwise the delay would show which role ids exist.
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := st.SessionOptions
				o.Backoff = limit.NewBackoff(limit.BackoffConfig{Free: 1, First: time.Second, Longest: time.Minute})
				w, _ := st.AliceWorld(t, o)
				root := w.As(w.Root)
				trust := st.Policy(`{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity",` +
					`"Principal":{"Federated":"auth/approle"}}`)
				root.Must(t, kms.OpCreateRole, &kms.CreateRoleRequest{Name: "ci", AssumeRolePolicyDocument: trust})
				root.Must(t, kms.OpUpdateRole, &kms.UpdateRoleRequest{Name: "ci", RoleID: new("ci")})
				root.Must(t, kms.OpImportSecretID, &kms.ImportSecretIDRequest{Name: "ci", SecretID: "secret"})
				took := func(q iam.AppRoleLogin, code kms.Code) time.Duration {
					start := time.Now()
					_, err := st.DoWithProof(w.Node, atAuthMount("approle"), kms.OpAssumeRoleWithWebIdentity, &q)
					st.Want(t, "log in", err, code)
					return time.Since(start)
				}

				for i, want := range []time.Duration{0, time.Second, 2 * time.Second, 4 * time.Second} {
					if got := took(wrong, kms.CodeUnauthenticated); got != want {
						t.Errorf("failure %d: got a delay of %s, want %s", i+1, got, want)
					}
				}
				if got := took(iam.AppRoleLogin{RoleID: "ci", SecretID: "secret"}, ""); got != 0 {
					t.Errorf("the right login: got a delay of %s, want none", got)
				}
			})
		})
	}
}

func TestCertificateLoginNeedsAValidCertificate(t *testing.T) {
	w, alice := st.AliceWorld(t, st.SessionOptions)
	now := st.SessionOptions.Now()
	ca := st.NewIssuingCA(t, now)
	w.NewRole(t, "shop", st.AnchorTrust("a", ""), "")
	alice.Must(t, kms.OpCreateTrustAnchor, &kms.CreateTrustAnchorRequest{Name: "a", Certificate: ca.PEM(),
		Mappings: []kms.CertificateMapping{{Role: "shop", CommonName: "*"}}})
	certificate := st.ByCertificate(st.AliceID,
		ca.Client(t, "orders", func(x *x509.Certificate) { x.NotAfter = now.Add(time.Hour) }))
	logIn := func(proofs ...func(*gate.Call)) (any, error) {
		return st.DoWithProof(w.Node, atAuthMount("cert", proofs...), kms.OpAssumeRole, &iam.CertificateLogin{})
	}
	login, err := logIn(certificate)
	st.Want(t, "a valid certificate", err, "")

	// Otherwise a token could be exchanged for a new one forever.
	untrusted := st.ByCertificate("", st.NewIssuingCA(t, now).Client(t, "orders", nil))
	_, err = logIn(untrusted, st.Bearer(login.(*iam.Login).SessionToken))
	st.Want(t, "a token and an untrusted certificate", err, kms.CodeAccessDenied)

	w.Advance(2 * time.Hour) // The node's own clock stays behind, so it still accepts the certificate.
	_, err = logIn(certificate)
	st.Want(t, "an expired certificate", err, kms.CodeAccessDenied)
}
